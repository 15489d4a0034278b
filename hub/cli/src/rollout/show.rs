//! `drover rollout list`, `describe` and `watch`: show the progress of rollouts.

use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use proto_model::time::format_duration;
use proto_wire::control::GetRollouts;
use proto_wire::control::get_request::What;

use crate::client::Client;
use crate::error::Error;
use crate::fleet::{qualify_bundle, short};
use crate::output::rollout::{Attribution, Rollout, Rollouts, Wave};
use crate::output::screen::Screen;
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::{self, Format, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    pub(super) bundle: String,
    #[command(flatten)]
    pub(super) output: Output,
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The name under which the hub records its own actions.
pub(super) const HUB_OPERATOR: &str = "drover-hub";

/// Fetches a bundle's current rollout.
pub(super) async fn rollout(client: &mut Client, bundle: &str) -> Result<Rollout> {
    let bundles = vec![qualify_bundle(bundle)];
    let found = client.get(What::Rollouts(GetRollouts { bundles: bundles.clone() })).await?.rollouts;
    found.into_iter().next().map(Rollout::from).ok_or_else(|| {
        let message = format!("{} has no rollout; list rollouts with `drover rollout list`", bundles.concat());
        Error::NotFound(message).into()
    })
}

pub async fn list(mut client: Client, output: Output) -> Result<ExitCode> {
    let response = client.get(What::Rollouts(GetRollouts::default())).await?;
    let rollouts: Vec<Rollout> = response.rollouts.into_iter().map(Into::into).collect();
    let document = Rollouts { applied_index: response.applied_index, rollouts };
    output.show(&document, |display| list_table(&document.rollouts).text(display))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn describe(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let rollout = rollout(&mut client, &arguments.bundle).await?;
    arguments.output.show(&rollout, |display| text(&rollout, display))?;
    Ok(ExitCode::SUCCESS)
}

/// Polls a rollout and prints each change until [`final_exit_code`] returns a result.
pub async fn watch(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let (mut screen, mut last) = (Screen::for_stdout(), None);
    loop {
        let current = rollout(&mut client, &arguments.bundle).await?;
        if last.as_ref() != Some(&current) {
            match arguments.output.format {
                Format::Json => output::write_data(&(serde_json::to_string(&current)? + "\n"))?,
                Format::Yaml => output::write_data(&format!("---\n{}", output::yaml(&current)?))?,
                Format::Table | Format::Wide => screen.draw(&text(&current, DisplayOptions::for_stdout()))?,
            }
        }
        if let Some(code) = final_exit_code(&current) {
            return Ok(code);
        }
        last = Some(current);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The exit code for `watch`, or `None` to keep waiting. A finished rollback counts as a failure unless an operator
/// requested it, which also pins the bundle.
fn final_exit_code(rollout: &Rollout) -> Option<ExitCode> {
    match &*rollout.state {
        "done" if rollout.is_rollback && rollout.pinned.is_none() => Some(ExitCode::FAILURE),
        "done" => Some(ExitCode::SUCCESS),
        "aborted" | "failed" => Some(ExitCode::FAILURE),
        _ => None,
    }
}

/// The label for a wave state. JSON output keeps the API's value.
fn wave_state(state: &str) -> &str {
    match state {
        "later" => "pending",
        "approval" => "needs approval",
        "under way" => "running",
        "soaks" => "soaking",
        other => other,
    }
}

fn tone(state: &str) -> Tone {
    match state {
        "done" => Tone::Good,
        "running" | "under way" | "soaks" | "approval" => Tone::Busy,
        "failed" | "aborted" | "paused" | "stopped" => Tone::Bad,
        _ => Tone::Faint,
    }
}

/// Formats one row per rollout, stopped rollouts first.
#[must_use]
pub fn list_table(rollouts: &[Rollout]) -> Table {
    let mut table = Table::new(&["BUNDLE", "STATE", "HEALTHY", "FAILED", "COMMIT", "WAVE"]);
    let rank = |rollout: &&Rollout| match &*rollout.state {
        "failed" => 0,
        "paused" | "aborted" => 1,
        "running" => 2,
        _ => 3,
    };
    let mut sorted: Vec<&Rollout> = rollouts.iter().collect();
    sorted.sort_by_key(rank);
    for rollout in sorted {
        let failed: u64 = rollout.waves.iter().map(|wave| wave.failed).sum();
        let wave = rollout.waves.iter().find(|wave| !matches!(&*wave.state, "later" | "done"));
        table.push(vec![
            Cell::from(&rollout.bundle),
            Cell::new(&rollout.state, tone(&rollout.state)),
            Cell::from(format!("{}/{}", rollout.healthy, rollout.clusters)),
            if failed > 0 { Cell::new(failed.to_string(), Tone::Bad) } else { Cell::or_dash(None) },
            Cell::or_dash(rollout.commit.as_deref().map(short)),
            Cell::or_dash(wave.map(|wave| &*wave.title)),
        ]);
    }
    table
}

/// Formats a rollout: summary, next steps, waves, and the clusters that are not healthy yet.
#[must_use]
pub fn text(rollout: &Rollout, display: DisplayOptions) -> String {
    let state = tone(&rollout.state).paint(&rollout.state, display.has_colour);
    let commit = rollout.commit.as_deref().map(|commit| format!(" of commit {}", short(commit))).unwrap_or_default();
    let release = rollout.release.get(..12).unwrap_or(&rollout.release);
    let target = if rollout.is_rollback { "rollback to release" } else { "release" };
    let mut text = format!(
        "{}  {state}  {target} {release}{commit}  {} of {} clusters updated and healthy\n",
        rollout.bundle, rollout.healthy, rollout.clusters
    );
    for note in [stop_notes(rollout), condition_notes(rollout)].concat() {
        output::push_line(&mut text, &note);
    }
    text.push('\n');
    let mut table = Table::new(&["WAVE", "STATE", "", "HEALTHY", "UPDATING", "FAILED", "OFFLINE", ""]);
    rollout.waves.iter().for_each(|wave| table.push(row(wave)));
    text.push_str(&table.text(display));
    let mut issues = Table::new(&["CLUSTER", "STATE", "REASON"]);
    for issue in rollout.waves.iter().flat_map(|wave| &wave.issues) {
        let (label, tone) = match () {
            () if issue.failed => ("failed", Tone::Bad),
            () if issue.awaited => ("offline", Tone::Busy),
            () => ("updating", Tone::Busy),
        };
        issues.push(vec![Cell::from(&issue.cluster), Cell::new(label, tone), Cell::from(&issue.message)]);
    }
    if rollout.waves.iter().any(|wave| !wave.issues.is_empty()) {
        let _ = write!(text, "\n{}", issues.text(display));
        let more: u64 = rollout.waves.iter().map(|wave| wave.issues_more).sum();
        if more > 0 {
            let _ = writeln!(text, "and {}", output::count(more, "more cluster"));
        }
    }
    text
}

fn attribution(action: &Attribution) -> String {
    match &action.reason {
        Some(reason) => format!("by {}: {reason}", action.who),
        None => format!("by {}", action.who),
    }
}

/// Explains why the rollout has failed or stopped, and what the operator can do.
fn stop_notes(rollout: &Rollout) -> Vec<String> {
    let (bundle, mut notes) = (&rollout.bundle, Vec::new());
    if let Some(wave) = &rollout.failed_wave {
        notes.push(format!(
            "Wave {wave:?} failed: too many of its clusters did not become healthy. Push a fix, or run \
             `drover rollback {bundle}`."
        ));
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
        // The hub aborts a rollout itself only when its release has failed or was aborted before.
        ("aborted", Some(action)) if action.who == HUB_OPERATOR => notes.push(format!(
            "Blocked: Git still asks for a release that failed or was aborted earlier; see `drover history {bundle}`. \
             Push a fix, or deploy it again with `drover rollout retry {bundle}`."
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

/// Explains the pins, guards and queued changes that affect the rollout in any state.
fn condition_notes(rollout: &Rollout) -> Vec<String> {
    let (bundle, mut notes) = (&rollout.bundle, Vec::new());
    if let Some(action) = &rollout.pinned_by {
        notes.push(format!(
            "Pinned to this release {}. Follow Git again with `drover rollback {bundle} --unpin`.",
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
    if rollout.is_rollback && rollout.has_queued && rollout.pinned.is_none() {
        notes.push(
            "The release in Git failed and is being rolled back. A fix is deployed once the rollback has finished."
                .into(),
        );
    } else if rollout.has_queued && rollout.pinned.is_none() {
        notes.push(format!(
            "A newer change is queued behind this rollout. Start it now with `drover rollout supersede {bundle}`."
        ));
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

fn bar(wave: &Wave) -> String {
    let healthy = wave.healthy * BAR_WIDTH / wave.clusters.max(1);
    let busy = wave.updating + wave.failed;
    // Round up, so that a few busy clusters in a large wave are still visible.
    let busy = (busy * BAR_WIDTH).div_ceil(wave.clusters.max(1)).min(BAR_WIDTH - healthy);
    let repeat = |symbol: &str, count: u64| symbol.repeat(usize::try_from(count).unwrap_or_default());
    repeat("█", healthy) + &repeat("▒", busy) + &repeat("░", BAR_WIDTH - healthy - busy)
}

fn row(wave: &Wave) -> Vec<Cell> {
    let number = |count: u64, tone| if count > 0 { Cell::new(count.to_string(), tone) } else { Cell::or_dash(None) };
    let note = match &*wave.state {
        "soaks" => format!("{} left", format_duration(wave.soaks_secs)),
        "approval" => "run `drover rollout approve`".into(),
        "under way" if wave.held > 0 => format!("{} blocked by the deletion guard", wave.held),
        "under way" if wave.awaiting_window > 0 => format!("{} waiting for a maintenance window", wave.awaiting_window),
        "under way" => format!("{} at a time", wave.slots),
        _ => wave.approved.as_ref().map(|action| format!("approved {}", attribution(action))).unwrap_or_default(),
    };
    vec![
        Cell::from(&wave.title),
        Cell::new(wave_state(&wave.state), tone(&wave.state)),
        Cell::new(bar(wave), tone(&wave.state)),
        Cell::from(format!("{}/{}", wave.healthy, wave.clusters)),
        number(wave.updating, Tone::Busy),
        number(wave.failed, Tone::Bad),
        number(wave.silent, Tone::Faint),
        Cell::from(note),
    ]
}
