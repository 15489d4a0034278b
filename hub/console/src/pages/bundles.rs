//! The list of bundles, worst first.

use maud::html;
use proto_wire::status::{ListBundlesRequest, ResourceKind, Severity};

use super::filter;
use crate::client::{Client, ROWS, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, number, state};

/// Commits that a row lists.
const COMMITS_SHOWN: usize = 3;

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Bundles".into();
    page.follow(filter(at), &[ResourceKind::Cluster, ResourceKind::Rollout]);
    let fields = view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev");
    page.add(Slot::Top, "header", view::header("Bundles", "Worst first", view::filters(at, &[], fields)));
    let request = ListBundlesRequest {
        filter: Some(filter(at)),
        page_size: ROWS,
        page_token: at.get("page").into(),
        ..Default::default()
    };
    let found = client.list_bundles(request).await?;
    let bundles: Vec<_> = found.bundles.iter().filter_map(|one| Some((one, one.counts.as_ref()?))).collect();
    let ids =
        bundles.iter().flat_map(|(one, counts)| counts.commits.iter().map(|commit| (&*one.name, &*commit.commit)));
    let commits = client.commits(ids.collect()).await?;
    let rows = html! {
        @for (one, counts) in &bundles {
            tr data-key=(one.name) {
                th scope="row" { (view::bundle_link("bundles", &one.name)) }
                td { (state::health(one.assessed_health())) }
                td { (view::bundle_progress(counts)) }
                td {
                    @for commit in counts.commits.iter().take(COMMITS_SHOWN) {
                        p.row {
                            (view::commit_of(&one.name, &commit.commit, &commits))
                            @if counts.commits.len() > 1 { span.pill { (view::count(commit.deployments, "cluster")) } }
                        }
                    }
                }
                td.text {
                    @if !one.defect.is_empty() {
                        p { a href="/sources" { "Error in Git" } ": " (view::message(&one.defect)) }
                    }
                    @if let Some(headline) = one.headline().filter(|_| one.severity() == Severity::Degraded) {
                        p { (view::message(&headline.cause)) }
                    }
                    @for hold in &counts.holds { p { (state::hold(hold.kind())) ": " (number(hold.deployments)) } }
                    @if counts.drifted > 0 { p { "Drifted: " (number(counts.drifted)) } }
                }
            }
        }
    };
    let content = html! {
        @if !bundles.is_empty() {
            (view::table(&["Bundle", "Health", "Healthy clusters", "Commits", "Details"], rows))
        }
        @else if at.parameters().next().is_some() { (view::empty("No bundle matches", "Change or clear the filter.")) }
        @else {
            (view::empty("No bundles yet", "Commit manifests with a `drover.yaml` that declares a Bundle."))
        }
        (view::pager(at, &found.next_page_token))
    };
    page.add(Slot::Main, "bundles", view::card(&view::count(found.total_size, "bundle"), "", content));
    Ok(())
}
