//! Suspends or resumes the cluster in the parameter `cluster`, or else those that match `selector`.
//!
//! **Invariant:** a command with a selector names the digest of the clusters that the form listed.

use maud::{Markup, html};
use proto_model::{Digest, time};
use proto_wire::control::execute_request::Command;
use proto_wire::control::{
    PreviewSuspensionRequest, PreviewSuspensionResponse, Resume, ResumeClusters, Suspend, SuspendClusters,
    SuspensionTarget,
};
use proto_wire::status::{Filter, GetClusterRequest, ListBundlesRequest, ResourceKind};
use tonic::{Code, Status};

use super::form;
use crate::client::{ALL, Client, Result, names};
use crate::limits;
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Suspend,
    Resume,
}

impl Change {
    fn of(at: &Location) -> Self {
        if at.segments().last() == Some(&Self::Resume.name()) { Self::Resume } else { Self::Suspend }
    }

    /// In a URL, where `resume` is the action on a rollout.
    fn name(self) -> &'static str {
        if self == Self::Suspend { "suspend" } else { "unsuspend" }
    }

    pub(crate) fn label(self) -> &'static str {
        if self == Self::Suspend { "Suspend" } else { "Resume" }
    }

    pub(crate) fn link(self) -> Location {
        Location::of("actions", self.name())
    }
}

pub(crate) async fn confirm(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let (change, cluster) = (Change::of(at), at.get("cluster"));
    let subject = if cluster.is_empty() { "clusters" } else { cluster };
    (page.title, page.layout) = (format!("{} {subject}", change.label()), "narrow");
    let filter = Filter { clusters: names(cluster), ..Filter::default() };
    page.follow(filter.clone(), &[ResourceKind::Cluster]);
    let request = ListBundlesRequest { filter: Some(filter), page_size: ALL, ..<_>::default() };
    let bundles = client.list_bundles(request).await?.bundles;
    let mut options: Vec<(&str, &str)> = bundles.iter().map(|bundle| (&*bundle.name, &*bundle.name)).collect();
    options.sort_unstable();
    options.insert(0, ("", "Whole cluster"));
    let header = header(at, &page.title, &options);
    page.add(Slot::Top, "header", header);
    let found = match preview(client, at).await {
        Ok(found) => found,
        Err(error) => {
            let (tone, title) = match error.code() {
                Code::PermissionDenied => (Tone::Bad, "Not allowed"),
                Code::NotFound | Code::InvalidArgument | Code::FailedPrecondition => {
                    (Tone::Wait, "Nothing is selected")
                }
                _ => return Err(error),
            };
            page.add(Slot::Top, "obstacle", view::notice(tone, title, view::message(error.message())));
            PreviewSuspensionResponse::default()
        }
    };
    page.add(Slot::Main, "details", clusters(at, &found));
    let duration = Some(at.get("for")).filter(|text| !text.is_empty()).unwrap_or("2h");
    let fields = html! {
        @for name in ["cluster", "selector", "bundle"] { input type="hidden" name=(name) value=(at.get(name)); }
        input type="hidden" name="digest" value=(view::hex(&found.digest));
        @if change == Change::Suspend { (form::short_field("for", "Duration (30m, 2h, 7d)", duration)) }
    };
    let button = html! { button.primary disabled[found.clusters.is_empty()] { (change.label()) } };
    page.add(Slot::Main, "form", form::with_reason(client, at, fields, button, &origin(at)));
    Ok(())
}

