//! `drover status`: shows the sync and health of every bundle in every cluster, worst first.

use std::fmt::Write;
use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::Result;
use proto_model::time::{describe_clock_skew, utc};
use proto_wire::millis;
use proto_wire::status::{ClusterDetails, DeploymentDetails, FleetStatus, Recovery, Severity, SourceDetails};

use super::failures::{self, Failure};
use super::selection::Selection;
use super::summary::{self, GroupBy};
use super::{qualify_bundle, short, tone};
use crate::client::Client;
use crate::error::Error;
use crate::fleet::shown_commit;
use crate::names::{self, Kind};
use crate::output::assessment::DeploymentAssessment;
use crate::output::screen::Screen;
use crate::output::table::{Cell, DisplayOptions, Table};
use crate::output::{self, Format, Output, describe_defect, document};

#[derive(clap::Args)]
pub struct Arguments {
    /// Show only these clusters or bundles; a name that both have means the cluster
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Show only this cluster (repeatable)
    #[arg(long = "cluster", value_name = "NAME")]
    clusters: Vec<String>,
    /// Show only this bundle (repeatable)
    #[arg(long = "bundle", value_name = "NAME")]
    bundles: Vec<String>,
    #[command(flatten)]
    selection: Selection,
    /// Show counts and the most frequent errors instead of one row per deployment
    #[arg(long, conflicts_with_all = ["watch", "all"])]
    summary: bool,
    /// Show the summary with one row per value of this cluster label, or per bundle with `bundle`
    #[arg(long, value_name = "LABEL", conflicts_with_all = ["watch", "all"])]
    group_by: Option<GroupBy>,
    /// List every deployment, even on a terminal during a failure or for a large fleet
    #[arg(long)]
    all: bool,
    /// Update the output after every change until Ctrl-C; with -o json, print one document per line
    #[arg(long, short)]
    watch: bool,
    /// Print only the rows, without the heading and the warnings
    #[arg(long, conflicts_with_all = ["summary", "group_by"])]
    no_headers: bool,
    #[command(flatten)]
    output: Output,
}

impl Arguments {
    /// Adds each of `names` to the clusters or to the bundles.
    async fn resolve_names(&mut self, client: &mut Client) -> Result<(), Error> {
        if self.names.is_empty() {
            return Ok(());
        }
        let clusters = Box::pin(names::look_up(client, Kind::Cluster)).await?;
        let bundles = Box::pin(names::look_up(client, Kind::Bundle)).await?;
        for name in std::mem::take(&mut self.names) {
            if clusters.contains(&name) {
                self.clusters.push(name);
            } else if bundles.contains(&qualify_bundle(&name)) {
                self.bundles.push(name);
            } else {
                let closest = names::closest(Kind::Cluster, &name, &clusters);
                let next = match closest.or_else(|| names::closest(Kind::Bundle, &name, &bundles)) {
                    Some(closest) => format!("did you mean {closest:?}?"),
                    None => "list them with `drover get clusters` and `drover get bundles`".into(),
                };
                return Err(Error::NotFound(format!("no cluster or bundle is named {name:?}; {next}")));
            }
        }
        Ok(())
    }

    fn text(&self, status: &FleetStatus, failures: &[Failure], display: DisplayOptions) -> String {
        if self.no_headers {
            table(status, failures, display).rows_text(display)
        } else {
            tables(status, failures, display)
        }
    }
}

