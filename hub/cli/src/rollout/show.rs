//! `drover rollout list` and `describe`: show the progress of rollouts.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::Result;
use hub_core::limits::SILENCE_GRACE_SECS;
use proto_model::time::format_duration;
use proto_wire::millis;
use proto_wire::status::{GetRolloutRequest, ListRolloutDetailsRequest, RolloutDetails};

use crate::client::Client;
use crate::error::Error;
use crate::fleet::get::BundleArguments;
use crate::fleet::{failures, qualify_bundle, short, summary};
use crate::output::rollout::{Attribution, ClusterIssue, EarlierRollout, Rollout, Rollouts, Wave};
use crate::output::table::{Cell, DisplayOptions, Table, Tone, some_names};
use crate::output::wrap::wrap;
use crate::output::{self, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    pub(super) bundle: String,
    #[command(flatten)]
    pub(super) output: Output,
}

/// The name under which the hub records its own actions.
pub(super) const HUB_OPERATOR: &str = "drover-hub";

/// The advice for a rollout that the hub would refuse to retry.
pub(super) const WITHDRAWN_FROM_STAGE: &str = "the commit is withdrawn from this stage; push a fix, or list the commits \
                                               that can be deployed with `drover get stages`";

/// The label of a note that is a warning.
const WARNING: &str = "warning: ";

/// Fetches a bundle's current rollout.
pub(crate) async fn rollout(client: &mut Client, bundle: &str) -> Result<Rollout, Error> {
    let details = fetch(client, bundle).await?;
    let failed = Some((details.bundle.as_str(), details.failed_commit())).filter(|(_, commit)| !commit.is_empty());
    let failed_commit = Box::pin(failures::titles(client, failed.into_iter().collect())).await.into_values().next();
    Ok(Rollout { failed_commit, ..details.into() })
}

/// Fetches a bundle's current rollout and its history.
pub(super) async fn fetch(client: &mut Client, bundle: &str) -> Result<RolloutDetails, Error> {
    let request = GetRolloutRequest { bundle: qualify_bundle(bundle) };
    let response = client.status_call(async |mut hub| hub.get_rollout(request.clone()).await).await?;
    response.rollout.ok_or_else(|| Error::NotFound(format!("bundle {:?} has no rollout yet", request.bundle)))
}

