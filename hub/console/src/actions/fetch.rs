//! "Fetch now". It does only what the next poll would do, so it needs no confirmation.

use maud::{Markup, html};
use proto_wire::control::{RefreshOutcome, RefreshSourceRequest};
use proto_wire::status::SourceDetails;

use crate::CSRF_FIELD;
use crate::client::{Client, Commits, Result};
use crate::location::Location;
use crate::view::{self, Tone};

pub(crate) fn button(client: &Client, source: &str) -> Markup {
    html! {
        form method="post" action="/actions/fetch" {
            input type="hidden" name=(CSRF_FIELD) value=(client.session.csrf_token);
            input type="hidden" name="source" value=(source);
            button aria-label={ "Fetch now: " (source) } { "Fetch now" }
        }
    }
}

pub(super) async fn execute(client: &Client, form: &Location) -> Result<Location> {
    let source = form.get("source");
    let found = client.refresh_source(RefreshSourceRequest { source: source.into(), wait_secs: 0 }).await?;
    Ok(Location::of("sources", "").with("done", &format!("{}.{}.{source}", found.outcome, found.commit)))
}

/// The result in the parameter `done`. A link can set it, so it carries no free text.
pub(crate) fn result(at: &Location, sources: &[SourceDetails], commits: &Commits) -> Option<Markup> {
    let mut parts = at.get("done").splitn(3, '.');
    let (outcome, commit, name) = (parts.next()?.parse::<i32>().ok()?, parts.next()?, parts.next()?);
    let source = sources.iter().find(|source| source.name == name)?;
    let commit = commit.bytes().all(|digit| digit.is_ascii_hexdigit()).then(|| view::commit(commit, commits))?;
    let (tone, title, content) = match RefreshOutcome::try_from(outcome).ok()? {
        RefreshOutcome::Unchanged => (Tone::Good, "No new commit in", commit),
        RefreshOutcome::NewCommit => (Tone::Good, "Fetched a new commit of", commit),
        RefreshOutcome::AwaitingApproval => (Tone::Wait, "Fetched a commit that rewrites the history of", commit),
        RefreshOutcome::Failed => (Tone::Bad, "Could not fetch", view::message(&source.error)),
        RefreshOutcome::Pending | RefreshOutcome::Unspecified => {
            (Tone::Busy, "Started a fetch of", html! { "It is slow. This page updates when it ends." })
        }
    };
    Some(view::notice(tone, &format!("{title} {name}"), content))
}
