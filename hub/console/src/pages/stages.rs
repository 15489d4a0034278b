//! The Stages page: the stages of each pipeline side by side, with the commits that wait for them.
//!
//! It has no watch and is polled, because a new candidate need not change a rollout or a deployment.

use std::collections::BTreeSet;

use maud::{Markup, html};
use proto_wire::status::{
    Bundle, Candidate, Eligibility, Filter, ListBundlesRequest, ListStagesRequest, ListVersionsRequest, RolloutState,
    Stage, VersionCell,
};
use proto_wire::version_text::ImageNames;

use crate::actions::promotion;
use crate::client::{Client, Commits, ROWS, Result, names};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::{self, Badge, badge};
use crate::view::{self, Tone};

/// The Versions page has the rest.
const IMAGES_SHOWN: usize = 6;

struct Stages {
    commits: Commits,
    bundles: Vec<Bundle>,
    versions: Vec<VersionCell>,
    /// The bundles that the user may act on.
    operable: BTreeSet<String>,
}

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Stages".into();
    let filters = view::filters(at, &[], view::text_field(at, "bundle", "Bundle", "main/web-prod"));
    let subtitle = "The commit of each stage, and the commits that wait for it";
    page.add(Slot::Top, "header", view::header("Stages", subtitle, filters));
    if let Some(result) = promotion::result(at.get("done")) {
        page.add(Slot::Top, "done", view::notice(Tone::Good, result, html! {}));
    }
    let request =
        ListStagesRequest { bundles: names(at.get("bundle")), page_size: ROWS, page_token: at.get("page").into() };
    let found = client.list_stages(request).await?;
    let mut ids = Vec::new();
    for stage in &found.stages {
        ids.push((&*stage.bundle, &*stage.commit));
        ids.extend(stage.candidates.iter().map(|candidate| (&*stage.bundle, &*candidate.commit)));
    }
    let shown: Vec<String> = found.stages.iter().map(|stage| stage.bundle.clone()).collect();
    let filter = Some(Filter { bundles: shown.clone(), ..Filter::default() });
    let (commits, operable) = tokio::try_join!(client.commits(ids), client.operable(shown))?;
    let mut stages = Stages { commits, operable, bundles: Vec::new(), versions: Vec::new() };
    // No names would select every bundle.
    if !found.stages.is_empty() {
        let request = ListBundlesRequest { filter: filter.clone(), page_size: ROWS, ..<_>::default() };
        stages.bundles = client.list_bundles(request).await?.bundles;
        stages.versions =
            client.list_versions(ListVersionsRequest { filter, page_size: ROWS, ..<_>::default() }).await?.cells;
    }
    let hint = "Add `promotedFrom` to a Bundle, and it deploys only the commits that another bundle has proven.";
    let content = html! {
        div.promotions {
            @for pipeline in found.stages.chunk_by(|one, other| one.pipeline == other.pipeline) { (stages.pipeline(pipeline)) }
            @if found.stages.is_empty() { div.card { (view::empty("No stages", hint)) } }
            (view::pager(at, &found.next_page_token))
        }
    };
    page.add(Slot::Main, "stages", content);
    Ok(())
}

impl Stages {
    /// Stages at the same depth share a column.
    fn pipeline(&self, stages: &[Stage]) -> Markup {
        let content = html! {
            ol.pipeline {
                @for column in stages.chunk_by(|one, other| one.depth == other.depth) {
                    li.stage { @for stage in column { (self.stage(stage)) } }
                }
            }
        };
        let title = format!("Starting at {}", stages.first().map_or("", |stage| &stage.pipeline));
        view::card(&title, "", content)
    }