pub async fn run(mut client: Client, mut arguments: Arguments) -> Result<ExitCode> {
    arguments.resolve_names(&mut client).await?;
    let bundles: Vec<String> = arguments.bundles.iter().map(|name| qualify_bundle(name)).collect();
    let (selection, output) = (&arguments.selection, arguments.output);
    let filter = selection.filter(&arguments.clusters, &bundles);
    if arguments.summary || arguments.group_by.is_some() {
        return summary::run(client, &filter, arguments.group_by.as_ref(), output).await;
    }
    let is_complete = output.format != Format::Table || arguments.all || arguments.watch || arguments.no_headers;
    let may_summarize = !is_complete && io::stdout().is_terminal();
    if may_summarize && summary::show_overview(&mut client, &filter, output).await? {
        return Ok(ExitCode::SUCCESS);
    }
    // This also rejects unknown names, which a watch tolerates.
    let mut status = client.status(selection.request(&arguments.clusters, &bundles)).await?;
    if arguments.watch {
        return watch(client, &arguments, &bundles).await;
    }
    let lists_all_failures = filter.unhealthy && filter.clusters.is_empty() && filter.selector.is_empty();
    if let Some(message) = apply_filters(&mut status, &arguments, &bundles) {
        output::write_stderr(&message);
        if matches!(output.format, Format::Table | Format::Wide) {
            // A defect in Git leaves every deployment healthy, so `--unhealthy` must not hide it.
            if !arguments.no_headers {
                output::write(&warnings(&status))?;
            }
            if lists_all_failures && !arguments.no_headers {
                let failures = failures::of_bundles(&mut client, &bundles).await.unwrap_or_default();
                summary::write_notes(&failures::text(&failures, &[]));
            }
            return Ok(ExitCode::SUCCESS);
        }
    }
    if !matches!(output.format, Format::Table | Format::Wide) || arguments.no_headers {
        output.show(&document::Status::from(&status), |display| arguments.text(&status, &[], display))?;
        return Ok(ExitCode::SUCCESS);
    }
    // The table is complete without these.
    let deployments = status.clusters.iter().flat_map(|cluster| &cluster.deployments);
    let failures = match lists_all_failures {
        true => failures::of_bundles(&mut client, &bundles).await.unwrap_or_default(),
        false => failures::behind(&mut client, deployments).await.unwrap_or_default(),
    };
    let errors = summary::errors_with_hints(&mut client, &filter).await.unwrap_or_default();
    let spoke_notes = [clock_skew_note(&status.clusters), super::outdated_spokes_note(&status.clusters)];
    let settled = if may_summarize && !failures.is_empty() { remove_settled(&mut status) } else { 0 };
    output.show(&(), |display| tables(&status, &failures, display))?;
    // Scripts read every line of stdout below the heading as a row.
    if settled > 0 {
        output::write_stderr(&format!("Add --all to list {} too.", output::count(settled, "settled deployment")));
    }
    spoke_notes.iter().flatten().for_each(|note| output::write_stderr(note));
    summary::write_notes(&failures::text(&failures, &errors));
    Ok(ExitCode::SUCCESS)
}

/// Names the cluster whose clock is furthest off, and counts the others.
fn clock_skew_note(clusters: &[ClusterDetails]) -> Option<String> {
    let worst = clusters.iter().max_by_key(|cluster| cluster.clock_skew_secs.unsigned_abs())?;
    let note = format!("cluster {}: the spoke's {}", worst.name, describe_clock_skew(worst.clock_skew_secs)?);
    Some(match clusters.iter().filter(|cluster| cluster.clock_skew_secs != 0).count() {
        1 => note,
        count => format!("{note}; {count} clocks are off in all, see clock_skew_secs in `drover get clusters -o json`"),
    })
}

/// Removes the deployments that need no attention, and returns their number.
fn remove_settled(status: &mut FleetStatus) -> u64 {
    let mut removed = 0;
    status.clusters.retain_mut(|cluster| {
        let settled = cluster.deployments.extract_if(.., |one| one.severity() == Severity::Settled).count();
        removed += settled as u64;
        settled == 0 || !cluster.deployments.is_empty()
    });
    removed
}

/// The message to show if the filters match no cluster.
fn no_match_message(status: &FleetStatus, clusters: &[String], bundles: &[String]) -> Option<String> {
    status.clusters.is_empty().then_some(match (clusters, bundles) {
        ([], []) => return None,
        (_, []) => format!("{} left the fleet", clusters.join(" and ")),
        ([], _) => format!("no cluster runs or is targeted by {}", bundles.join(" or ")),
        _ => format!("none of these clusters runs or is targeted by {}", bundles.join(" or ")),
    })
}

