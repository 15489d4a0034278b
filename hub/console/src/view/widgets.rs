//! Building blocks of pages: headers, cards, notices, tables, progress bars and form fields.

use std::collections::BTreeMap;

use maud::{Markup, Render, html};
use proto_wire::status::{Counts, Hold, Rollout};

use super::icons::icon;
use super::state::{self, Tone};
use super::text::{message, number, timestamp};
use crate::location::Location;

/// The header of a section's page. `controls` are at its right.
pub(crate) fn header(title: &str, subtitle: impl Render, controls: impl Render) -> Markup {
    html! { div.page-header { div { h1 { (title) } p.subtitle { (subtitle) } } (controls) } }
}

/// The header of one cluster or bundle, with a link to its section.
pub(crate) fn item_header(section: &str, name: &str, state: impl Render, details: Markup, controls: Markup) -> Markup {
    html! {
        div.page-header {
            div {
                a.breadcrumb href={ "/" (section.to_lowercase()) } { (section) }
                div.title { h1 { (name) } (state) }
                div.subtitle { (details) }
            }
            (controls)
        }
    }
}

/// Each tab is a name, its link and whether it is the current one.
pub(crate) fn tabs(label: &str, tabs: impl IntoIterator<Item = (impl Render, Location, bool)>) -> Markup {
    html! {
        nav.tabs aria-label=(label) {
            @for (name, link, is_current) in tabs {
                a href=(link) aria-current=[is_current.then_some("page")] { (name) }
            }
        }
    }
}

/// `aside` is at the right of the title.
pub(crate) fn card(title: &str, aside: impl Render, content: Markup) -> Markup {
    html! { section.card { header { h2 { (title) } div.aside { (aside) } } (content) } }
}

pub(crate) fn notice(tone: Tone, title: &str, content: Markup) -> Markup {
    let shape = match tone {
        Tone::Good => "healthy",
        Tone::Busy => "progressing",
        Tone::Wait => "alert",
        Tone::Bad => "failing",
        Tone::Off => "pending",
    };
    html! {
        div class={ "notice " (tone.class()) } role=(if tone == Tone::Bad { "alert" } else { "status" }) {
            (icon(shape))
            div { strong { (title) } @if !content.0.is_empty() { p { (content) } } }
        }
    }
}

pub(crate) fn empty(title: &str, hint: &str) -> Markup {
    html! { div.empty { strong { (title) } @if !hint.is_empty() { p { (message(hint)) } } } }
}

/// On a phone, each row becomes a block, and a cell's `data-label` stands in for its column.
pub(crate) fn table(columns: &[&str], rows: Markup) -> Markup {
    html! { table { thead { tr { @for column in columns { th scope="col" { (column) } } } } tbody { (rows) } } }
}

/// Links to the first and the next page, if there are any. `next` is the next value of the parameter `page`.
pub(crate) fn pager(at: &Location, next: &str) -> Markup {
    let is_first = at.get("page").is_empty();
    html! {
        @if !is_first || !next.is_empty() {
            nav.pager aria-label="Pages" {
                @if !is_first { a.button href=(at.clone().with("page", "")) { "First page" } }
                @if !next.is_empty() { a.button href=(at.clone().with("page", next)) { "Next page" } }
            }
        }
    }
}

/// A stacked bar. It is decorative, so its numbers must be in the text nearby.
pub(crate) fn bar(total: u64, parts: &[(Tone, u64)]) -> Markup {
    // SVG attributes set the widths, because the content security policy forbids style attributes.
    let (mut start, mut shown) = (0, Vec::new());
    for (tone, amount) in parts.iter().filter(|(_, amount)| *amount > 0) {
        // One cluster in thousands stays visible.
        let width = (amount * 1_000 / total.max(1)).max(15);
        shown.push((tone.class(), start, width));
        start += width;
    }
    html! {
        svg.bar viewBox={ "0 0 " (start.max(1_000)) " 1" } preserveAspectRatio="none" aria-hidden="true" {
            @for (class, x, width) in shown { rect class=(class) x=(x) width=(width) height="1" {} }
        }
    }
}

/// A bar with the text "healthy / total".
pub(crate) fn progress(total: u32, healthy: u32, failed: u32) -> Markup {
    html! {
        span.progress {
            // A metric gate fails clusters that are healthy.
            (bar(total.into(), &[(Tone::Good, healthy.min(total.saturating_sub(failed)).into()), (Tone::Bad, failed.into())]))
            span { (number(healthy)) " / " (number(total)) @if failed > 0 { ", " (number(failed)) " failed" } }
        }
    }
}

/// After a rollback it counts the restored clusters, because none has the rollout's own release.
pub(crate) fn rollout_progress(rollout: &Rollout) -> Markup {
    match rollout.restored_clusters() {
        Some(restored) => html! { (progress(rollout.clusters, restored, 0)) " " span.muted { "restored" } },
        None => progress(rollout.clusters, rollout.healthy_clusters, rollout.failed_clusters),
    }
}

/// The deployments that are both Applied and Healthy, of one bundle.
pub(crate) fn bundle_progress(counts: &Counts) -> Markup {
    let failed = counts.health.unwrap_or_default().degraded.max(counts.sync.unwrap_or_default().failed);
    progress(counts.deployments, counts.deployments.saturating_sub(counts.unhealthy_clusters), failed)
}

pub(crate) fn hold(hold: &Hold) -> Markup {
    html! {
        p.hold {
            strong { (state::hold(hold.kind())) ": " } (message(&hold.message))
            @if hold.end_time.is_some() { " " span.muted { "(" (timestamp(hold.end_time.as_ref())) ")" } }
        }
    }
}

/// Each label links to the clusters that have it.
pub(crate) fn labels(labels: &BTreeMap<String, String>) -> Markup {
    html! {
        span.labels {
            @for (key, value) in labels {
                @let label = format!("{key}={value}");
                a.label href=(Location::of("clusters", "").with("selector", &label)) { (label) }
            }
        }
    }
}

/// A form that sets parameters of the current page. It keeps those named in `kept`.
pub(crate) fn filters(at: &Location, kept: &[&str], fields: Markup) -> Markup {
    html! {
        form.filters action=(at.without_query()) {
            (fields)
            @for name in kept.iter().filter(|name| !at.get(name).is_empty()) {
                input type="hidden" name=(name) value=(at.get(name));
            }
            button.apply { "Apply" }
        }
    }
}

pub(crate) fn text_field(at: &Location, name: &str, label: &str, example: &str) -> Markup {
    html! {
        label.field {
            span { (label) }
            input type="search" id={ "filter-" (name) } name=(name) value=(at.get(name)) placeholder=(example)
                autocomplete="off" autocapitalize="off" spellcheck="false";
        }
    }
}

/// Options are (value, text). A current value that is not among them is added, so that the form does not drop it.
pub(crate) fn select_field(name: &str, label: &str, current: &str, options: &[(&str, &str)]) -> Markup {
    let unlisted = options.iter().all(|(value, _)| *value != current).then_some((current, current));
    html! {
        div.field {
            label for={ "filter-" (name) } { (label) }
            select id={ "filter-" (name) } name=(name) {
                @for (value, text) in options.iter().copied().chain(unlisted) {
                    option value=(value) selected[value == current] { (text) }
                }
            }
        }
    }
}