    fn stage(&self, stage: &Stage) -> Markup {
        let rollout = stage.rollout.as_ref().filter(|_| !stage.commit.is_empty());
        html! {
            div.environment data-key=(stage.bundle) {
                div.spread {
                    h3 { (view::bundle_link("rollouts", &stage.bundle)) }
                    @if let Some(rollout) = rollout { (state::current_rollout(rollout.state(), rollout.failing.as_ref())) }
                }
                p.muted { @if stage.promoted_from.is_empty() { "Follows Git" } @else { "From " (stage.promoted_from) } }
                @if let Some(rollout) = rollout {
                    div.spread {
                        (view::commit_of(&stage.bundle, &stage.commit, &self.commits))
                        @if stage.proven { (badge(Tone::Good, "healthy", "Proven")) }
                    }
                    (self.running(stage))
                    (view::rollout_progress(rollout))
                    @if let Some(by) = &stage.hotfix { p { strong { "Hotfix " } (view::attribution(by)) } }
                    @if rollout.state() == RolloutState::AwaitingApproval {
                        p { a.button.primary href=(Location::of("rollouts", &stage.bundle)) { "Review the rollout" } }
                    } @else if rollout.state() != RolloutState::Succeeded { (view::headline(rollout.headline())) }
                } @else { p { "No release yet" } }
                @if !stage.candidates.is_empty() {
                    ul.candidates aria-label={ "Candidates of " (stage.bundle) } {
                        @for candidate in &stage.candidates { (self.candidate(stage, candidate)) }
                    }
                }
            }
        }
    }

    /// The images that a stage's clusters have applied, their health, and the age of its release.
    fn running(&self, stage: &Stage) -> Markup {
        let versions = self.versions.iter().filter(|cell| cell.bundle == stage.bundle).flat_map(|cell| &cell.versions);
        let images: BTreeSet<&String> = versions.flat_map(|version| &version.images).collect();
        let names = ImageNames::of(&self.versions);
        let bundle = self.bundles.iter().find(|bundle| bundle.name == stage.bundle);
        let start = stage.rollout.as_ref().and_then(|rollout| rollout.start_time.as_ref());
        html! {
            span.labels.images {
                @for image in images.iter().take(IMAGES_SHOWN) { span.label title=(image) { (names.short(image)) } }
                @if images.len() > IMAGES_SHOWN {
                    a href=(Location::of("versions", "").with("bundle", &stage.bundle)) { "All images" }
                }
            }
            div.spread.running {
                span.muted { @if start.is_some() { "Started " (view::timestamp(start)) } }
                @if let Some(bundle) = bundle { (state::health(bundle.assessed_health())) }
            }
        }
    }

    fn candidate(&self, stage: &Stage, candidate: &Candidate) -> Markup {
        let is_eligible = candidate.eligibility() == Eligibility::Eligible;
        let label = match (self.operable.contains(&stage.bundle), is_eligible) {
            (false, _) => "Changes",
            (true, true) => "Promote",
            (true, false) => "Hotfix",
        };
        let link = Location::of("actions", if is_eligible { "promote" } else { "hotfix" });
        html! {
            li data-key=(candidate.commit) {
                (view::commit_of(&stage.bundle, &candidate.commit, &self.commits))
                div.spread {
                    @if candidate.commit == stage.next_commit { (badge(Tone::Good, "healthy", "Next")) }
                    @else { (eligibility(candidate.eligibility())) }
                    a.button href=(link.with("bundle", &stage.bundle).with("commit", &candidate.commit)) {
                        (label) span.visually-hidden { " " (view::short(&candidate.commit)) " in " (stage.bundle) }
                    }
                }
                p.muted {
                    (view::message(&candidate.message))
                    @if let Some(clusters) = candidate.changed_clusters { " · changes " (view::count(clusters, "cluster")) }
                }
            }
        }
    }
}

fn eligibility(eligibility: Eligibility) -> Badge {
    match eligibility {
        Eligibility::Eligible => badge(Tone::Good, "healthy", "Eligible"),
        Eligibility::Waiting | Eligibility::Unspecified => badge(Tone::Off, "clock", "Waiting"),
        Eligibility::Failed => badge(Tone::Bad, "failing", "Failed"),
        Eligibility::RolledBack => badge(Tone::Bad, "undo", "Rolled back"),
        Eligibility::Skipped => badge(Tone::Off, "absent", "Skipped"),
    }
}