/// Removes what the flags do not select, and returns the message to show if nothing is left.
fn apply_filters(status: &mut FleetStatus, arguments: &Arguments, bundles: &[String]) -> Option<String> {
    status.clusters.retain(|cluster| bundles.is_empty() || !cluster.deployments.is_empty());
    arguments.selection.retain(status);
    let message = arguments.selection.no_match_message().filter(|_| status.clusters.is_empty());
    message.or_else(|| no_match_message(status, &arguments.clusters, bundles))
}

/// Prints every status update. Reconnects when the stream ends, and fails only if the hub is unreachable.
async fn watch(mut client: Client, arguments: &Arguments, bundles: &[String]) -> Result<ExitCode> {
    let mut screen = Screen::for_stdout();
    loop {
        let mut stream = client.watch(arguments.selection.request(&arguments.clusters, bundles)).await?;
        while let Ok(mut status) = stream.receive().await {
            let no_match = apply_filters(&mut status, arguments, bundles);
            arguments.output.show_update(&mut screen, &document::Status::from(&status), |display| match no_match {
                Some(_) if arguments.no_headers => String::new(),
                Some(message) => format!("{}{message}\n", warnings(&status)),
                None => arguments.text(&status, &[], display),
            })?;
        }
    }
}

/// Formats warnings about the hub and the sources, then one row per bundle and cluster. The caller prints `failures`.
#[must_use]
pub fn tables(status: &FleetStatus, failures: &[Failure], display: DisplayOptions) -> String {
    let mut text = warnings(status);
    if !text.is_empty() {
        text.push('\n');
    }
    if status.clusters.is_empty() {
        text.push_str(
            "No clusters yet. Declare one in Git, or create a join token with `drover cluster join-token`.\n",
        );
        return text;
    }
    text + &table(status, failures, display).text(display)
}

fn table(status: &FleetStatus, failures: &[Failure], display: DisplayOptions) -> Table {
    let mut rows: Vec<(Severity, &ClusterDetails, Option<&DeploymentDetails>)> = Vec::new();
    for cluster in &status.clusters {
        if cluster.deployments.is_empty() {
            rows.push((cluster.severity(), cluster, None));
        }
        rows.extend(cluster.deployments.iter().map(|bundle| (bundle.severity(), cluster, Some(bundle))));
    }
    // The sort is stable, so rows of equal rank stay sorted by name.
    rows.sort_by_key(|(rank, ..)| *rank);
    let mut heading = vec!["CLUSTER", "BUNDLE", "COMMIT", "SYNC", "HEALTH", "AGE"];
    if display.is_wide {
        heading.extend(["UP-TO-DATE", "OBJECTS"]);
    }
    heading.extend(DeploymentAssessment::COLUMNS);
    let mut table = Table::new(&heading);
    for (_, cluster, bundle) in rows {
        table.push(match bundle {
            Some(bundle) => bundle_row(cluster, bundle, failures, display),
            None => empty_cluster_row(cluster, display),
        });
    }
    table
}

fn bundle_row(
    cluster: &ClusterDetails,
    bundle: &DeploymentDetails,
    failures: &[Failure],
    display: DisplayOptions,
) -> Vec<Cell> {
    let mut row = vec![
        Cell::from(&cluster.name),
        Cell::from(&bundle.bundle),
        Cell::or_dash(Some(short(shown_commit(&bundle.change_commit, &bundle.newest_commit)))),
        Cell::new(bundle.sync().name(), tone(bundle.sync().name())),
        Cell::new(bundle.health().name(), tone(bundle.health().name())),
        Cell::age(millis(bundle.change_time), display),
    ];
    if display.is_wide {
        row.push(Cell::from(if bundle.up_to_date { "yes" } else { "no" }));
        row.push(Cell::from(bundle.objects.to_string()));
    }
    let is_explained = failures.iter().any(|failure| {
        failure.bundle == bundle.bundle
            && failures::is_affected(bundle)
            && bundle.reason().contains(&failure.headline.cause)
    });
    let reason = DeploymentAssessment::cells(bundle.assessment.as_ref());
    row.extend(reason.into_iter().map(|cell| if is_explained { cell.explained() } else { cell }));
    row
}

