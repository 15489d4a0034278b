//! `drover status --summary` and `--group-by`, and the overview that a large fleet starts with on a terminal.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::str::FromStr;

use anyhow::Result;
use hub_desired::source::selector::check_label;
use proto_model::limits;
use proto_wire::status::get_summary_request::GroupBy as WireGroupBy;
use proto_wire::status::{
    BundleDeployment, Filter, GetSummaryRequest, GetSummaryResponse, ListBundleDeploymentsRequest, ListRolloutsRequest,
    Rollout, Severity, SourceDetails,
};

use super::failures::{self, Failure};
use super::status::source_warnings;
use super::{short, tone};
use crate::client::Client;
use crate::error::Error;
use crate::output::summary::{Counts, ErrorCount, Summary};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::{self, Format, Output};

/// The most deployments that a terminal gets as a complete table.
const TABLE_DEPLOYMENTS_MAX: u32 = 100;
const WORST_DEPLOYMENTS_SHOWN: i32 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupBy {
    Bundle,
    Label(String),
}

impl FromStr for GroupBy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "bundle" {
            return Ok(Self::Bundle);
        }
        let key = text.strip_prefix("label:").unwrap_or(text);
        check_label(key, "").map(|()| Self::Label(key.to_owned()))
    }
}

pub(super) async fn run(
    mut client: Client,
    filter: &Filter,
    group_by: Option<&GroupBy>,
    output: Output,
) -> Result<ExitCode> {
    let pages = fetch(&mut client, filter, group_by).await?;
    let sources = client.sources().await?.sources;
    let summary = Summary::new(pages, &sources);
    let rollouts = selected_rollouts(&mut client, filter).await?;
    let failing = failing_releases(&rollouts, filter);
    output.show(&summary, |display| failing + &text(&summary, &sources, group_by, display))?;
    if matches!(output.format, Format::Table | Format::Wide) {
        name_failed_commits(&mut client, rollouts, &summary).await;
    }
    if let (Some(GroupBy::Label(key)), [only]) = (group_by, &summary.groups[..])
        && only.name.is_none()
    {
        output::write_stderr(&format!(
            "none of these clusters has the label {key:?}; list the labels with `drover get clusters`"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the overview and returns true, unless the complete table is short.
pub(super) async fn show_overview(client: &mut Client, filter: &Filter, output: Output) -> Result<bool> {
    let pages = fetch(client, filter, None).await?;
    let total = pages.first().and_then(|page| page.total.as_ref());
    if total.is_none_or(|total| total.deployments <= TABLE_DEPLOYMENTS_MAX) {
        return Ok(false);
    }
    let sources = client.sources().await?.sources;
    let request = ListBundleDeploymentsRequest {
        filter: Some(filter.clone()),
        page_size: WORST_DEPLOYMENTS_SHOWN,
        ..Default::default()
    };
    let worst = client.status_call(async |mut hub| hub.list_bundle_deployments(request.clone()).await).await?;
    let summary = Summary::new(pages, &sources);
    let rollouts = selected_rollouts(client, filter).await?;
    let failing = failing_releases(&rollouts, filter);
    output.show(&summary, |display| failing + &overview(&summary, &sources, &worst.deployments, display))?;
    name_failed_commits(client, rollouts, &summary).await;
    Ok(true)
}

async fn selected_rollouts(client: &mut Client, filter: &Filter) -> Result<Vec<Rollout>, Error> {
    let request =
        |page_token| ListRolloutsRequest { selector: filter.selector.clone(), page_token, ..Default::default() };
    let pages = client.status_pages(async |mut hub, token| hub.list_rollouts(request(token)).await).await?;
    let rollouts = pages.into_iter().flat_map(|page| page.rollouts);
    Ok(rollouts.filter(|rollout| filter.bundles.is_empty() || filter.bundles.contains(&rollout.bundle)).collect())
}

/// A paragraph with one line for each release that is failing; empty if there is none.
fn failing_releases(rollouts: &[Rollout], filter: &Filter) -> String {
    let mut text = String::new();
    for failing in rollouts.iter().filter_map(|rollout| rollout.failing.as_ref()) {
        if filter.clusters.is_empty() || filter.clusters.contains(&failing.cluster) {
            output::push_line(&mut text, &format!("{}: {}", failing.bundle, failing.message));
        }
    }
    if text.is_empty() { text } else { text + "\n" }
}

/// Adds the commit and the next command to the errors of a summary.
async fn name_failed_commits(client: &mut Client, mut rollouts: Vec<Rollout>, summary: &Summary) {
    rollouts.retain(|rollout| summary.errors.iter().any(|error| error.bundle == rollout.bundle));
    let mut text = String::new();
    for Failure { bundle, headline, commit } in failures::of_rollouts(client, rollouts).await {
        let Some(commit) = commit else { continue };
        text.push('\n');
        output::push_line(&mut text, &format!("{bundle}: failure of commit {}", failures::describe_commit(&commit)));
        if !headline.command.is_empty() {
            output::push_line(&mut text, &format!("  push a fix, or run `{}`", headline.command));
        }
    }
    write_notes(&text);
}

/// Writes text that follows a table to stderr.
pub(super) fn write_notes(text: &str) {
    output::wrap::wrap(text, DisplayOptions::for_stdout().width).lines().for_each(output::write_stderr);
}

/// The frequent errors whose clusters have something in common.
pub(crate) async fn errors_with_hints(client: &mut Client, filter: &Filter) -> Result<Vec<ErrorCount>, Error> {
    let errors = Summary::new(fetch(client, filter, None).await?, &[]).errors;
    Ok(errors.into_iter().filter(|error| error.hint.is_some()).collect())
}

async fn fetch(
    client: &mut Client,
    filter: &Filter,
    group_by: Option<&GroupBy>,
) -> Result<Vec<GetSummaryResponse>, Error> {
    let request = |page_token| GetSummaryRequest {
        filter: Some(filter.clone()),
        group_by: group_by.map(|group_by| match group_by {
            GroupBy::Bundle => WireGroupBy::ByBundle(true),
            GroupBy::Label(key) => WireGroupBy::ByLabel(key.clone()),
        }),
        page_size: i32::try_from(limits::PAGE_ITEMS_MAX).unwrap_or(i32::MAX),
        page_token,
    };
    client.status_pages(async |mut hub, token| hub.get_summary(request(token)).await).await
}

/// Formats the warnings, the totals, the folded errors and the groups.
#[must_use]
pub fn text(
    summary: &Summary,
    sources: &[SourceDetails],
    group_by: Option<&GroupBy>,
    display: DisplayOptions,
) -> String {
    let mut warnings = String::new();
    if summary.recovering {
        warnings += "hub: recovered from an older state and is not deploying anything. Review the differences, then \
                     run `drover hub resume`\n";
    }
    warnings.extend(sources.iter().map(source_warnings));
    let groups = group_by.filter(|_| !summary.groups.is_empty()).map(|by| groups_table(summary, by).text(display));
    let errors = output::wrap::wrap(&errors(summary), display.width);
    let sections = [warnings, totals(&summary.total), errors, groups.unwrap_or_default()];
    sections.into_iter().filter(|section| !section.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Formats the summary, those of the `worst` deployments that need attention, and how to see the rest.
#[must_use]
pub fn overview(
    summary: &Summary,
    sources: &[SourceDetails],
    worst: &[BundleDeployment],
    display: DisplayOptions,
) -> String {
    let mut text = text(summary, sources, None, display);
    let worst: Vec<&BundleDeployment> =
        worst.iter().filter(|deployment| deployment.severity() != Severity::Settled).collect();
    let total = summary.total.deployments;
    if worst.is_empty() {
        return text + &format!("\nAdd --all to list the {total} deployments, or --group-by LABEL to count them.\n");
    }
    let mut table = Table::new(&["CLUSTER", "BUNDLE", "SYNC", "HEALTH", "AGE", "REASON"]);
    for deployment in &worst {
        let (sync, health) = (deployment.sync().name(), deployment.health().name());
        table.push(vec![
            Cell::from(&deployment.cluster),
            Cell::from(&deployment.bundle),
            Cell::new(sync, tone(sync)),
            Cell::new(health, tone(health)),
            Cell::age(deployment.change_time.as_ref().map_or(0, proto_wire::unix_millis), display),
            Cell::message(deployment.reason(), Tone::Plain),
        ]);
    }
    text += &format!("\n{}", table.text(display));
    text + &format!(
        "\nShowing the worst {} of {total} deployments. Add --all to list every one,\nnarrow them with --unhealthy or \
         -l SELECTOR, or count them with --group-by LABEL.\n",
        worst.len()
    )
}

fn totals(total: &Counts) -> String {
    let connections = BTreeMap::from([
        ("connected", total.connected_clusters),
        ("offline", total.offline_clusters),
        (
            "expected to reconnect",
            total
                .clusters
                .saturating_sub(total.connected_clusters + total.offline_clusters + total.not_joined_clusters),
        ),
        ("not joined", total.not_joined_clusters),
    ]);
    let Counts { clusters, unhealthy_clusters, deployments, up_to_date, drifted, .. } = total;
    let lines = [
        ("Clusters:", format!("{clusters} total, {unhealthy_clusters} unhealthy")),
        ("Connection:", count_list(&connections, |name| (*name).to_owned())),
        ("Deployments:", format!("{deployments} total, {up_to_date} up to date, {drifted} drifted")),
        ("Health:", count_list(&total.health, |name| (*name).to_owned())),
        ("Sync:", count_list(&total.sync, |name| (*name).to_owned())),
        ("Holds:", count_list(&total.holds, |kind| hold_phrase(kind).to_owned())),
        ("Commits:", count_list(&total.commits, |commit| format!("on {}", short(commit)))),
    ];
    let mut text = String::new();
    for (title, counts) in lines.iter().filter(|(_, counts)| !counts.is_empty()) {
        output::push_line(&mut text, &format!("{title:<13}{counts}"));
    }
    text
}

/// Describes the deployments with one kind of hold. The bare kind would misdescribe some: those behind `failed` are healthy.
fn hold_phrase(kind: &str) -> &str {
    match kind {
        "failed" => "behind a failed wave",
        "aborted" => "behind a withdrawn release",
        "paused" => "behind a paused rollout",
        "wave" => "in a later wave",
        "slot" => "at the concurrency limit",
        "approval" => "awaiting approval",
        "window" => "awaiting a maintenance window",
        "images" => "awaiting images",
        "dependency" => "awaiting a dependency",
        "guard" => "blocked by the deletion guard",
        "defect" => "blocked by a defect in Git",
        "owner" => "blocked by an object's owner",
        "spokeTooOld" => "awaiting a spoke upgrade",
        other => other,
    }
}

/// Lists the counts above zero, largest first.
fn count_list<K>(counts: &BTreeMap<K, u32>, name: impl Fn(&K) -> String) -> String {
    let mut counts: Vec<(&K, &u32)> = counts.iter().filter(|(_, count)| **count > 0).collect();
    counts.sort_by_key(|(_, count)| Reverse(**count));
    counts.into_iter().map(|(key, count)| format!("{count} {}", name(key))).collect::<Vec<_>>().join(", ")
}

pub(crate) fn error_list(errors: &[ErrorCount]) -> String {
    let mut text = String::new();
    for ErrorCount { bundle, message, clusters, example_clusters, hint, .. } in errors {
        output::push_line(&mut text, &format!("{}: {message}", output::count(u64::from(*clusters), "cluster")));
        let others = u64::from(*clusters).saturating_sub(example_clusters.len() as u64);
        let others = if others == 0 { String::new() } else { format!(" and {others} more") };
        output::push_line(&mut text, &format!("  {bundle} on {}{others}", example_clusters.join(", ")));
        if let Some(hint) = hint {
            output::push_line(&mut text, &format!("  {}", hint.message));
        }
    }
    text
}

fn errors(summary: &Summary) -> String {
    let mut text = error_list(&summary.errors);
    if summary.errors_more > 0 {
        let more = output::count(u64::from(summary.errors_more), "more error");
        output::push_line(&mut text, &format!("and {more}; list them with `drover status --unhealthy --all`"));
    }
    text
}

fn groups_table(summary: &Summary, group_by: &GroupBy) -> Table {
    let title = match group_by {
        GroupBy::Bundle => "BUNDLE".to_owned(),
        GroupBy::Label(key) => key.to_uppercase(),
    };
    let mut table = Table::new(&[
        &title,
        "CLUSTERS",
        "UNHEALTHY",
        "OFFLINE",
        "DEPLOYMENTS",
        "HEALTHY",
        "DEGRADED",
        "FAILED",
        "HELD",
    ]);
    for group in &summary.groups {
        let counts = &group.counts;
        let of = |counts: &BTreeMap<&str, u32>, state: &str| counts.get(state).copied().unwrap_or_default();
        let expect_zero = |count: u32| Cell::new(count.to_string(), if count == 0 { Tone::Plain } else { Tone::Bad });
        let healthy = of(&counts.health, "Healthy");
        table.push(vec![
            Cell::from(group.name.as_deref().unwrap_or("(none)")),
            Cell::from(counts.clusters.to_string()),
            expect_zero(counts.unhealthy_clusters),
            expect_zero(counts.offline_clusters + counts.not_joined_clusters),
            Cell::from(counts.deployments.to_string()),
            Cell::new(healthy.to_string(), if healthy >= counts.deployments { Tone::Good } else { Tone::Busy }),
            expect_zero(of(&counts.health, "Degraded")),
            expect_zero(of(&counts.sync, "Failed")),
            expect_zero(counts.holds.values().sum()),
        ]);
    }
    table
}
