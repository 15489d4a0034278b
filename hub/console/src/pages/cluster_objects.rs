//! The tabs of the Cluster page that ask the spoke about one bundle: its objects and its live diff.

use maud::{Markup, html};
use proto_wire::status::{
    Backend, BundleDeployment, ChangeKind, GetClusterRequest, GetLiveDiffRequest, GetLiveDiffResponse,
    ListObjectTreeRequest, ListObjectTreeResponse, ListObjectsRequest, ObjectDiff,
};
use tonic::{Code, Status};

use super::logs;
use super::object_tree::{self, Tree};
use crate::client::{Client, ROWS, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::badge;
use crate::view::{self, Tone, changes, count};

/// Without the parameter `bundle`, it shows the worst deployment.
pub(super) async fn fill(page: &mut Page, client: &Client, at: &Location, all: &[BundleDeployment]) -> Result<()> {
    let Some(shown) = all.iter().find(|one| [&*one.bundle, ""].contains(&at.get("bundle"))) else {
        page.add(
            Slot::Main,
            "objects",
            view::card(
                "Objects",
                "",
                view::empty("No such bundle in this cluster", "A bundle's `targets` select clusters by their labels."),
            ),
        );
        return Ok(());
    };
    let (cluster, bundle) = (shown.cluster.clone(), shown.bundle.clone());
    let mut options: Vec<_> = all.iter().map(|one| (&*one.bundle, &*one.bundle)).collect();
    options.sort_unstable();
    let chooser = view::filters(at, &["tab"], view::select_field("bundle", "Bundle", &bundle, &options));
    let at = &at.clone().with("bundle", &bundle);
    let card = if at.get("tab") == "diff" {
        // A diff makes the spoke dry-run every object, so it is repeated only when the deployment changes.
        let load = async { Ok((live_diff(client, GetLiveDiffRequest { cluster, bundle }).await?, view::now_millis())) };
        let content = client.cached("diff", format!("{shown:?}"), load).await.map(|found| diff(&found.0, found.1, at));
        view::card("Live objects compared with the desired state", chooser, or_explanation(content)?)
    } else {
        let request = ListObjectsRequest { cluster, bundle, page_size: ROWS, page_token: at.get("page").into() };
        let listed = client.cached("objects", object_tree::cache_key(Some(shown)), list(client, request)).await;
        page.add(Slot::Top, "gaps", object_tree::gaps(listed.as_ref().map_or(&[][..], |listed| &listed.tree.gaps)));
        let content = listed.map(|listed| objects(&listed, shown, at));
        view::card("Objects", chooser, or_explanation(content)?)
    };
    page.add(Slot::Main, "objects", card);
    Ok(())
}

/// A pending diff is an error, so that it is not cached.
async fn live_diff(client: &Client, request: GetLiveDiffRequest) -> Result<GetLiveDiffResponse> {
    let found = Some(client.get_live_diff(request).await?).filter(|found| !found.pending);
    found.ok_or_else(|| {
        Status::failed_precondition("The playbook is still running in check mode. Reload for its result.")
    })
}

/// A spoke that does not answer is no reason to call the rest of the page stale.
fn or_explanation(content: Result<Markup>) -> Result<Markup> {
    content.or_else(|error: Status| match error.code() {
        Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument => Err(error),
        _ => Ok(view::empty("The spoke cannot answer", error.message())),
    })
}

struct Listed {
    tree: ListObjectTreeResponse,
    is_tree: bool,
    has_hosts: bool,
    unix_millis: u64,
}

/// A spoke that is too old for a tree, or whose API server is down, still lists the bundle's own objects.
async fn list(client: &Client, request: ListObjectsRequest) -> Result<Listed> {
    let ListObjectsRequest { cluster, bundle, page_size, page_token } = request.clone();
    let about = GetClusterRequest { cluster: cluster.clone(), bundle: bundle.clone(), ..<_>::default() };
    let has_hosts = client.get_cluster(about).await?.cluster.is_some_and(|found| found.backend() == Backend::Ansible);
    let (tree, is_tree) =
        match client.list_object_tree(ListObjectTreeRequest { cluster, bundle, page_size, page_token }).await {
            Err(error) if error.code() == Code::FailedPrecondition => {
                let flat = client.list_objects(request).await?.into();
                (ListObjectTreeResponse { gaps: vec![error.message().to_owned()], ..flat }, false)
            }
            tree => (tree?, true),
        };
    Ok(Listed { tree, is_tree, has_hosts, unix_millis: view::now_millis() })
}

fn objects(listed: &Listed, deployment: &BundleDeployment, at: &Location) -> Markup {
    let BundleDeployment { cluster, bundle, .. } = deployment;
    let tree = Tree { cluster, bundle, has_details: listed.is_tree && !listed.has_hosts };
    html! {
        @if listed.tree.nodes.is_empty() { (view::empty("No objects", "Objects appear once the spoke has applied the bundle's manifests.")) } @else { (tree.table(&listed.tree.nodes)) }
        p.more {
            (object_tree::read_time(listed.unix_millis, at))
            @if listed.has_hosts { " · " a href=(logs::link(cluster, bundle, "", "")) { "Playbook output" } }
        }
        (view::pager(at, &listed.tree.next_page_token))
    }
}

fn diff(found: &GetLiveDiffResponse, unix_millis: u64, at: &Location) -> Markup {
    html! {
        @if let Some(waiting) = &found.waiting {
            p.object { (badge(Tone::Wait, "alert", "Waiting")) " " (view::message(&waiting.message)) }
        }
        @if found.objects.is_empty() { (view::empty("No differences", "")) }
        @else { p.object.muted { "Lines with − are live, and lines with + are desired." } }
        @for object in &found.objects { (object_diff(object)) }
        p.more {
            "Matching: " (count(found.in_sync, "object")) ". "
            @if found.unchecked > 0 { "Not compared because of a limit: " (count(found.unchecked, "object")) ". " }
            "Compared " (view::time(unix_millis)) ". " a href=(at) { "Compare again" }
        }
    }
}

fn object_diff(object: &ObjectDiff) -> Markup {
    let kind = match object.kind() {
        ChangeKind::Added => badge(Tone::Good, "added", "Would be created"),
        ChangeKind::Removed => badge(Tone::Bad, "removed", "Would be deleted"),
        ChangeKind::Changed => badge(Tone::Busy, "changed", "Would be updated"),
        ChangeKind::Unspecified => badge(Tone::Off, "pending", "Not compared"),
    };
    html! {
        div.object {
            p { (kind) " " code.plain { (object.object) } }
            @if !object.message.is_empty() { p { (view::message(&object.message)) } }
            @for field in &object.fields {
                (changes::field(&field.pointer, field.live.as_deref(), field.desired.as_deref()))
            }
            @if object.fields_omitted > 0 { p.muted { (count(object.fields_omitted, "more field")) } }
        }
    }
}