fn empty_cluster_row(cluster: &ClusterDetails, display: DisplayOptions) -> Vec<Cell> {
    let dashes = |count| std::iter::repeat_n(Cell::or_dash(None), count);
    let mut row = vec![Cell::from(&cluster.name)];
    row.extend(dashes(4));
    row.push(if cluster.connected { Cell::or_dash(None) } else { Cell::age(millis(cluster.last_seen_time), display) });
    if display.is_wide {
        row.extend(dashes(2));
    }
    row.extend(dashes(DeploymentAssessment::COLUMNS.len() - 1));
    row.push(Cell::from(cluster.headline().map_or("no bundle targets this cluster", |headline| &headline.text)));
    row
}

fn warnings(status: &FleetStatus) -> String {
    status.recovery.iter().map(recovery_warning).chain(status.sources.iter().map(source_warnings)).collect()
}

fn recovery_warning(recovery: &Recovery) -> String {
    let state = utc(millis(recovery.state_time));
    let progress = match recovery.unreported_clusters {
        0 => "every cluster has reported its current state".to_owned(),
        1 => "1 cluster has not reported its current state yet".to_owned(),
        more => format!("{more} clusters have not reported their current state yet"),
    };
    format!(
        "hub: recovered from the state of {state} and is not deploying anything; {progress}. Review the differences, \
         then run `drover hub resume`\n"
    )
}

/// One line for each fetch error, pending history rewrite and defect.
pub(super) fn source_warnings(source: &SourceDetails) -> String {
    let (name, rewind) = (&source.name, &source.rewind_commit);
    let mut text = String::new();
    if !source.error.is_empty() {
        output::push_line(&mut text, &format!("source {name}: fetch failed: {}", source.error));
    }
    if !rewind.is_empty() {
        let _ = writeln!(
            text,
            "source {name}: history was rewritten: {} does not descend from {}; review it, then run `drover source \
             approve {name} --head {rewind}`",
            short(rewind),
            if source.commit.is_empty() { "the accepted head" } else { short(&source.commit) },
        );
    }
    for defect in source.defects.iter().filter(|defect| !defect.note) {
        output::push_line(&mut text, &format!("source {name}: {}", describe_defect(defect)));
    }
    if source.defects_omitted > 0 {
        let more = output::count(u64::from(source.defects_omitted), "more defect");
        let _ = writeln!(text, "source {name}: and {more}; run `drover lint` in a checkout to list all");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settled_rows_make_room_for_a_failure() {
        let deployment = |severity: Severity| DeploymentDetails {
            assessment: Some(proto_wire::status::DeploymentAssessment { severity: severity.into(), headline: None }),
            ..DeploymentDetails::default()
        };
        let cluster = |severities: &[Severity]| ClusterDetails {
            deployments: severities.iter().copied().map(deployment).collect(),
            ..ClusterDetails::default()
        };
        let clusters =
            vec![cluster(&[Severity::Settled, Severity::Degraded]), cluster(&[Severity::Settled]), cluster(&[])];
        let mut status = FleetStatus { clusters, ..FleetStatus::default() };
        assert_eq!(remove_settled(&mut status), 2);
        assert_eq!(status.clusters, [cluster(&[Severity::Degraded]), cluster(&[])]);
    }

    #[test]
    fn empty_result_names_the_filters() {
        let message = |clusters: &[&str], bundles: &[&str]| {
            let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
            no_match_message(&FleetStatus::default(), &owned(clusters), &owned(bundles)).unwrap_or_default()
        };
        assert_eq!(message(&[], &[]), "");
        assert_eq!(message(&["a", "b"], &[]), "a and b left the fleet");
        assert_eq!(message(&[], &["main/x"]), "no cluster runs or is targeted by main/x");
        assert_eq!(
            message(&["a"], &["main/x", "main/y"]),
            "none of these clusters runs or is targeted by main/x or main/y"
        );
    }
}
