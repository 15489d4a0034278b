//! `drover get`: lists clusters, bundles, sources, join tokens or the audit log.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use hub_desired::source::selector::Selector;
use proto_model::profile;
use proto_wire::millis;
use proto_wire::status::{
    Backend, BundleDetails, ClusterDetails, Connection, FleetStatus, GetAuditLogRequest, ListBundleDetailsRequest,
    SourceDetails,
};

use super::selection::Selection;
use super::{events, fields, images, objects, records, short, stages, tone, versions};
use crate::client::Client;
use crate::fleet::shown_commit;
use crate::output::assessment::{BundleAssessment, ClusterAssessment};
use crate::output::list::ListOutput;
use crate::output::screen::Screen;
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::{self, Format, Output, document, record};

#[derive(Subcommand)]
pub enum Resource {
    /// List clusters with their connection state, health and labels, worst first
    #[command(alias = "cluster")]
    Clusters(ClusterArguments),
    /// List bundles and how many of their clusters are up to date and healthy, worst first
    ///
    /// All numbers count clusters. CLUSTERS should run the bundle, and CURRENT are assigned the content in Git.
    /// APPLIED and FAILED follow each spoke's last report, HEALTHY counts only connected clusters, and HELD have a
    /// hold in `drover status`. With -l, only the matching clusters are counted.
    #[command(alias = "bundle")]
    Bundles(BundleArguments),
    /// List the stages of promotions, and the commits that are waiting for each
    ///
    /// COMMIT is the one that the stage runs or is rolling out, and NEXT the newest that the previous stage has proven.
    #[command(alias = "stage")]
    Stages(stages::Arguments),
    /// List a bundle's objects in one cluster with their health, worst first
    ///
    /// The cluster's spoke is asked each time, and masks secrets. Exits 8 if the spoke does not answer.
    #[command(alias = "object")]
    Objects(objects::Arguments),
    /// List the images, charts and commits that clusters have applied, including offline clusters
    ///
    /// A cluster whose update has failed or is in progress counts for its last complete version, and again for the one
    /// that is not fully applied. To name the clusters with an image, use --image PATTERN --by-cluster -o name.
    #[command(alias = "version")]
    Versions(versions::Arguments),
    /// List the live fields that clusters report, as a bundle's `report` declares them
    ///
    /// AGE is the time since the value changed. An offline cluster shows its last value, marked as stale.
    #[command(alias = "field")]
    Fields(fields::Arguments),
    /// List Git sources with their head commit and last fetch
    #[command(alias = "source")]
    Sources {
        #[command(flatten)]
        output: ListOutput,
    },
    /// List image policies with the tags in Git and the newest in the registry, worst first
    #[command(alias = "image")]
    Images {
        #[command(flatten)]
        output: Output,
    },
    /// List change freezes, active ones first
    #[command(alias = "freeze")]
    Freezes {
        #[command(flatten)]
        output: Output,
    },
    /// List join tokens, without their secrets; `drover token list` has the API tokens
    #[command(visible_alias = "join-tokens")]
    Tokens {
        #[command(flatten)]
        output: ListOutput,
    },
    /// Show the audit log of operator actions, oldest first; `drover get events` has filters
    Audit {
        #[command(flatten)]
        output: Output,
    },
    /// Show the timeline of commits, operator actions, rollouts and changes in clusters, newest first
    #[command(alias = "event")]
    Events(events::EventsArguments),
    /// Show the bundles and commits that were assigned to a cluster at a given time
    Assignments(events::AssignmentsArguments),
}

#[derive(clap::Args)]
pub struct ClusterArguments {
    /// Show only these clusters
    #[arg(value_name = "NAME")]
    clusters: Vec<String>,
    #[command(flatten)]
    selection: Selection,
    /// Update the output after every change until Ctrl-C; with -o json, print one document per line
    #[arg(long, short)]
    watch: bool,
    #[command(flatten)]
    output: ListOutput,
}

#[derive(clap::Args)]
pub struct BundleArguments {
    /// Show only these bundles
    #[arg(value_name = "NAME")]
    bundles: Vec<String>,
    /// Show only the bundles of clusters that match this label selector
    #[arg(long, short = 'l', value_name = "SELECTOR", value_parser = |text: &str| text.parse::<Selector>().map(|_| text.to_owned()))]
    pub(crate) selector: Option<String>,
    #[command(flatten)]
    pub(crate) output: ListOutput,
}

impl BundleArguments {
    pub(crate) fn bundles(&self) -> Vec<String> {
        self.bundles.iter().map(|name| super::qualify_bundle(name)).collect()
    }
}

