//! Live fields: the Bundle page's tab, with a filter and counts by value, and the Cluster page's card.

use maud::{Markup, html};
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{BundleDeployment, Filter, GetSummaryRequest, ListBundleDeploymentsRequest, LiveField};

use crate::client::{Client, ROWS, Result, names, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count, number, state};

/// The value of the parameter `tab`.
pub(super) const TAB: &str = "fields";

pub(super) async fn fill(page: &mut Page, client: &Client, at: &Location, bundle: &str) -> Result<()> {
    let any = ListBundleDeploymentsRequest { filter: Some(of_bundle(bundle)), page_size: 1, ..<_>::default() };
    let any = client.list_bundle_deployments(any).await?.deployments.pop().unwrap_or_default();
    let Some(first) = any.fields.first() else {
        let hint = "Add `report` to the Bundle, and each cluster reports those values from its live objects.";
        page.add(Slot::Main, "fields", view::card("Live fields", "", view::empty("No live fields", hint)));
        return Ok(());
    };
    let counted = if at.get("field").is_empty() { first.name.as_str() } else { at.get("field") };
    let options: Vec<(&str, &str)> = any.fields.iter().map(|field| (&*field.name, &*field.name)).collect();
    let form = html! {
        (view::text_field(at, "where", "Where", "expires>=2027-01-01"))
        (view::text_field(at, "and", "And", "expires<2027-02-01"))
        (view::text_field(at, "selector", "Labels", "region=eu"))
        (view::select_field("field", "Count by", counted, &options))
    };
    // Before the query, so that an invalid condition can be corrected.
    page.add(Slot::Top, "conditions", view::filters(at, &["tab"], form));
    let fields = [names(at.get("where")), names(at.get("and"))].concat();
    let filter = Filter { fields, selector: at.get("selector").into(), ..of_bundle(bundle) };
    page.add(Slot::Main, "fields", clusters(client, at, &filter, counted).await?);
    page.add(Slot::Side, "values", values(client, at, filter, counted).await?);
    Ok(())
}

async fn clusters(client: &Client, at: &Location, filter: &Filter, counted: &str) -> Result<Markup> {
    let request = ListBundleDeploymentsRequest {
        filter: Some(filter.clone()),
        page_size: ROWS,
        page_token: at.get("page").into(),
        ..Default::default()
    };
    let found = client.list_bundle_deployments(request).await?;
    let without = format!("!{counted}");
    let filter = Some(Filter { fields: names(&without), ..filter.clone() });
    let request = ListBundleDeploymentsRequest { filter, page_size: 1, ..<_>::default() };
    let missing = client.list_bundle_deployments(request).await?.total_size;
    let aside = html! {
        @if missing > 0 { a href=(only(at, &without)) { (counted) " has no value in " (count(missing, "cluster")) } }
    };
    let content = html! {
        @if found.deployments.is_empty() { (view::empty("No cluster matches", "Change or clear the filters.")) }
        @else { (table("Cluster", &found.deployments, |one| view::cluster_link(&one.cluster))) }
        (view::pager(at, &found.next_page_token))
    };
    Ok(view::card(&count(found.total_size, "cluster"), aside, content))
}

async fn values(client: &Client, at: &Location, filter: Filter, field: &str) -> Result<Markup> {
    let group_by = Some(GroupBy::ByField(field.into()));
    let found = client
        .get_summary(GetSummaryRequest { filter: Some(filter), group_by, page_size: ROWS, ..<_>::default() })
        .await?;
    let rows = html! {
        @for group in &found.groups {
            @let condition = if group.no_value { format!("!{field}") } else { format!("{field} = {}", group.name) };
            tr {
                td.text { a href=(only(at, &condition)) { @if group.no_value { "No value" } @else { (text(&group.name)) } } }
                td {
                    (number(group.counts.as_ref().map_or(0, |counts| counts.clusters)))
                    @if group.stale_deployments > 0 { span.muted { ", " (number(group.stale_deployments)) " stale" } }
                }
            }
        }
    };
    let content = html! {
        (view::table(&["Value", "Clusters"], rows))
        @if !found.next_page_token.is_empty() { p.more { "Only the " (ROWS) " lowest values are shown." } }
    };
    Ok(html! { @if !found.groups.is_empty() { (view::card(field, "", content)) } })
}

fn only(at: &Location, condition: &str) -> Location {
    at.without_query().keeping(at, &["tab", "field", "selector"]).with("where", condition)
}

/// Empty if no bundle of the cluster declares a field.
pub(super) fn of_cluster(deployments: &[BundleDeployment]) -> Markup {
    let link = |one: &BundleDeployment| html! { a.name href=(Location::of("bundles", &one.bundle).with("tab", TAB)) { (one.bundle) } };
    let has_fields = deployments.iter().any(|one| !one.fields.is_empty());
    html! { @if has_fields { (view::card("Live fields", "", table("Bundle", deployments, link))) } }
}

fn table(heading: &str, deployments: &[BundleDeployment], link: impl Fn(&BundleDeployment) -> Markup) -> Markup {
    let rows = html! {
        @for one in deployments {
            @for field in &one.fields {
                tr {
                    th scope="row" { (link(one)) }
                    td { (field.name) }
                    td.text { (value(field)) }
                    td.muted.nowrap { (view::timestamp(field.change_time.as_ref())) }
                }
            }
        }
    };
    view::table(&[heading, "Field", "Value", "Changed"], rows)
}

fn value(field: &LiveField) -> Markup {
    html! {
        @if let Some(value) = &field.value { (text(value)) } @else { strong { "No value: " } (view::message(&field.error)) }
        @if field.stale {
            p { (state::badge(Tone::Wait, "alert", "Stale")) " last seen " (view::timestamp(field.last_seen_time.as_ref())) }
        }
    }
}

fn text(value: &str) -> Markup {
    html! { @if value.is_empty() { "Empty" } @else { code { (value) } } }
}
