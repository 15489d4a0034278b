//! Formats numbers, times, commits, names and the hub's messages.

use std::time::{SystemTime, UNIX_EPOCH};

use maud::{Markup, html};
use proto_wire::status::{Attribution, Commit, Headline};
use proto_wire::{Timestamp, unix_millis};

use crate::client::Commits;
use crate::location::Location;

/// The digits of a commit id that the CLI shows.
const COMMIT_DIGITS: usize = 8;
/// A longer list is plain text that scrolls.
const CLUSTER_LINKS_MAX: usize = 20;

pub(crate) fn now_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}

/// With thousands separators.
pub(crate) fn number(value: impl TryInto<u64>) -> String {
    let mut text = value.try_into().unwrap_or(0).to_string();
    (1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
    text
}

/// Such as "1 cluster" or "1,200 clusters".
pub(crate) fn count(value: impl TryInto<u64>, noun: &str) -> String {
    let value: u64 = value.try_into().unwrap_or(0);
    format!("{} {noun}{}", number(value), if value == 1 { "" } else { "s" })
}

/// The script replaces the text with the time from now. 0 is unknown.
pub(crate) fn time(unix_millis: u64) -> Markup {
    let utc = proto_model::time::utc(unix_millis);
    html! { @if unix_millis > 0 { time datetime=(utc) { (utc) } } }
}

pub(crate) fn timestamp(value: Option<&Timestamp>) -> Markup {
    time(value.map_or(0, unix_millis))
}

/// A message of the hub, which puts commands between backticks.
pub(crate) fn message(text: &str) -> Markup {
    let is_balanced = text.matches('`').count().is_multiple_of(2);
    html! {
        @if is_balanced {
            @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } }
        } @else { (text) }
    }
}

/// A headline's cause and place.
pub(crate) fn cause(headline: &Headline) -> String {
    if headline.place.is_empty() { headline.cause.clone() } else { format!("{} ({})", headline.cause, headline.place) }
}

/// The cause, with the details below it.
pub(crate) fn headline(headline: Option<&Headline>) -> Markup {
    html! {
        @if let Some(headline) = headline {
            p { (message(&cause(headline))) }
            @if !headline.details.is_empty() { " " p.muted { (message(&headline.details)) } }
        }
    }
}

pub(crate) fn short(id: &str) -> &str {
    id.get(..COMMIT_DIGITS).unwrap_or(id)
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn commit_id(id: &str) -> Markup {
    html! { @if id.is_empty() { span.muted { "–" } } @else { code.commit title=(id) { (short(id)) } } }
}

/// `None` also if the id was looked up for several bundles that different commits describe.
fn description<'a>(id: &str, commits: &'a Commits) -> Option<&'a Commit> {
    let mut all = commits.get(id)?.values();
    let first = all.next()?;
    all.all(|other| other.id == first.id).then_some(first)
}

/// A commit's id and subject, on one line.
pub(crate) fn commit(id: &str, commits: &Commits) -> Markup {
    commit_line(id, description(id, commits))
}

/// Like [`commit`], on a page with several bundles.
pub(crate) fn commit_of(bundle: &str, id: &str, commits: &Commits) -> Markup {
    commit_line(id, commits.get(id).and_then(|by_name| by_name.get(bundle)))
}

/// The line below [`commit_of`] where that commit has failed.
pub(crate) fn author_of(bundle: &str, id: &str, commits: &Commits) -> Markup {
    let known = commits.get(id).and_then(|by_name| by_name.get(bundle));
    html! { @if let Some(known) = known { p.muted { "by " bdi { (known.author) } } } }
}

fn commit_line(id: &str, known: Option<&Commit>) -> Markup {
    html! {
        span.commit-line {
            (commit_id(id))
            @if let Some(known) = known {
                " " bdi.subject title={ (short(&known.id)) " " (known.subject) } { (known.subject) }
            }
        }
    }
}

/// A commit's id, subject, author and time.
pub(crate) fn commit_in_full(id: &str, commits: &Commits) -> Markup {
    titled_commit(id, description(id, commits))
}

/// `title` is the commit `id`, or an earlier one that describes it.
pub(crate) fn titled_commit(id: &str, title: Option<&Commit>) -> Markup {
    let Some(title) = title else { return commit_id(id) };
    html! {
        @if title.id != id { (commit_id(id)) span.muted { " includes " } }
        @if title.url.is_empty() { (commit_id(&title.id)) }
        @else { a href=(title.url) rel="noreferrer" { (commit_id(&title.id)) } }
        " " bdi.subject { (title.subject) } " "
        span.muted { "by " bdi { (title.author) } ", " (timestamp(title.time.as_ref())) }
    }
}

pub(crate) fn attribution(by: &Attribution) -> Markup {
    html! { "by " bdi { (by.actor) } @if !by.reason.is_empty() { ": " q { (by.reason) } } }
}

pub(crate) fn cluster_link(name: &str) -> Markup {
    html! { a.name href=(Location::of("clusters", name)) { (name) } }
}

/// Links to a bundle's page in a section, `bundles` or `rollouts`.
pub(crate) fn bundle_link(section: &str, name: &str) -> Markup {
    html! { a.name href=(Location::of(section, name)) { (name) } }
}

/// Such as "a, b and 12 more".
pub(crate) fn some_clusters(examples: &[String], total: impl TryInto<usize>) -> Markup {
    let more = total.try_into().unwrap_or(0).saturating_sub(examples.len());
    if examples.len() > CLUSTER_LINKS_MAX && more == 0 {
        return html! { span.names tabindex="0" { (examples.join(", ")) } };
    }
    html! {
        @for (at, name) in examples.iter().enumerate() { @if at > 0 { ", " } (cluster_link(name)) }
        @if more > 0 { " and " (number(more)) " more" }
    }
}

/// A place in a source. Line 0 is the whole file.
pub(crate) fn file_and_line(file: &str, line: u32) -> Markup {
    html! { @if !file.is_empty() { code.file { (file) @if line > 0 { ":" (line) } } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_separators() {
        assert_eq!([0, 999, 1_000, 200_000, 1_234_567].map(number), ["0", "999", "1,000", "200,000", "1,234,567"]);
    }

    #[test]
    fn each_bundle_has_its_own_title_with_a_link() {
        let title = |id: &str| Commit {
            id: id.into(),
            subject: format!("Update {id}"),
            url: format!("https://example.com/{id}"),
            ..Commit::default()
        };
        let by_name = ["db", "web"].map(|name| (name.to_owned(), title(name)));
        let commits = Commits::from([("head".to_owned(), by_name.into())]);
        assert!(commit_of("web", "head", &commits).0.contains(">Update web<"));
        assert!(!commit("head", &commits).0.contains("Update"));
        let full = titled_commit("head", Some(&title("web"))).0;
        assert!(full.contains(r#"includes </span><a href="https://example.com/web""#), "{full}");
    }

    #[test]
    fn messages_stay_text() {
        assert_eq!(message("<b> run `a <i>`").0, "&lt;b&gt; run <code>a &lt;i&gt;</code>");
        assert_eq!(message("one ` only").0, "one ` only");
    }
}
