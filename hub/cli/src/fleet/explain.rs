//! `drover explain`: shows why a cluster or bundle does not match Git, down to individual objects.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use proto_model::ProblemReason;
use proto_wire::millis;
use proto_wire::status::{
    Backend, ClusterDetails, Connection, Defect, DeploymentDetails, GetClusterRequest, HoldKind, Problem, SyncState,
    VariableOrigin,
};

use super::failures::{self, describe_commit};
use super::{qualify_bundle, short_or_none, shown_commit, tone};
use crate::client::Client;
use crate::output::preview::Commit;
use crate::output::table::{Cell, DisplayOptions, Table, Tone, some_names};
use crate::output::wrap::wrap;
use crate::output::{Format, Output, count, defect_line, detail, document, non_zero, problem_line, push_line, time};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main" [default: all bundles]
    bundle: Option<String>,
    /// Also show each variable's value and where it is set
    #[arg(long)]
    variables: bool,
    #[command(flatten)]
    output: Output,
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = arguments.bundle.as_deref().map(qualify_bundle).unwrap_or_default();
    let request = GetClusterRequest { cluster: arguments.cluster, bundle, include_variables: arguments.variables };
    let response = client.status_call(async |mut hub| hub.get_cluster(request.clone()).await).await?;
    let cluster = response.cluster.context("the hub's response contains no cluster; check the hub's log")?;
    let variables = arguments.variables.then_some(&response.variables[..]);
    let document = document::Explain {
        applied_index: response.applied_index,
        cluster: (&cluster).into(),
        bundles: cluster
            .deployments
            .iter()
            .map(|bundle| document::ExplainBundle::new(bundle, &response.notes))
            .collect(),
        variables: variables.map(|list| list.iter().map(detail::Variable::from).collect()),
    };
    let commits = match arguments.output.format {
        Format::Table | Format::Wide => failed_commits(&mut client, &cluster).await,
        Format::Json | Format::Yaml => Vec::new(),
    };
    arguments.output.show(&document, |display| text(&cluster, &response.notes, variables, &commits, display))?;
    Ok(ExitCode::SUCCESS)
}

/// By bundle: the commit that fails in this cluster, or else the one whose failure holds it.
async fn failed_commits(client: &mut Client, cluster: &ClusterDetails) -> Vec<(String, Commit)> {
    let (failing, others): (Vec<_>, Vec<_>) = cluster.deployments.iter().partition(|one| failures::is_failing(one));
    let own = failing.iter().map(|one| (one.bundle.as_str(), shown_commit(&one.change_commit, &one.newest_commit)));
    let mut commits = Vec::from_iter(failures::titles(client, own.collect()).await);
    let holding = failures::behind(client, others.into_iter()).await.unwrap_or_default();
    commits.extend(holding.into_iter().filter_map(|failure| Some((failure.bundle, failure.commit?))));
    commits
}

/// Formats the cluster, then its bundles with their holds, problems and rendering notes, worst first.
#[must_use]
pub fn text(
    cluster: &ClusterDetails,
    notes: &[Defect],
    variables: Option<&[VariableOrigin]>,
    failed_commits: &[(String, Commit)],
    display: DisplayOptions,
) -> String {
    let mut text = heading(cluster, display);
    let mut bundles: Vec<&DeploymentDetails> = cluster.deployments.iter().collect();
    bundles.sort_by_key(|bundle| bundle.severity());
    for bundle in bundles {
        text.push('\n');
        write_state(&mut text, bundle, display);
        // A failure comes before the hold, which often only delays its fix.
        if failures::is_failing(bundle) {
            write_problems(&mut text, bundle);
            write_holds(&mut text, bundle, display);
        } else {
            write_holds(&mut text, bundle, display);
            write_problems(&mut text, bundle);
        }
        for (_, commit) in failed_commits.iter().filter(|(name, _)| *name == bundle.bundle) {
            push_line(&mut text, &format!("  failure of commit {}", describe_commit(commit)));
        }
        for note in
            bundle.notes.iter().filter(|note| bundle.hold.as_ref().is_none_or(|hold| !hold.message.contains(*note)))
        {
            let _ = writeln!(
                text,
                "  {}: {}",
                Tone::Faint.paint("note", display.has_colour),
                proto_model::printable::line(note)
            );
        }
        if !bundle.kept_objects.is_empty() {
            let approve = format!("review and delete with `drover rollout approve {} --deletions`", bundle.bundle);
            push_line(&mut text, &format!("  no longer declared: {}; {approve}", some_names(&bundle.kept_objects, 1)));
        }
        for note in notes.iter().filter(|note| note.bundle == bundle.bundle) {
            let message = format!("{}: {}", Tone::Faint.paint("note", display.has_colour), note.message);
            let _ = writeln!(text, "  {}", defect_line(&note.file, non_zero(note.line), &message));
        }
    }
    let mut text = wrap(&text, display.width);
    if let Some(variables) = variables {
        text.push('\n');
        text.push_str(&variables_table(variables).text(display));
        let has_variables = |bundle: &&DeploymentDetails| variables.iter().any(|one| one.bundle == bundle.bundle);
        for behind in cluster.deployments.iter().filter(has_variables).filter(|one| !one.up_to_date) {
            let note = "is not up to date, so its Helm values and generators may not have these values";
            push_line(&mut text, &format!("{} {note}", behind.bundle));
        }
    }
    text
}

