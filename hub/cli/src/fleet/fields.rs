//! `drover get fields`: lists, filters and counts the live fields that clusters report.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use hub_views::status::index::FieldCondition;
use proto_wire::millis;
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{BundleDeployment, Filter, GetSummaryRequest, ListBundleDeploymentsRequest, LiveField};

use super::qualify_bundle;
use super::selection::Selection;
use crate::client::Client;
use crate::output::fields::{Field, FieldGroups, Fields};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::time::relative;
use crate::output::{self, Format, Output};

#[derive(clap::Args)]
pub struct Arguments {
    /// Show only the fields of these bundles
    #[arg(value_name = "BUNDLE")]
    bundles: Vec<String>,
    /// Show only this cluster (repeatable)
    #[arg(long = "cluster", value_name = "NAME")]
    clusters: Vec<String>,
    /// Show only deployments that meet this condition, such as 'expires<2027-02-01', 'version=1.4.*' or '!expires' (repeatable)
    #[arg(long = "where", value_name = "CONDITION", value_parser = parse_condition)]
    conditions: Vec<(String, FieldCondition)>,
    /// Count the deployments with each value of this field
    #[arg(long, value_name = "FIELD")]
    group_by: Option<String>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    output: Output,
}

fn parse_condition(text: &str) -> Result<(String, FieldCondition), String> {
    Ok((text.to_owned(), text.parse()?))
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let Arguments { bundles, clusters, conditions, group_by, selection, output } = arguments;
    let bundles: Vec<String> = bundles.iter().map(|name| qualify_bundle(name)).collect();
    let fields = conditions.iter().map(|(text, _)| text.clone()).collect();
    let filter = Filter { fields, has_fields: true, ..selection.filter(&clusters, &bundles) };
    match group_by {
        Some(field) => groups(&mut client, &filter, &field, output).await?,
        None => list(&mut client, &filter, output).await?,
    }
    let compared = conditions.iter().map(|(_, condition)| condition).filter(|condition| condition.is_comparison());
    for name in compared.map(|condition| &condition.name).collect::<BTreeSet<_>>() {
        note_missing_values(&mut client, &filter, name).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// A deployment without a value meets no comparison, but may be one of those that the user looks for.
async fn note_missing_values(client: &mut Client, filter: &Filter, name: &str) -> Result<()> {
    let filter = Some(Filter { fields: vec![format!("!{name}")], ..filter.clone() });
    let request = ListBundleDeploymentsRequest { filter, page_size: 1, ..Default::default() };
    let found = client.status_call(async |mut hub| hub.list_bundle_deployments(request.clone()).await).await?;
    if found.total_size > 0 {
        let count = output::count(found.total_size.unsigned_abs().into(), "deployment");
        output::write_stderr(&format!("{name} has no value in {count}; see why with --where '!{name}'"));
    }
    Ok(())
}

async fn list(client: &mut Client, filter: &Filter, output: Output) -> Result<()> {
    let request = |page_token| ListBundleDeploymentsRequest {
        filter: Some(filter.clone()),
        page_size: i32::MAX,
        page_token,
        ..Default::default()
    };
    let pages = client.status_pages(async |mut hub, token| hub.list_bundle_deployments(request(token)).await).await?;
    let mut found: Vec<BundleDeployment> = pages.into_iter().flat_map(|page| page.deployments).collect();
    if found.is_empty() && matches!(output.format, Format::Table | Format::Wide) {
        output::write_stderr(match filter.fields[..] {
            [] => "no selected deployment has live fields; declare them in a bundle's `report`",
            _ => "no deployment meets the conditions",
        });
        return Ok(());
    }
    found.sort_by(|one, other| (&one.cluster, &one.bundle).cmp(&(&other.cluster, &other.bundle)));
    let rows = || found.iter().flat_map(|deployment| deployment.fields.iter().map(move |field| (deployment, field)));
    let fields = rows().map(|(deployment, field)| Field::new(deployment, field)).collect();
    output.show(&Fields { fields }, |display| {
        let mut table = Table::new(&["CLUSTER", "BUNDLE", "FIELD", "VALUE", "AGE", "REASON"]);
        rows().for_each(|(deployment, field)| table.push(row(deployment, field, display)));
        table.text(display)
    })
}

fn row(deployment: &BundleDeployment, field: &LiveField, display: DisplayOptions) -> Vec<Cell> {
    let seen =
        field.stale.then(|| format!("last seen {}", relative(millis(field.last_seen_time), display.now_unix_millis)));
    let reasons: Vec<String> = seen.into_iter().chain(output::non_empty(&field.error)).collect();
    vec![
        Cell::from(&deployment.cluster),
        Cell::from(&deployment.bundle),
        Cell::from(&field.name),
        match &field.value {
            // A narrow terminal cuts the last column.
            Some(value) if field.stale => Cell::new(format!("{value} (stale)"), Tone::Busy),
            Some(value) => Cell::from(value),
            None => Cell::or_dash(None),
        },
        Cell::age(millis(field.change_time), display),
        Cell::from(reasons.join("; ")),
    ]
}

async fn groups(client: &mut Client, filter: &Filter, field: &str, output: Output) -> Result<()> {
    let request = |page_token| GetSummaryRequest {
        filter: Some(filter.clone()),
        group_by: Some(GroupBy::ByField(field.to_owned())),
        page_size: i32::MAX,
        page_token,
    };
    let pages = client.status_pages(async |mut hub, token| hub.get_summary(request(token)).await).await?;
    let document = FieldGroups { groups: pages.into_iter().flat_map(|page| page.groups).map(Into::into).collect() };
    output.show(&document, |display| {
        let mut table = Table::new(&[&field.to_uppercase(), "CLUSTERS", "UNHEALTHY", "DEPLOYMENTS", "STALE"]);
        for group in &document.groups {
            let numbers =
                [group.counts.clusters, group.counts.unhealthy_clusters, group.counts.deployments, group.stale];
            let mut row = vec![Cell::from(group.value.as_deref().unwrap_or("(no value)"))];
            row.extend(numbers.map(|number| Cell::from(number.to_string())));
            table.push(row);
        }
        table.text(display)
    })
}
