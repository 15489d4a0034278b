//! The shared parts of the Bundle and Rollout pages: the bundle's rollout, the header and the tabs.

use maud::{Markup, html};
use proto_wire::status::{Counts, ErrorCount, GetSummaryRequest, HoldKind, ResourceKind, RolloutDetails, RolloutPhase};

use super::live_fields;
use crate::actions::Action;
use crate::client::{Client, Commits, Result, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, state};

pub(super) struct Overview {
    pub(super) rollout: RolloutDetails,
    pub(super) counts: Counts,
    pub(super) errors: Vec<ErrorCount>,
    pub(super) commits: Commits,
    pub(super) may_operate: bool,
}

impl Overview {
    /// Loads the bundle and adds the top of the page.
    pub(super) async fn start(page: &mut Page, client: &Client, at: &Location, bundle: &str) -> Result<Self> {
        page.title = bundle.into();
        page.follow(of_bundle(bundle), &[ResourceKind::BundleDeployment, ResourceKind::Rollout]);
        // First, because its error suggests similar names.
        let summary =
            client.get_summary(GetSummaryRequest { filter: Some(of_bundle(bundle)), ..<_>::default() }).await?;
        let (rollout, may_operate) = tokio::try_join!(client.rollout(bundle), client.may_operate(bundle))?;
        let counts = summary.total.unwrap_or_default();
        let ids = rollout.history.iter().map(|past| &past.commit).chain(counts.commits.iter().map(|one| &one.commit));
        let commits = client
            .commits(
                ids.chain([&rollout.commit])
                    .map(String::as_str)
                    .chain([rollout.change_commit(), rollout.failed_commit()])
                    .map(|id| (bundle, id))
                    .collect(),
            )
            .await?;
        let overview = Self { rollout, counts, errors: summary.errors, commits, may_operate };
        page.add(Slot::Top, "header", overview.header(at));
        // An approval says nothing about the next commit's rollout.
        let is_current =
            |action: &Action| *action != Action::Approve || at.get("goal") == view::hex(&overview.rollout.goal);
        if let Some(action) = Action::named(at.get("done")).filter(is_current) {
            page.add(Slot::Top, "done", view::notice(Tone::Good, action.result(), html! {}));
        }
        Ok(overview)
    }

    pub(super) fn held_by(&self, kind: HoldKind) -> u32 {
        self.counts.holds.iter().find(|hold| hold.kind() == kind).map_or(0, |hold| hold.deployments)
    }

    /// Leads to the action's confirmation page.
    pub(super) fn button(&self, action: Action, label: &str, link: &Location) -> Markup {
        let is_safest =
            self.rollout.phase() == RolloutPhase::Failed && Action::offered(&self.rollout).first() == Some(&action);
        let is_primary = is_safest || matches!(action, Action::Approve | Action::ApproveDeletions);
        html! {
            @if self.may_operate { a.button.primary[is_primary] href=(link) { (label) } }
            @else { button disabled aria-describedby="read-only" { (label) } }
        }
    }

    fn header(&self, at: &Location) -> Markup {
        let Self { rollout, commits, .. } = self;
        let is_rollout = at.segments().first() == Some(&"rollouts");
        let details = html! {
            span {
                @if rollout.is_rollback { "Rollback to " }
                @else if rollout.restored_clusters().is_some() { "Withdrawn: " }
                (view::commit_in_full(rollout.change_commit(), commits))
            }
        };
        let controls = html! {
            div.actions {
                @for action in Action::offered(rollout) {
                    (self.button(action, action.label(), &action.link(rollout)))
                }
                @if !self.may_operate { p #read-only .muted { "Actions need the operator role for this bundle." } }
            }
        };
        let is_fields = !is_rollout && at.get("tab") == live_fields::TAB;
        let link = |section| Location::of(section, &rollout.bundle);
        let tabs = [
            ("Rollout", link("rollouts"), is_rollout),
            ("Clusters and history", link("bundles"), !is_rollout && !is_fields),
            ("Live fields", link("bundles").with("tab", live_fields::TAB), is_fields),
        ];
        let section = if is_rollout { "Rollouts" } else { "Bundles" };
        html! {
            (view::item_header(section, &rollout.bundle, state::current_rollout(rollout.state(), rollout.failing.as_ref()), details, controls))
            (view::tabs("Bundle", tabs))
        }
    }
}
