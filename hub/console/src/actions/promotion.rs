//! Promotes a commit to a later stage, or starts it there as a hotfix.

use maud::{Markup, html};
use proto_model::Digest;
use proto_wire::control::PromoteCommit;
use proto_wire::control::execute_request::Command;
use proto_wire::status::{Candidate, Eligibility, GetRolloutChangesRequest, ListStagesRequest, ResourceKind, Stage};
use tonic::Status;

use super::form;
use crate::client::{ALL, Client, Result, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, changes};

/// The question, its consequence and the button.
const PROMOTE: [&str; 3] = [
    "Promote this commit?",
    "It replaces the stage's current rollout. The first wave that requires approval is approved too.",
    "Promote",
];
const HOTFIX: [&str; 3] = [
    "Deploy this commit as a hotfix?",
    "It skips the earlier stages, with every commit before it, and replaces the current rollout. The stage's own waves, \
     approvals, windows and freezes apply.",
    "Start the hotfix",
];

fn is_hotfix(at: &Location) -> bool {
    at.segments().last() == Some(&"hotfix")
}

fn origin(at: &Location) -> Location {
    Location::of("stages", "").with("bundle", at.get("bundle"))
}

/// The message for a value of the parameter `done`.
pub(crate) fn result(done: &str) -> Option<&'static str> {
    match done {
        "promote" => Some("You promoted the commit"),
        "hotfix" => Some("You started the hotfix"),
        _ => None,
    }
}

pub(crate) async fn confirm(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let (bundle, [question, consequence, label]) = (at.get("bundle"), if is_hotfix(at) { HOTFIX } else { PROMOTE });
    (page.title, page.layout) = (format!("{label}: {bundle}"), "narrow");
    page.follow(of_bundle(bundle), &[ResourceKind::BundleDeployment, ResourceKind::Rollout]);
    let request = ListStagesRequest { bundles: vec![bundle.to_owned()], page_size: ALL, ..<_>::default() };
    let (found, may_operate) = tokio::try_join!(client.list_stages(request), client.may_operate(bundle))?;
    let header = html! {
        div.page-header { div { a.breadcrumb href=(origin(at)) { "Stages" } h1 { (question) } p.subtitle { (consequence) } } }
    };
    page.add(Slot::Top, "header", header);
    let stage = found.stages.iter().find(|stage| stage.bundle == bundle);
    let candidate =
        stage.and_then(|stage| stage.candidates.iter().find(|candidate| candidate.commit == at.get("commit")));
    let candidate = candidate.filter(|candidate| is_hotfix(at) || candidate.eligibility() == Eligibility::Eligible);
    let goal = match stage.zip(candidate) {
        Some((stage, candidate)) => Some(add_review(page, client, stage, candidate).await?),
        None => None,
    };
    if goal.is_none() {
        let next = html! { a href=(origin(at)) { "Review the stages" } "." };
        page.add(
            Slot::Top,
            "obstacle",
            view::notice(Tone::Wait, "The commit has started, or is no longer eligible", next),
        );
    } else if !may_operate {
        let cause = html! { "This action needs the operator role for every cluster of " (bundle) "." };
        page.add(Slot::Top, "obstacle", view::notice(Tone::Off, "You can only review it", cause));
    }
    page.add(Slot::Main, "form", reason_form(client, at, label, goal.filter(|_| may_operate).as_deref()));
    Ok(())
}

/// Returns the goal of the rollout that the candidate would replace; all zeros if there is none.
async fn add_review(page: &mut Page, client: &Client, stage: &Stage, candidate: &Candidate) -> Result<String> {
    let (bundle, candidate_commit) = (stage.bundle.clone(), candidate.commit.clone());
    let (found, commits) = tokio::try_join!(
        client.get_rollout_changes(GetRolloutChangesRequest { bundle, candidate_commit, ..<_>::default() }),
        client.commits(vec![(&stage.bundle, &stage.commit), (&stage.bundle, &candidate.commit)]),
    )?;
    let facts = html! {
        div.card { dl.properties {
            dt { "Stage" } dd { (stage.bundle) }
            dt { "Commit" } dd { (view::commit_in_full(&candidate.commit, &commits)) }
            dt { "Earlier stages" } dd { (view::message(&candidate.message)) }
            dt { "Replaces" } dd { (view::commit_in_full(&stage.commit, &commits)) }
        } }
    };
    page.add(Slot::Main, "facts", facts);
    page.add(Slot::Main, "details", html! { (changes::unreached(&found)) (changes::changes("What changes", &found)) });
    Ok(if found.goal.is_empty() { Digest::default().to_string() } else { view::hex(&found.goal) })
}

/// Without a goal, the form keeps what the user has typed but cannot be sent.
fn reason_form(client: &Client, at: &Location, label: &str, goal: Option<&str>) -> Markup {
    let fields = html! {
        @for name in ["bundle", "commit"] { input type="hidden" name=(name) value=(at.get(name)); }
        input type="hidden" name="goal" value=(goal.unwrap_or_default());
    };
    let class = if is_hotfix(at) { "danger" } else { "primary" };
    let button = html! { button class=(class) disabled[goal.is_none()] { (label) } };
    form::with_reason(client, at, fields, button, &origin(at))
}

pub(super) async fn execute(client: &Client, at: &Location) -> Result<Location> {
    let invalid = |_| Status::invalid_argument("The form has no valid goal; start again from the stages.");
    let goal = at.get("goal").parse::<Digest>().map_err(invalid)?.0.to_vec().into();
    let hotfix = is_hotfix(at);
    let request = PromoteCommit {
        bundle: at.get("bundle").into(),
        commit: at.get("commit").into(),
        hotfix,
        goal,
        ..<_>::default()
    };
    form::send(client, at, Command::PromoteCommit(request)).await?;
    Ok(origin(at).with("done", if hotfix { "hotfix" } else { "promote" }))
}
