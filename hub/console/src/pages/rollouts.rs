//! The list of rollouts, worst first.

use maud::html;
use proto_wire::status::{ListRolloutsRequest, ResourceKind, RolloutState};

use super::filter;
use crate::client::{Client, ROWS, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, state};

/// Each state with its value in a URL.
const STATES: [(RolloutState, &str); 10] = [
    (RolloutState::Failed, "failed"),
    (RolloutState::RollingBack, "rolling-back"),
    (RolloutState::RolledBack, "rolled-back"),
    (RolloutState::Aborted, "aborted"),
    (RolloutState::Blocked, "blocked"),
    (RolloutState::Paused, "paused"),
    (RolloutState::AwaitingApproval, "awaiting-approval"),
    (RolloutState::Incomplete, "incomplete"),
    (RolloutState::Running, "running"),
    (RolloutState::Succeeded, "succeeded"),
];

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Rollouts".into();
    page.follow(filter(at), &[ResourceKind::Rollout]);
    let options = STATES.iter().map(|(state, value)| (*value, state::rollout(*state).name));
    let options: Vec<_> = [("", "Any state")].into_iter().chain(options).collect();
    let fields = html! {
        (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"))
        (view::select_field("state", "State", at.get("state"), &options))
    };
    let subtitle = "The current rollout of each bundle, worst first";
    page.add(Slot::Top, "header", view::header("Rollouts", subtitle, view::filters(at, &[], fields)));
    let states = STATES.iter().filter(|(_, value)| *value == at.get("state")).map(|(state, _)| i32::from(*state));
    let request = ListRolloutsRequest {
        selector: at.get("selector").into(),
        states: states.collect(),
        page_size: ROWS,
        page_token: at.get("page").into(),
        ..<_>::default()
    };
    let found = client.list_rollouts(request).await?;
    page.has_countdown = found.rollouts.iter().any(|rollout| rollout.failing.is_some());
    let commits =
        client.commits(found.rollouts.iter().map(|one| (&*one.bundle, one.change_commit())).collect()).await?;
    let rows = html! {
        @for one in &found.rollouts {
            tr data-key=(one.bundle) {
                th scope="row" { (view::bundle_link("rollouts", &one.bundle)) }
                td { (state::current_rollout(one.state(), one.failing.as_ref())) }
                td { (view::rollout_progress(one)) }
                td {
                    (view::commit_of(&one.bundle, one.change_commit(), &commits))
                    @if one.failed_commit() == one.change_commit() { (view::author_of(&one.bundle, one.change_commit(), &commits)) }
                    p.muted { (view::timestamp(one.start_time.as_ref())) }
                }
                td.text { (view::headline(one.headline())) }
            }
        }
    };
    let content = html! {
        @if !found.rollouts.is_empty() {
            (view::table(&["Bundle", "State", "Updated clusters", "Commit", "Details"], rows))
        }
        @else if at.parameters().next().is_some() {
            (view::empty("No rollout matches", "Change or clear the filters."))
        }
        @else { (view::empty("No rollouts yet", "A rollout starts when a commit adds or changes a bundle.")) }
        (view::pager(at, &found.next_page_token))
    };
    page.add(Slot::Main, "rollouts", view::card(&view::count(found.total_size, "rollout"), "", content));
    page.add(Slot::Top, "result", crate::actions::freeze::result(at));
    page.add(Slot::Top, "frozen", super::freezes::notices(client).await?);
    page.add(Slot::Main, "freezes", super::freezes::card(client, at).await?);
    Ok(())
}