fn header(at: &Location, title: &str, bundles: &[(&str, &str)]) -> Markup {
    let fields = html! {
        @if at.get("cluster").is_empty() { (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev")) }
        (view::select_field("bundle", "Bundle", at.get("bundle"), bundles))
    };
    let consequence = match Change::of(at) {
        Change::Suspend => "Until the suspension ends, no release or rollback is deployed and no drift is corrected.",
        Change::Resume => "Pending releases are deployed, and changes made by hand are overwritten.",
    };
    view::header(&format!("{title}?"), consequence, view::filters(at, &["cluster"], fields))
}

async fn preview(client: &Client, at: &Location) -> Result<PreviewSuspensionResponse> {
    if at.get("cluster").is_empty() {
        let request = PreviewSuspensionRequest { target: Some(target(at)), resume: Change::of(at) == Change::Resume };
        return client.preview_suspension(request).await;
    }
    if client.operator_grants().await?.is_empty() {
        return Err(Status::permission_denied("This action needs the operator role for the cluster."));
    }
    let request = GetClusterRequest { cluster: at.get("cluster").into(), ..<_>::default() };
    let cluster = client.get_cluster(request).await?.cluster.unwrap_or_default();
    let warnings = names(if cluster.connected { "" } else { "Takes effect only when the spoke connects" });
    Ok(PreviewSuspensionResponse { clusters: vec![cluster.name], warnings, ..<_>::default() })
}

fn clusters(at: &Location, found: &PreviewSuspensionResponse) -> Markup {
    let omitted = found.clusters.len().saturating_sub(limits::CONSOLE_SUSPENSION_NAMES_MAX);
    let content = html! {
        p.object.links {
            @for name in found.clusters.iter().take(limits::CONSOLE_SUSPENSION_NAMES_MAX) { (view::cluster_link(name)) " " }
        }
        @if omitted > 0 { p.more { "and " (count(omitted, "more cluster")) } }
    };
    let total = count(found.clusters.len(), "cluster");
    let title = if at.get("bundle").is_empty() { total } else { format!("{} in {total}", at.get("bundle")) };
    let warnings = html! { @for warning in &found.warnings { (view::message(warning)) ". " } };
    html! {
        @if !found.warnings.is_empty() { (view::notice(Tone::Wait, "Before you confirm", warnings)) }
        @if !found.clusters.is_empty() { (view::card(&title, at.get("selector"), content)) }
    }
}

fn target(at: &Location) -> SuspensionTarget {
    SuspensionTarget { selector: at.get("selector").into(), bundle: at.get("bundle").into() }
}

fn origin(at: &Location) -> Location {
    match at.get("cluster") {
        "" => Location::of("clusters", "").keeping(at, &["selector", "bundle"]),
        cluster => Location::of("clusters", cluster),
    }
}

pub(super) async fn execute(client: &Client, at: &Location) -> Result<Location> {
    form::send(client, at, command(at)?).await?;
    Ok(origin(at).with("done", Change::of(at).name()))
}

fn command(at: &Location) -> Result<Command> {
    let secs = || time::parse_duration(at.get("for")).map_err(Status::invalid_argument);
    let (cluster, bundle) = (at.get("cluster").to_owned(), at.get("bundle").to_owned());
    if !cluster.is_empty() {
        return Ok(match Change::of(at) {
            Change::Suspend => Command::Suspend(Suspend { cluster, bundle, span_secs: secs()? }),
            Change::Resume => Command::Resume(Resume { cluster, bundle }),
        });
    }
    let shown = at.get("digest").parse::<Digest>();
    let shown = shown.map_err(|_| Status::invalid_argument("The form listed no clusters; review them first."))?;
    let (target, digest) = (Some(target(at)), shown.0.to_vec().into());
    Ok(match Change::of(at) {
        Change::Suspend => Command::SuspendClusters(SuspendClusters { target, span_secs: secs()?, digest }),
        Change::Resume => Command::ResumeClusters(ResumeClusters { target, digest }),
    })
}

/// The result in the parameter `done`, if there is one.
pub(crate) fn result(at: &Location) -> Markup {
    let results = [(Change::Suspend, "You started the suspension"), (Change::Resume, "You ended the suspension")];
    let found = results.into_iter().find(|(change, _)| change.name() == at.get("done"));
    html! { @if let Some((_, title)) = found { (view::notice(Tone::Good, title, html! {})) } }
}
