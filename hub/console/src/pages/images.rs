//! The Images page: each image policy with the tags in Git and the newest one in its registry.

use std::cmp::Reverse;

use maud::{Markup, html};
use proto_wire::status::{ImagePolicy, ImagePolicyState as State, ListImagePoliciesRequest};

use crate::client::{ALL, Client, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::{Badge, badge};
use crate::view::{self, Tone};

/// Marked lines that a row lists.
const MARKERS_SHOWN: usize = 3;

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Images".into();
    page.add(Slot::Top, "header", view::header("Images", "The images that image policies keep up to date in Git", ""));
    let request = ListImagePoliciesRequest { page_size: ALL, page_token: at.get("page").into() };
    let mut found = client.list_image_policies(request).await?;
    found.image_policies.sort_by_key(|policy| Reverse(policy.state));
    let rows = html! { @for policy in &found.image_policies { (row(policy)) } };
    let content = html! {
        @if found.image_policies.is_empty() {
            (view::empty("No image policies", "Declare an `ImagePolicy` to commit new images from a registry."))
        } @else {
            (view::table(&["Policy", "State", "Current", "Newest", "Polled", "Details"], rows))
        }
        (view::pager(at, &found.next_page_token))
    };
    page.add(Slot::Main, "images", view::card(&view::count(found.total_size, "image"), "", content));
    Ok(())
}

fn row(policy: &ImagePolicy) -> Markup {
    let name = format!("{}/{}", policy.source, policy.name);
    // Whole minutes, so that each poll does not update the page.
    let polled = policy.poll_time.as_ref().map_or(0, proto_wire::unix_millis) / 60_000 * 60_000;
    let more = (policy.markers_total as usize).saturating_sub(MARKERS_SHOWN);
    // The address comes from the Git server.
    let is_link = ["https://", "http://"].iter().any(|scheme| policy.pull_request_url.starts_with(scheme));
    html! {
        tr data-key=(name) {
            th scope="row" { p { (name) } p { code.plain { (policy.repository) } } }
            td { (state(policy.state())) }
            td { @for tag in &policy.current_tags { p { code.plain { (tag) } } } }
            td { @if !policy.newest_tag.is_empty() { code.plain title=(policy.newest_digest) { (policy.newest_tag) } } }
            td data-precision="minute" { @if polled > 0 { (view::time(polled)) } }
            td.text {
                @if !policy.message.is_empty() { p { (view::message(&policy.message)) } }
                @if is_link { p { a href=(policy.pull_request_url) rel="noreferrer" { "View the pull request" } } }
                @for one in policy.markers.iter().take(MARKERS_SHOWN) { p { (view::file_and_line(&one.file, one.line)) } }
                @if more > 0 { p { (view::count(more, "more line")) } }
            }
        }
    }
}

fn state(state: State) -> Badge {
    match state {
        State::UpToDate => badge(Tone::Good, "healthy", "Up to date"),
        State::Pending => badge(Tone::Busy, "progressing", "Pending"),
        State::BranchPushed => badge(Tone::Wait, "waiting", "Branch pushed"),
        State::PullRequestOpen => badge(Tone::Wait, "waiting", "Pull request open"),
        State::Unused => badge(Tone::Off, "absent", "Unused"),
        State::Ahead => badge(Tone::Wait, "paused", "Ahead"),
        State::Declined => badge(Tone::Wait, "paused", "Declined"),
        State::Reverted => badge(Tone::Wait, "undo", "Reverted"),
        State::Unsigned => badge(Tone::Bad, "alert", "Unsigned"),
        State::Error => badge(Tone::Bad, "failing", "Error"),
        State::Unspecified => badge(Tone::Off, "absent", "Unknown"),
    }
}
