//! The Sources page: each Git repository with its head, and its defects by file and line.

use maud::{Markup, html};
use proto_wire::status::SourceDetails;

use crate::actions::fetch;
use crate::client::{Client, Commits, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::{Badge, badge};
use crate::view::{self, Tone, count};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Sources".into();
    page.add(Slot::Top, "header", view::header("Sources", "The Git repositories that the hub follows", ""));
    let mut sources = client.sources().await?.sources;
    sources.sort_by_key(|source| state(source).tone == Tone::Good);
    let commits = client.commits(sources.iter().map(|one| (&*one.name, &*one.commit)).collect()).await?;
    page.add(Slot::Top, "done", fetch::result(at, &sources, &commits).unwrap_or_default());
    let grants = client.operator_grants().await?;
    let button = |name: &String| {
        let may_fetch = grants.iter().any(|grant| grant.sources.is_empty() || grant.sources.contains(name));
        html! { @if may_fetch { (fetch::button(client, name)) } }
    };
    let content = html! {
        @if sources.is_empty() { div.card { (view::empty("No sources yet", "The hub has not read its root source.")) } }
        @for one in &sources { (source(one, &commits, button(&one.name))) }
    };
    page.add(Slot::Main, "sources", content);
    Ok(())
}

fn state(source: &SourceDetails) -> Badge {
    match source {
        _ if !source.error.is_empty() => badge(Tone::Bad, "failing", "Fetch failed"),
        _ if source.defects.iter().any(|defect| !defect.note) => badge(Tone::Bad, "alert", "Has errors"),
        _ if !source.rewind_commit.is_empty() => badge(Tone::Wait, "waiting", "Awaiting approval"),
        _ if source.commit.is_empty() => badge(Tone::Busy, "progressing", "Fetching"),
        _ => badge(Tone::Good, "healthy", "Ready"),
    }
}

fn source(source: &SourceDetails, commits: &Commits, button: Markup) -> Markup {
    let rows = html! {
        @for defect in &source.defects {
            tr {
                th scope="row" { (view::file_and_line(&defect.file, defect.line)) }
                td {
                    @if defect.note { (badge(Tone::Off, "absent", "Note")) }
                    @else { (badge(Tone::Bad, "failing", "Error")) }
                }
                td.text { (view::message(&defect.message)) }
                td { @if !defect.bundle.is_empty() { (view::bundle_link("bundles", &defect.bundle)) } }
            }
        }
    };
    let approve = format!(
        "The new head does not descend from the accepted one. Review it, then run \
         `drover source approve {} --head {}`.",
        source.name, source.rewind_commit
    );
    // Whole minutes, so that each poll of a repository does not update the page.
    let fetched = proto_wire::millis(source.fetch_time) / 60_000 * 60_000;
    let content = html! {
        dl.properties {
            dt { "Repository" } dd { code.plain { (source.url) } }
            dt { "Ref" } dd { code.plain { (source.r#ref) } }
            @if !source.path.is_empty() { dt { "Path" } dd { code.plain { (source.path) } } }
            dt { "Head" } dd { (view::commit_in_full(&source.commit, commits)) }
            @if fetched > 0 { dt { "Last fetched" } dd data-precision="minute" { (view::time(fetched)) } }
        }
        @if !source.error.is_empty() {
            (view::notice(Tone::Bad, "The last fetch failed", view::message(&source.error)))
        }
        @if !source.rewind_commit.is_empty() {
            (view::notice(Tone::Wait, "History was rewritten", view::message(&approve)))
        }
        @if !source.defects.is_empty() { (view::table(&["File", "Severity", "Message", "Bundle"], rows)) }
        @if source.defects_omitted > 0 { p.more { (count(source.defects_omitted, "more defect")) } }
    };
    let aside = html! { div.row { (state(source)) (button) } };
    html! { div id={ "source-" (source.name) } { (view::card(&source.name, aside, content)) } }
}
