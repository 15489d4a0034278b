//! `drover explain`: shows why a cluster or bundle does not match Git, down to individual objects.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use proto_model::ProblemReason;
use proto_wire::millis;
use proto_wire::status::{
    Backend, ClusterDetails, Connection, Defect, DeploymentDetails, GetClusterRequest, HoldKind, Problem, Severity,
    SyncState, VariableOrigin,
};

use super::{qualify_bundle, short_or_none, shown_commit, tone};
use crate::client::Client;
use crate::output::table::{Cell, DisplayOptions, Table, Tone, some_names};
use crate::output::wrap::wrap;
use crate::output::{Output, count, defect_line, detail, document, non_zero, problem_line, push_line, time};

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
    arguments.output.show(&document, |display| text(&cluster, &response.notes, variables, display))?;
    Ok(ExitCode::SUCCESS)
}

/// Formats the cluster, then its bundles with their holds, problems and rendering notes, worst first.
#[must_use]
pub fn text(
    cluster: &ClusterDetails,
    notes: &[Defect],
    variables: Option<&[VariableOrigin]>,
    display: DisplayOptions,
) -> String {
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
    if let Some(hold) = &cluster.hold {
        push_line(&mut text, &format!("  {}", hold.message));
    }
    if cluster.deployments.is_empty() {
        text.push_str("  no bundle is assigned to this cluster; list bundles with `drover get bundles`\n");
    }
    let mut bundles: Vec<&DeploymentDetails> = cluster.deployments.iter().collect();
    bundles.sort_by_key(|bundle| bundle.severity());
    for bundle in bundles {
        text.push('\n');
        write_state(&mut text, bundle, display);
        write_problems(&mut text, bundle);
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
    if let Some(failing) = &bundle.failing {
        push_line(text, &format!("  {}", failing.message));
    } else if let Some(headline) = bundle.headline().filter(|_| bundle.severity() == Severity::Degraded)
        && !hold_message(bundle).starts_with(&headline.cause)
        && bundle.problems.first().is_some_and(|first| bundle.hold.is_some() || problem_line(first) != headline.cause)
    {
        push_line(text, &format!("  {}", headline.cause));
    }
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
        push_line(text, &format!("  held{} ({kind}): {}", since.unwrap_or_default(), hold.message));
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

/// Writes the problems that the hold and the suspensions have not already described.
fn write_problems(text: &mut String, bundle: &DeploymentDetails) {
    let hold = hold_message(bundle);
    let is_duplicate = |problem: &Problem| {
        let is_suspension = [ProblemReason::SuspendedLocally, ProblemReason::SuspendedAtHub]
            .iter()
            .any(|reason| problem.reason == reason.to_string());
        (is_suspension && !bundle.suspensions.is_empty())
            || hold.starts_with(&problem.message)
            || hold.starts_with(&format!("{}: {}", problem.object, problem.message))
    };
    // Problems of an Applied or Applying bundle describe its health, so there is nothing to retry.
    let is_health = matches!(bundle.sync(), SyncState::Applied | SyncState::Applying);
    // A revert names its own next step.
    let is_reverted = bundle.problems.iter().any(|problem| problem.reason == ProblemReason::CutOff.as_str());
    for problem in bundle.problems.iter().filter(|problem| !is_duplicate(problem)) {
        let outlook = match problem.r#final {
            _ if is_reverted => "",
            true => "; retrying will not fix this",
            false if is_health => "",
            false => "; will be retried",
        };
        push_line(text, &format!("  {}{outlook}", problem_line(problem)));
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