pub async fn run(mut client: Client, resource: Resource) -> Result<ExitCode> {
    match resource {
        Resource::Objects(arguments) => return objects::run(client, arguments).await,
        Resource::Stages(arguments) => return stages::run(client, arguments).await,
        Resource::Versions(arguments) => return versions::run(client, arguments).await,
        Resource::Fields(arguments) => return Box::pin(fields::run(client, arguments)).await,
        Resource::Freezes { output } => return super::freeze::list(client, output).await,
        Resource::Images { output } => return images::run(client, output).await,
        Resource::Clusters(arguments) => return clusters(client, arguments).await,
        Resource::Events(arguments) => return events::events(client, arguments).await,
        Resource::Assignments(arguments) => return events::assignments(client, arguments).await,
        Resource::Bundles(arguments) => return bundles(client, arguments).await,
        Resource::Sources { output } => {
            let response = client.sources().await?;
            let sources = response.sources.iter().map(Into::into).collect();
            let table = |display| sources_table(&response.sources, display);
            output.show(&document::Sources { applied_index: response.applied_index, sources }, table)?;
        }
        Resource::Tokens { output } => {
            let response = client.tokens().await?;
            let list = record::Tokens {
                applied_index: response.applied_index,
                tokens: response.tokens.into_iter().map(Into::into).collect(),
            };
            output.show(&list, |display| records::tokens_table(&list.tokens, display))?;
        }
        Resource::Audit { output } => {
            let response = client.status_call(async |mut hub| hub.get_audit_log(GetAuditLogRequest {}).await).await?;
            let log = record::AuditLog {
                applied_index: response.applied_index,
                audit: response.records.into_iter().map(Into::into).collect(),
            };
            output.show(&log, |display| records::audit_table(&log.audit, display).text(display))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn clusters(mut client: Client, arguments: ClusterArguments) -> Result<ExitCode> {
    let ClusterArguments { clusters, selection, watch, output } = arguments;
    let select = |mut status: FleetStatus| {
        status.clusters.retain(|cluster| selection.matches(cluster));
        let clusters = status.clusters.iter().map(Into::into).collect();
        (document::Clusters { applied_index: status.applied_index, clusters }, status.clusters)
    };
    // This also rejects unknown names, which a watch tolerates.
    let (document, found) = select(client.status(selection.request(&clusters, &[])).await?);
    if watch {
        let mut screen = Screen::for_stdout();
        loop {
            let mut stream = client.watch(selection.request(&clusters, &[])).await?;
            while let Ok((document, found)) = stream.receive().await.map(select) {
                let text = |display| output.text(&clusters_table(&found, display), display);
                output.output().show_update(&mut screen, &document, text)?;
            }
        }
    }
    if let Some(message) = selection.no_match_message().filter(|_| found.is_empty()) {
        output::write_stderr(&message);
        if matches!(output.output().format, Format::Table | Format::Wide) {
            return Ok(ExitCode::SUCCESS);
        }
    }
    output.show(&document, |display| clusters_table(&found, display))?;
    if let Some(note) = super::outdated_spokes_note(&found) {
        output::write_stderr(&note);
    }
    Ok(ExitCode::SUCCESS)
}

async fn bundles(mut client: Client, arguments: BundleArguments) -> Result<ExitCode> {
    let selector = arguments.selector.clone().unwrap_or_default();
    let request = ListBundleDetailsRequest { bundles: arguments.bundles(), selector, ..Default::default() };
    let list = client.bundles_where(request).await?;
    let document =
        document::Bundles { applied_index: list.applied_index, bundles: list.bundles.iter().map(Into::into).collect() };
    arguments.output.show(&document, |_| bundles_table(&list.bundles))?;
    Ok(ExitCode::SUCCESS)
}

const FACT_COLUMNS: [(&str, &str); 4] = [
    ("KUBERNETES", profile::KUBERNETES_PATCH),
    ("DISTRIBUTION", profile::DISTRIBUTION),
    ("ARCH", profile::ARCH),
    ("NODES", profile::NODES),
];

/// One row per cluster, worst first.
#[must_use]
pub fn clusters_table(clusters: &[ClusterDetails], display: DisplayOptions) -> Table {
    let mut clusters: Vec<&ClusterDetails> = clusters.iter().collect();
    clusters.sort_by_key(|cluster| cluster.severity());
    let mut heading = vec!["CLUSTER", "CONNECTED", "HEALTH", "SEEN"];
    let has_hosts = clusters.iter().any(|cluster| cluster.backend() == Backend::Ansible);
    heading.extend(has_hosts.then_some("BACKEND"));
    if display.is_wide {
        heading.extend(["DELIVERED", "SENT", "VERSION", "DECLARED"]);
    }
    let has_facts = display.is_wide && clusters.iter().any(|cluster| !cluster.facts.is_empty());
    let facts = if has_facts { &FACT_COLUMNS[..] } else { &[] };
    heading.extend(facts.iter().map(|(name, _)| *name));
    heading.push("LABELS");
    heading.extend(ClusterAssessment::COLUMNS);
    let mut table = Table::new(&heading);
    for cluster in clusters {
        let health = cluster.health().name();
        let health = Cell::new(health, tone(health));
        let (connected, tone) = match cluster.connection() {
            _ if cluster.connected => ("yes", Tone::Good),
            Connection::Unknown => ("unknown", Tone::Busy),
            _ => ("no", Tone::Bad),
        };
        let seen = Cell::age(millis(cluster.last_seen_time), display);
        let mut row = vec![Cell::from(&cluster.name), Cell::new(connected, tone), health, seen];
        row.extend(has_hosts.then(|| Cell::from(cluster.backend().name())));
        if display.is_wide {
            row.push(Cell::or_dash(
                super::is_delivered(cluster).map(|is_delivered| if is_delivered { "yes" } else { "no" }),
            ));
            row.push(Cell::from(format!("{} B", cluster.sent_delta_bytes)));
            row.push(Cell::or_dash(Some(&cluster.spoke_version)));
            row.push(Cell::from(if cluster.declared { "yes" } else { "no" }));
        }
        row.extend(facts.iter().map(|(_, key)| Cell::or_dash(cluster.facts.get(*key).map(String::as_str))));
        let labels: Vec<String> = cluster.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        row.push(Cell::or_dash(Some(&labels.join(","))));
        row.extend(ClusterAssessment::cells(cluster));
        table.push(row);
    }
    table
}

/// One row per bundle, worst first.
#[must_use]
pub fn bundles_table(bundles: &[BundleDetails]) -> Table {
    let mut bundles: Vec<&BundleDetails> = bundles.iter().collect();
    bundles.sort_by_key(|bundle| bundle.severity());
    let mut table = Table::new(&[
        "BUNDLE", "COMMIT", "CLUSTERS", "CURRENT", "APPLIED", "HEALTHY", "HELD", "FAILED", "PATH", "REASON",
    ]);
    for bundle in bundles {
        let expect_all =
            |count: u32| Cell::new(count.to_string(), if count >= bundle.clusters { Tone::Good } else { Tone::Busy });
        let expect_zero = |count: u32| Cell::new(count.to_string(), if count == 0 { Tone::Plain } else { Tone::Bad });
        table.push(vec![
            Cell::from(&bundle.name),
            Cell::or_dash(Some(short(shown_commit(&bundle.change_commit, &bundle.newest_commit)))),
            Cell::from(bundle.clusters.to_string()),
            expect_all(bundle.up_to_date),
            expect_all(bundle.applied),
            expect_all(bundle.healthy),
            expect_zero(bundle.held),
            expect_zero(bundle.failed),
            Cell::or_dash(Some(&bundle.path)),
            BundleAssessment::cell(bundle),
        ]);
    }
    table
}

#[must_use]
pub fn sources_table(sources: &[SourceDetails], display: DisplayOptions) -> Table {
    let mut table = Table::new(&["SOURCE", "COMMIT", "REF", "FETCHED", "DEFECTS", "URL", "PATH", "REASON"]);
    for source in sources {
        let defects =
            source.defects.iter().filter(|defect| !defect.note).count() as u64 + u64::from(source.defects_omitted);
        let reason = if source.error.is_empty() && !source.rewind_commit.is_empty() {
            format!("history was rewritten: `drover source approve {} --head {}`", source.name, source.rewind_commit)
        } else if source.error.is_empty() && defects > 0 {
            "`drover status` lists the defects".to_owned()
        } else {
            source.error.clone()
        };
        table.push(vec![
            Cell::from(&source.name),
            Cell::or_dash(Some(short(&source.commit))),
            Cell::from(&source.r#ref),
            Cell::age(millis(source.fetch_time), display),
            Cell::new(defects.to_string(), if defects == 0 { Tone::Plain } else { Tone::Bad }),
            Cell::from(&source.url),
            Cell::or_dash(Some(&source.path)),
            Cell::new(reason, Tone::Bad),
        ]);
    }
    table
}