/// The cluster, and what applies to all its bundles.
fn heading(cluster: &ClusterDetails, display: DisplayOptions) -> String {
    let mut text = Tone::Heading.paint(&cluster.name, display.has_colour);
    if cluster.backend() == Backend::Ansible {
        text.push_str(", Ansible hosts");
    }
    text.push_str(match cluster.connection() {
        _ if cluster.connected => ", connected",
        Connection::Unknown => ", expected to reconnect",
        _ => ", not connected",
    });
    if !cluster.connected && cluster.last_seen_time.is_some() {
        let _ = write!(text, ", last seen {} ago", time::age(millis(cluster.last_seen_time), display.now_unix_millis));
    }
    text.push('\n');
    if super::is_delivered(cluster) == Some(false) {
        text.push_str("  the spoke has not received the latest change yet\n");
    }
    if let Some(skew) = proto_model::time::describe_clock_skew(cluster.clock_skew_secs) {
        push_line(&mut text, &format!("  the spoke's {skew}; synchronize the clocks"));
    }
    if let Some(warning) = proto_model::spoke_version::describe_outdated(&cluster.spoke_version) {
        push_line(&mut text, &format!("  {warning}"));
    }
    if let Some(hold) = &cluster.hold {
        push_line(&mut text, &format!("  {}", hold.message));
    }
    if cluster.deployments.is_empty() {
        text.push_str("  no bundle is assigned to this cluster; list bundles with `drover get bundles`\n");
    }
    text
}

fn write_state(text: &mut String, bundle: &DeploymentDetails, display: DisplayOptions) {
    let paint = |label: &str, tone: Tone| tone.paint(label, display.has_colour);
    let age = |since| time::age(since, display.now_unix_millis);
    let _ = write!(
        text,
        "{}: {}, {}",
        paint(&bundle.bundle, Tone::Heading),
        paint(bundle.sync().name(), tone(bundle.sync().name())),
        paint(bundle.health().name(), tone(bundle.health().name()))
    );
    // The object count is unknown until the spoke has reported on the assigned variant.
    if let Some(since) = non_zero(millis(bundle.change_time)) {
        let _ = write!(text, " for {}, {}", age(since), count(bundle.objects.into(), "object"));
    }
    let commit = shown_commit(&bundle.change_commit, &bundle.newest_commit);
    let _ = write!(text, ", commit {}", short_or_none(commit));
    if commit != bundle.newest_commit && !bundle.newest_commit.is_empty() {
        let _ = write!(text, " (unchanged at {})", short_or_none(&bundle.newest_commit));
    }
    text.push('\n');
}

fn write_holds(text: &mut String, bundle: &DeploymentDetails, display: DisplayOptions) {
    let age = |since| time::age(since, display.now_unix_millis);
    if !bundle.up_to_date {
        let cause = match (&*bundle.variant, &*bundle.goal_variant) {
            (_, "") => "Git no longer has this bundle for this cluster",
            ("", _) => "the bundle has not been rolled out to this cluster yet",
            _ => "Git has a change that has not been rolled out to this cluster",
        };
        let _ = writeln!(text, "  not up to date: {cause}");
    }
    for suspension in bundle.suspensions.iter().filter(|suspension| suspension.message != hold_message(bundle)) {
        push_line(text, &format!("  {}", suspension.message));
    }
    if bundle.suspended && bundle.suspensions.is_empty() {
        text.push_str("  suspended: the spoke makes no changes to this bundle\n");
    }
    if bundle.drifted {
        text.push_str("  drifted: an object was changed outside Drover and has not been corrected yet\n");
    }
    if let Some(hold) = &bundle.hold {
        let since = non_zero(millis(hold.start_time)).map(|since| format!(" for {}", age(since)));
        // This kind also keeps a release out after a rollback, which nobody aborted.
        let kind = if hold.kind() == HoldKind::Aborted { "withdrawn".into() } else { hold.kind().name() };
        let own = bundle.problems.first().filter(|first| failures::is_failing(bundle) && !is_in_hold(bundle, first));
        let rest = own.and_then(|own| hold.message.strip_prefix(own.headline.as_ref()?.cause.as_str()));
        let message = rest.map_or_else(|| hold.message.clone(), |rest| format!("the same failure{rest}"));
        push_line(text, &format!("  held{} ({kind}): {message}", since.unwrap_or_default()));
        for object in &hold.objects {
            push_line(text, &format!("    would delete: {object}"));
        }
        let more = u64::from(hold.objects_total).saturating_sub(hold.objects.len() as u64);
        if more > 0 {
            let _ = writeln!(text, "    would delete: {more} more");
        }
    }
}

