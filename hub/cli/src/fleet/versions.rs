//! `drover get versions`: lists the images, charts and commits that clusters have applied.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use hub_views::status::versions::ImagePattern;
use proto_wire::status::list_versions_request::GroupBy;
use proto_wire::status::{ListVersionsRequest, VersionCell};
use proto_wire::version_text::ImageNames;

use super::selection::Selection;
use super::{qualify_bundle, short};
use crate::client::Client;
use crate::output::list::ListOutput;
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::versions::Versions;
use crate::output::{self, Format};

#[derive(clap::Args)]
pub struct Arguments {
    /// Show only these bundles
    #[arg(value_name = "BUNDLE")]
    bundles: Vec<String>,
    /// Count the clusters for each value of this label
    #[arg(long, value_name = "LABEL")]
    group_by: Option<String>,
    /// List each cluster
    #[arg(long, conflicts_with = "group_by")]
    by_cluster: bool,
    /// Show only images that match, such as web, acme/web:1.4, 'web:1.*' or sha256:4f2a
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    image: Option<String>,
    /// Show only this cluster; can be repeated
    #[arg(long = "cluster", value_name = "CLUSTER")]
    clusters: Vec<String>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    output: ListOutput,
}

fn parse_pattern(text: &str) -> Result<String, String> {
    text.parse::<ImagePattern>().map(|_| text.to_owned())
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { bundles, group_by, by_cluster, image, clusters, selection, output } = arguments;
    let bundles: Vec<String> = bundles.iter().map(|name| qualify_bundle(name)).collect();
    let request = ListVersionsRequest {
        filter: Some(selection.filter(&clusters, &bundles)),
        group_by: group_by.map(GroupBy::ByLabel).or(by_cluster.then_some(GroupBy::ByCluster(true))),
        image: image.clone().unwrap_or_default(),
        page_size: i32::MAX,
        page_token: String::new(),
    };
    let pages = client.status_pages(async |mut status, page_token| {
        status.list_versions(ListVersionsRequest { page_token, ..request.clone() }).await
    });
    let pages = pages.await?;
    let incomplete_deployments = pages.first().map_or(0, |page| page.incomplete_deployments);
    let cells: Vec<VersionCell> = pages.into_iter().flat_map(|page| page.cells).collect();
    if cells.is_empty() && matches!(output.output().format, Format::Table | Format::Wide) {
        let no_image =
            image.as_ref().map(|pattern| format!("no selected cluster has an image that matches {pattern:?}"));
        let message = no_image.or_else(|| selection.no_match_message());
        output::write_stderr(message.as_deref().unwrap_or("no bundle targets a selected cluster"));
    } else if output.is_names() {
        let names: BTreeSet<_> = cells.iter().map(|cell| if by_cluster { &cell.group } else { &cell.bundle }).collect();
        output::write(&names.into_iter().map(|name| name.clone() + "\n").collect::<String>())?;
    } else {
        let document = Versions { cells: cells.iter().map(Into::into).collect(), incomplete_deployments };
        output.show(&document, |display| table(&cells, request.group_by.as_ref(), display))?;
    }
    if let Some(GroupBy::ByLabel(key)) = &request.group_by
        && !cells.is_empty()
        && cells.iter().all(|cell| cell.group.is_empty())
    {
        output::write_stderr(&format!("warning: no listed cluster has {key:?}; see `drover get clusters -o wide`"));
    }
    if image.is_some() && incomplete_deployments > 0 {
        let deployments = output::count(incomplete_deployments.into(), "deployment");
        output::write_stderr(&format!(
            "warning: the hub does not know every image of {deployments}; run without --image to see which"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// One row per version of each cell.
fn table(cells: &[VersionCell], group_by: Option<&GroupBy>, display: DisplayOptions) -> Table {
    let (group, has_counts) = match group_by {
        Some(GroupBy::ByLabel(key)) => (key.rsplit('/').next().map(str::to_uppercase), true),
        Some(GroupBy::ByCluster(_)) => (Some("CLUSTER".to_owned()), false),
        None => (None, true),
    };
    let mut heading = vec!["BUNDLE"];
    heading.extend(group.as_deref().into_iter().chain(has_counts.then_some("CLUSTERS")));
    heading.extend(["IMAGES", "CHART", "COMMIT", "NOTE"]);
    let mut table = Table::new(&heading);
    let names = ImageNames::of(cells);
    for cell in cells {
        let mut push = |clusters: &str, values: [&str; 3], note: &str| {
            let mut row = vec![Cell::from(&cell.bundle)];
            row.extend(group.is_some().then(|| Cell::or_dash(Some(&cell.group))));
            row.extend(has_counts.then(|| Cell::or_dash(Some(clusters))));
            row.extend(values.map(|value| Cell::or_dash(Some(value))));
            row.push(Cell::new(note, Tone::Busy));
            table.push(row);
        };
        for version in &cell.versions {
            let images =
                version.images.iter().map(|image| if display.is_wide { image.as_str() } else { names.short(image) });
            let (images, charts) = (images.collect::<Vec<_>>().join(","), version.charts.join(","));
            push(&version.clusters.to_string(), [&images, &charts, short(&version.commit)], &version.notes(&names));
        }
        if cell.versions_omitted > 0 {
            let more = output::count(cell.versions_omitted.into(), "more version");
            push("", [""; 3], &format!("{more}; use --by-cluster"));
        }
        if cell.unreported > 0 {
            push(&cell.unreported.to_string(), [""; 3], "nothing applied yet");
        }
    }
    table
}