pub async fn list(mut client: Client, arguments: BundleArguments) -> Result<ExitCode> {
    let (bundles, selector) = (arguments.bundles(), arguments.selector.unwrap_or_default());
    let response = client.rollouts_where(ListRolloutDetailsRequest { bundles, selector, ..Default::default() }).await?;
    let rollouts = response.rollouts.into_iter().map(Into::into).collect();
    let document = Rollouts { applied_index: response.applied_index, rollouts };
    arguments.output.show(&document, |_| list_table(&document.rollouts))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn describe(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let mut rollout = rollout(&mut client, &arguments.bundle).await?;
    let filter = proto_wire::status::Filter { bundles: vec![rollout.bundle.clone()], ..Default::default() };
    rollout.errors_with_hints = summary::errors_with_hints(&mut client, &filter).await?;
    let mut footer = hints(&rollout);
    let held = rollout.waves.iter().flat_map(|wave| &wave.issues).filter(|issue| issue.held);
    let held = Vec::from_iter(held.map(|issue| issue.cluster.clone()));
    // The description is complete without it.
    if !held.is_empty()
        && let Ok(Some(countdown)) = reconnect_countdown(&mut client, &held).await
    {
        output::push_line(&mut footer, &countdown);
    }
    let gap = if footer.is_empty() { "" } else { "\n" };
    arguments.output.show(&rollout, |display| text(&rollout, display) + gap + &wrap(&footer, display.width))?;
    Ok(ExitCode::SUCCESS)
}

/// An error that is the rollout's cause is not said again.
fn hints(rollout: &Rollout) -> String {
    let mut others = rollout.errors_with_hints.clone();
    let mut text = String::new();
    let own = others.extract_if(.., |error| Some(error.cause.as_str()) == failure_cause(rollout));
    for hint in own.filter_map(|error| error.hint) {
        output::push_line(&mut text, &hint.message);
    }
    text + &summary::error_list(&others)
}

/// The cause that the description starts with, if some clusters have it.
fn failure_cause(rollout: &Rollout) -> Option<&str> {
    let headline = rollout.assessment.headline.as_ref()?;
    let is_shown = rollout.failing.is_some() || cause_note(rollout).is_some();
    (is_shown && headline.place.is_some()).then_some(headline.cause.as_str())
}

/// The time that the last of these clusters to disconnect has left; `None` if all are connected or long gone.
pub(crate) async fn reconnect_countdown(client: &mut Client, clusters: &[String]) -> Result<Option<String>, Error> {
    let disconnected = client.status_of(clusters).await?.clusters.into_iter().filter(|cluster| !cluster.connected);
    let Some(last) = disconnected.max_by_key(|cluster| millis(cluster.last_seen_time)) else { return Ok(None) };
    let silent_secs = output::time::now_unix_millis().saturating_sub(millis(last.last_seen_time)) / 1_000;
    let secs = SILENCE_GRACE_SECS.saturating_sub(silent_secs);
    Ok((secs > 0).then(|| format!("Rollouts treat {} as offline in {secs}s, unless it reconnects.", last.name)))
}

fn tone(state: &str) -> Tone {
    match state {
        "done" | "succeeded" => Tone::Good,
        "running" | "soaking" | "paused" | "awaiting_approval" | "incomplete" => Tone::Busy,
        "failing" | "failed" | "aborted" | "rolling_back" | "rolled_back" | "blocked" => Tone::Bad,
        _ => Tone::Faint,
    }
}

/// Formats one row per rollout, worst first. The older rollouts of a bundle follow its newest one.
#[must_use]
pub fn list_table(rollouts: &[Rollout]) -> Table {
    let mut table = Table::new(&["BUNDLE", "STATE", "UPDATED", "FAILED", "COMMIT", "WAVE", "REASON"]);

    let mut sorted: Vec<&Rollout> = rollouts.iter().collect();
    sorted.sort_by_key(|rollout| rollout.assessment.rank);
    for rollout in sorted {
        let wave = rollout.waves.iter().find(|wave| !matches!(&*wave.status, "pending" | "done"));
        table.push(vec![
            Cell::from(&rollout.bundle),
            Cell::new(rollout.shown_state().replace('_', " "), tone(rollout.shown_state())),
            Cell::from(match rollout.assessment.restored {
                Some(restored) => format!("{restored}/{} restored", rollout.clusters),
                None => format!("{}/{}", rollout.healthy, rollout.clusters),
            }),
            if rollout.failed > 0 { Cell::new(rollout.failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
            Cell::or_dash(rollout.shown_commit().map(short)),
            Cell::or_dash(wave.map(|wave| &*wave.title)),
            Cell::message(reason(rollout), Tone::Plain),
        ]);
        rollout.earlier.iter().for_each(|earlier| table.push(earlier_row(rollout, earlier)));
    }
    table
}

fn earlier_row(rollout: &Rollout, earlier: &EarlierRollout) -> Vec<Cell> {
    let state = earlier.status.as_deref().unwrap_or("running");
    vec![
        Cell::from(&rollout.bundle),
        Cell::new(state.replace('_', " "), tone(state)),
        Cell::from(format!("{}/{}", earlier.healthy, rollout.clusters)),
        if earlier.failed > 0 { Cell::new(earlier.failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
        Cell::from(short(&earlier.commit)),
        Cell::from(&earlier.wave),
        Cell::message(earlier.message.clone().unwrap_or_default(), Tone::Plain),
    ]
}

fn reason(rollout: &Rollout) -> String {
    let label = |note: &String| if note.starts_with(WARNING) { note.clone() } else { format!("note: {note}") };
    // Any note of a rollback may be the reason why the service is still down.
    let is_rollback = rollout.is_rollback || rollout.status_or_state() == "rolled_back";
    let notes = further_notes(rollout).take(if is_rollback { usize::MAX } else { 1 }).map(label);
    rollout.assessment.headline.iter().map(|headline| headline.text.clone()).chain(notes).collect::<Vec<_>>().join("; ")
}

/// The notes that the hub's message does not quote. Most begin with their cluster.
fn further_notes(rollout: &Rollout) -> impl Iterator<Item = &String> {
    let message = rollout.message.as_deref().unwrap_or_default();
    rollout.notes.iter().filter(|note| note.split_once(": ").is_none_or(|(_, text)| !message.contains(text)))
}

/// The hub's warnings and notes that the text so far lacks. That text has the hub's message only in some states.
fn hub_notes(rollout: &Rollout, shown: &str) -> Vec<String> {
    let warnings = rollout.notes.iter().filter_map(|note| note.strip_prefix(WARNING));
    let warnings = warnings.filter(|warning| !shown.contains(*warning)).map(|warning| format!("Warning: {warning}."));
    let notes = further_notes(rollout).filter(|note| !note.starts_with(WARNING)).map(|note| format!("Note: {note}."));
    warnings.chain(notes).collect()
}

/// Formats a rollout: summary, next steps, waves, and the clusters that are not healthy yet.
#[must_use]
pub fn text(rollout: &Rollout, display: DisplayOptions) -> String {
    let state = rollout.shown_state();
    let state = tone(state).paint(&state.replace('_', " "), display.has_colour);
    // A stage has no release and no waves before its first promotion.
    if rollout.release == proto_model::Digest::default().to_string()
        && rollout.clusters == 0
        && let Some(message) = &rollout.message
    {
        return format!("{}  {state}  {}\n", rollout.bundle, proto_model::printable::line(message));
    }
    let mut text = heading(rollout, &state, display);
    // The headline leaves out clusters that are failing with the cause of the stop.
    let headline = rollout.assessment.headline.as_ref();
    let failing = rollout.failing.iter().map(|failing| &failing.message);
    let failing = failing.filter(|message| headline.is_none_or(|headline| headline.text.starts_with(*message)));
    let commit = rollout.failed_commit.iter().map(|commit| format!("Commit {}", failures::describe_commit(commit)));
    let cause = failing.map(|message| sentence(message)).chain(cause_note(rollout)).chain(commit);
    for note in cause.chain(stop_notes(rollout)).chain(condition_notes(rollout)) {
        output::push_line(&mut text, &note);
    }
    for note in hub_notes(rollout, &text) {
        output::push_line(&mut text, &note);
    }
    let progress = hub_core::per_cluster::describe_rendering(rollout.unrendered_clusters, rollout.clusters);
    // The hub's message may have shown it already.
    if rollout.unrendered_clusters > 0 && !text.contains(&progress) {
        let _ = writeln!(text, "Rendering: {progress}.");
    }
    let mut text = wrap(&text, display.width);
    // The waves of a finished rollback say less than those of the rollout that has failed.
    if rollout.status_or_state() == "rolled_back" && rollout.pinned.is_none() {
        let _ = writeln!(text, "`drover history {} -o wide` shows the waves of the failed rollout.", rollout.bundle);
        return text;
    }
    text.push('\n');
    let mut table = Table::new(&["WAVE", "STATE", "", "UPDATED", "UPDATING", "FAILED", "OFFLINE", ""]);
    rollout.waves.iter().for_each(|wave| table.push(row(rollout, wave, display)));
    text.push_str(&table.text(display));
    let issues = issues_table(rollout);
    if rollout.waves.iter().any(|wave| !wave.issues.is_empty()) {
        let _ = write!(text, "\n{}", issues.text(display));
        let more: u64 = rollout.waves.iter().map(|wave| wave.issues_more).sum();
        if more > 0 {
            let _ = writeln!(text, "and {}", output::count(more, "more cluster"));
        }
    }
    if !rollout.not_rolled_back.is_empty() {
        let mut table = Table::new(&["NOT ROLLED BACK", "REASON"]);
        for one in &rollout.not_rolled_back {
            table.push(vec![Cell::from(&one.cluster), Cell::message(&one.message, Tone::Plain)]);
        }
        let _ = write!(text, "\n{}", table.text(display));
        if rollout.not_rolled_back_more > 0 {
            let _ = writeln!(text, "and {}", output::count(rollout.not_rolled_back_more, "more cluster"));
        }
    }
    text
}

fn heading(rollout: &Rollout, painted_state: &str, display: DisplayOptions) -> String {
    let commit = rollout.shown_commit().map(|commit| format!(" of commit {}", short(commit))).unwrap_or_default();
    let release = rollout.release.get(..12).unwrap_or(&rollout.release);
    let target = if rollout.is_rollback { "rollback to release" } else { "release" };
    let subject = format!("{target} {release}{commit}");
    let progress = match rollout.assessment.restored {
        Some(restored) => format!("{restored} of {} clusters healthy without the undone release", rollout.clusters),
        None => format!("{} of {} clusters updated and healthy", rollout.healthy, rollout.clusters),
    };
    let length = [&*rollout.bundle, rollout.shown_state(), &subject, &progress].join("  ").len();
    let gap = if display.width.is_some_and(|width| length > width) { "\n" } else { "  " };
    format!("{}  {painted_state}  {subject}{gap}{progress}\n", rollout.bundle)
}

/// Clusters with the same state and reason share a row.
fn issues_table(rollout: &Rollout) -> Table {
    let cause = failure_cause(rollout);
    let reason = |issue: &ClusterIssue| match cause {
        Some(cause) if issue.message.starts_with(cause) => "as above".to_owned(),
        _ => issue.message.clone(),
    };
    let mut groups: Vec<(&ClusterIssue, Vec<&str>)> = Vec::new();
    for issue in rollout.waves.iter().flat_map(|wave| &wave.issues) {
        match groups
            .iter_mut()
            .find(|(first, _)| reason(first) == reason(issue) && issue_state(first) == issue_state(issue))
        {
            Some((_, clusters)) => clusters.push(&issue.cluster),
            None => groups.push((issue, vec![&issue.cluster])),
        }
    }
    let mut table = Table::new(&["CLUSTER", "STATE", "REASON"]);
    for (issue, clusters) in groups {
        table.push(vec![
            Cell::from(some_names(&clusters, 3)),
            issue_state(issue),
            Cell::message(reason(issue), Tone::Plain),
        ]);
    }
    table
}

fn issue_state(issue: &ClusterIssue) -> Cell {
    match () {
        () if issue.recovered => Cell::new("recovered", Tone::Good),
        () if issue.failed => Cell::new("failed", Tone::Bad),
        () if issue.failing => Cell::new("failing", Tone::Bad),
        () if issue.awaited => Cell::new("waiting", Tone::Busy),
        () if issue.held => Cell::new("held", Tone::Faint),
        () if issue.pulling => Cell::new("pulling", Tone::Busy),
        () => Cell::new("updating", Tone::Busy),
    }
}

fn sentence(message: &str) -> String {
    let mut sentence = format!("{message}.");
    sentence.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    sentence
}

pub(super) fn attribution(action: &Attribution) -> String {
    match &action.reason {
        Some(reason) => format!("by {}: {reason}", action.actor),
        None => format!("by {}", action.actor),
    }
}

/// The hub's explanation of the finer state, unless another note or the table of waves gives it.
fn cause_note(rollout: &Rollout) -> Option<String> {
    let message = rollout.message.as_deref()?;
    let label = match rollout.status.as_deref()? {
        // The message of a rollback says how far it is, so it needs no label.
        "rolled_back" | "rolling_back" if rollout.pinned.is_none() => return Some(format!("{message}.")),
        "failed" => "Failed",
        "blocked" if rollout.blocked_by_defect || rollout.waves.iter().all(|wave| wave.held == 0) => "Blocked",
        "aborted" if rollout.stopped_by.as_ref().is_some_and(|action| action.actor == HUB_OPERATOR) => "Blocked",
        "incomplete" => "Incomplete",
        "running" if !rollout.awaited_clusters.is_empty() => "Stalled",
        "running" if rollout.has_queued => "Queued",
        // The table names the command, but not why a wave without `approval` needs one.
        "awaiting_approval" if message.contains(", because ") => "Held",
        _ => return None,
    };
    Some(format!("{label}: {message}."))
}

/// Explains why the rollout has failed or stopped, and what the operator can do.
fn stop_notes(rollout: &Rollout) -> Vec<String> {
    let (bundle, mut notes) = (&rollout.bundle, Vec::new());
    if let Some(wave) = &rollout.failed_wave {
        let gate = rollout.waves.iter().find_map(|wave| wave.metric_gate.as_deref());
        let cause = gate.unwrap_or("too many of its clusters did not become healthy");
        let next = match rollout.number {
            1 if rollout.message.is_some() => "Push a fix.".to_owned(),
            _ => format!("Push a fix, or run `drover rollback {bundle}`."),
        };
        // The hub's message already names the wave and the cause.
        notes.push(if rollout.message.is_some() { next } else { format!("Wave {wave:?} failed: {cause}. {next}") });
        notes.push(format!(
            "`drover rollout retry {bundle}` gives the failed clusters more time. `drover rollout resume {bundle}` \
             ignores them and deploys the failing release to more clusters."
        ));
    }
    let failed: u64 = rollout.waves.iter().map(|wave| wave.failed).sum();
    if rollout.continues_on_failure && failed > 0 {
        let verb = if rollout.state == "done" { "continued" } else { "continues" };
        let clusters = output::count(failed, "cluster");
        notes.push(format!("{clusters} failed. The rollout {verb} because its policy has `onFailure: continue`."));
    }
    match (&*rollout.state, &rollout.stopped_by) {
        ("paused", Some(action)) => {
            notes.push(format!("Paused {}. Continue with `drover rollout resume {bundle}`.", attribution(action)))
        }
        // The hub's message says in which earlier stage the release was withdrawn.
        ("aborted", Some(action)) if action.actor == HUB_OPERATOR => {}
        ("aborted", Some(action)) if rollout.cannot_retry => {
            notes.push(format!("Aborted {}.", attribution(action)));
            notes.push(sentence(WITHDRAWN_FROM_STAGE));
        }
        // A rollback would undo the release before this one.
        ("aborted", Some(action)) if rollout.updated == 0 => notes.push(format!(
            "Aborted {}. It has updated no cluster. Restart it with `drover rollout retry {bundle}`.",
            attribution(action)
        )),
        ("aborted", Some(action)) => {
            notes.push(format!(
                "Aborted {}. Restart it with `drover rollout retry {bundle}`, or revert the updated clusters \
                 with `drover rollback {bundle}`.",
                attribution(action)
            ));
        }
        _ => {}
    }
    notes
}

/// Explains the pins, guards and other releases that affect the rollout in any state.
fn condition_notes(rollout: &Rollout) -> Vec<String> {
    let (bundle, mut notes) = (&rollout.bundle, Vec::new());
    if let Some(action) = &rollout.pinned_by {
        notes.push(format!(
            "Pinned to this release {}. Revert the change in Git, or push a fix and run `drover rollback {bundle} --unpin`.",
            attribution(action)
        ));
    }
    let held: u64 = rollout.waves.iter().map(|wave| wave.held).sum();
    if held > 0 {
        notes.push(format!(
            "The deletion guard is blocking {}. Review the deletions with `drover explain CLUSTER {bundle}`, \
             then approve them with `drover rollout approve {bundle} --deletions`.",
            output::count(held, "cluster")
        ));
    }
    if let Some(action) = &rollout.expedited {
        notes.push(format!(
            "Expedited {}. Soak times, maintenance windows and budgets are ignored.",
            attribution(action)
        ));
    }
    if rollout.has_queued && (rollout.is_rollback || rollout.state == "aborted") {
        notes.push(format!("A newer commit waits, because it does not revert this change. Start it with `drover rollout approve {bundle}`."));
    }
    for earlier in &rollout.earlier {
        let cause = earlier.message.clone().unwrap_or_else(|| format!("it is in wave {:?}", earlier.wave));
        notes.push(format!("Earlier commit {}: {cause}.", short(&earlier.commit)));
    }
    if rollout.impaired {
        notes.push(format!(
            "No new updates are starting: many clusters stopped reporting at once, and the hub itself may be \
             the cause. If the hub is healthy, run `drover rollout resume {bundle}`."
        ));
    }
    notes
}

/// Width of a progress bar, in characters.
const BAR_WIDTH: u64 = 16;
/// A narrower terminal needs the room for the next step.
const WIDE_COLUMNS: usize = 120;

fn bar(wave: &Wave, display: DisplayOptions) -> String {
    let width = if display.width.is_some_and(|width| width < WIDE_COLUMNS) { BAR_WIDTH / 4 } else { BAR_WIDTH };
    let healthy = wave.healthy * width / wave.clusters.max(1);
    let busy = wave.updating + wave.failed.saturating_sub(wave.recovered);
    // Round up, so that a few busy clusters in a large wave are still visible.
    let busy = (busy * width).div_ceil(wave.clusters.max(1)).min(width - healthy);
    let repeat = |symbol: &str, count: u64| symbol.repeat(usize::try_from(count).unwrap_or_default());
    repeat("█", healthy) + &repeat("▒", busy) + &repeat("░", width - healthy - busy)
}

/// The hub's command names the commit.
fn approval_command(rollout: &Rollout) -> String {
    let headline = rollout.assessment.headline.as_ref().filter(|_| rollout.shown_state() == "awaiting_approval");
    let suggested = headline.and_then(|headline| headline.command.clone());
    suggested.unwrap_or_else(|| format!("drover rollout approve {}", rollout.bundle))
}

fn row(rollout: &Rollout, wave: &Wave, display: DisplayOptions) -> Vec<Cell> {
    let number = |count: u64, tone| if count > 0 { Cell::new(count.to_string(), tone) } else { Cell::or_dash(None) };
    let approvals = || format!("approved {}", wave.approvers.iter().map(attribution).collect::<Vec<_>>().join(" and "));
    let note = match &*wave.status {
        _ if wave.failing > 0 => format!("{} failing", wave.failing),
        _ if wave.recovered > 0 && wave.status == "failed" => format!("{} recovered", wave.recovered),
        "soaking" if wave.metric_gate.is_some() => "waiting for metrics".into(),
        "soaking" => format!("{} left", format_duration(wave.soak_remaining_secs)),
        // The headline has the next step.
        "awaiting_approval" if rollout.shown_state() == "blocked" && wave.approvers.is_empty() => {
            "also needs approval".into()
        }
        "awaiting_approval" => match wave.approvals_required {
            Some(required) if wave.approvers.is_empty() => {
                format!("0 of {required}; run `{}`", approval_command(rollout))
            }
            Some(required) => format!("{} of {required}: {}", wave.approvers.len(), approvals()),
            None => format!("run `{}`", approval_command(rollout)),
        },
        "running" if wave.held > 0 => format!("{} blocked by the deletion guard", wave.held),
        "running" if wave.awaiting_window > 0 => format!("{} waiting for a maintenance window", wave.awaiting_window),
        "running" => format!("{} at a time", wave.slots),
        _ if !wave.approvers.is_empty() => approvals(),
        "pending" if wave.needs_approval => "will need approval".into(),
        _ => wave.approved.as_ref().map(|action| format!("approved {}", attribution(action))).unwrap_or_default(),
    };
    vec![
        Cell::from(&wave.title),
        Cell::new(wave.status.replace('_', " "), tone(&wave.status)),
        Cell::new(bar(wave, display), tone(&wave.status)),
        Cell::from(format!("{}/{}", wave.healthy, wave.clusters)),
        number(wave.updating, Tone::Busy),
        number(wave.failed.saturating_sub(wave.recovered), Tone::Bad),
        number(wave.offline, Tone::Faint),
        Cell::message(note, Tone::Plain),
    ]
}