fn hold_message(bundle: &DeploymentDetails) -> &str {
    bundle.hold.as_ref().map_or("", |hold| &hold.message)
}

fn is_in_hold(bundle: &DeploymentDetails, problem: &Problem) -> bool {
    let hold = hold_message(bundle);
    hold.starts_with(&problem.message) || hold.starts_with(&format!("{}: {}", problem.object, problem.message))
}

/// Writes the problems that the hold and the suspensions do not describe, each with its cause first.
fn write_problems(text: &mut String, bundle: &DeploymentDetails) {
    let is_duplicate = |problem: &Problem| {
        let is_suspension = [ProblemReason::SuspendedLocally, ProblemReason::SuspendedAtHub]
            .iter()
            .any(|reason| problem.reason == reason.to_string());
        (is_suspension && !bundle.suspensions.is_empty()) || is_in_hold(bundle, problem)
    };
    // Problems of an Applied or Applying bundle describe its health, so there is nothing to retry.
    let is_health = matches!(bundle.sync(), SyncState::Applied | SyncState::Applying);
    // A revert names its own next step.
    let is_reverted = bundle.problems.iter().any(|problem| problem.reason == ProblemReason::CutOff.as_str());
    let mut causes = BTreeSet::new();
    if let Some(failing) = &bundle.failing {
        push_line(text, &format!("  {}", failing.message));
    }
    for problem in bundle.problems.iter().filter(|problem| !is_duplicate(problem)) {
        let outlook = match problem.r#final {
            _ if is_reverted => "",
            true => "; retrying will not fix this",
            false if is_health => "",
            false => "; will be retried",
        };
        let Some(headline) = &problem.headline else {
            push_line(text, &format!("  {}{outlook}", problem_line(problem)));
            continue;
        };
        let is_new = causes.insert(&headline.cause);
        if bundle.failing.as_ref().is_some_and(|failing| failing.cause == headline.text) {
            if let Some(outlook) = outlook.strip_prefix("; ") {
                push_line(text, &format!("  {outlook}"));
            }
        } else if is_new || headline.details.is_empty() {
            push_line(text, &format!("  {}{outlook}", headline.text));
        } else {
            push_line(text, &format!("  the same in {}{outlook}", headline.details));
        }
    }
    if bundle.problems_omitted > 0 {
        let _ = writeln!(text, "  and {} more", bundle.problems_omitted);
    }
}

/// One row for each variable's effective value, followed by rows for the values that it overrides.
fn variables_table(variables: &[VariableOrigin]) -> Table {
    let mut table = Table::new(&["BUNDLE", "VARIABLE", "VALUE", "ORIGIN", "FILE"]);
    for variable in variables {
        let (value, origin) = if variable.missing { ("-", "not set") } else { (&*variable.value, &*variable.origin) };
        let value = &match &variable.assigned_value {
            Some(assigned) => format!("{value} (desired; the cluster has {assigned})"),
            None => value.to_owned(),
        };
        let row = [&*variable.bundle, &variable.name, value, origin, &location(&variable.file, variable.line)];
        table.push(row.map(Cell::from).into());
        for hidden in &variable.overridden {
            let origin = format!("{} (overridden)", hidden.origin);
            table.push(["", "", &hidden.value, &origin, &location(&hidden.file, hidden.line)].map(Cell::from).into());
        }
    }
    table
}

fn location(file: &str, line: u32) -> String {
    if file.is_empty() || line == 0 { file.to_owned() } else { format!("{file}:{line}") }
}
