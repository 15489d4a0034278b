//! The Object page: one live object with its containers, descendants, warning events and masked manifest.

use maud::{Markup, html};
use proto_wire::status::{
    ContainerDetails, Filter, GetObjectRequest, GetObjectResponse, Health, ListBundleDeploymentsRequest, Object,
    ObjectName, ObjectNode, ResourceKind,
};
use tonic::{Code, Status};

use super::object_tree::{self, Tree};
use crate::client::{Client, Result, names};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count, state};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location, cluster: &str) -> Result<()> {
    let [group, kind, namespace, name] = ["group", "kind", "namespace", "name"].map(|name| at.get(name).to_owned());
    let tree = Tree { cluster, bundle: at.get("bundle"), has_details: true };
    let filter = Filter { clusters: names(cluster), bundles: names(tree.bundle), ..Filter::default() };
    page.follow(filter.clone(), &[ResourceKind::BundleDeployment]);
    let request = ListBundleDeploymentsRequest { filter: Some(filter), ..<_>::default() };
    let deployments = client.list_bundle_deployments(request).await?.deployments;
    page.title = format!("{kind} {name} in {cluster}");
    let object = Some(ObjectName { group, kind, namespace, name });
    let request = GetObjectRequest { cluster: cluster.into(), bundle: tree.bundle.into(), object };
    let load = async { Ok((client.get_object(request).await, view::now_millis())) };
    match &*client.cached("object", object_tree::cache_key(deployments.first()), load).await? {
        (Ok(found), read_at) => add_object(page, tree, found, object_tree::read_time(*read_at, at)),
        (Err(error), _) => add_absence(page, tree, at.get("name"), error)?,
    }
    Ok(())
}

fn objects_link(tree: Tree<'_>) -> Location {
    Location::of("clusters", tree.cluster).with("tab", "objects").with("bundle", tree.bundle)
}

fn place(tree: Tree<'_>) -> Markup {
    html! { span { a href=(objects_link(tree)) { (tree.bundle) } " in " (view::cluster_link(tree.cluster)) } }
}

fn add_absence(page: &mut Page, tree: Tree<'_>, name: &str, error: &Status) -> Result<()> {
    let title = match error.code() {
        Code::Unauthenticated | Code::PermissionDenied | Code::InvalidArgument => return Err(error.clone()),
        Code::NotFound => {
            page.status = http::StatusCode::NOT_FOUND;
            "The object is not there"
        }
        _ => "The spoke cannot answer",
    };
    page.add(Slot::Top, "header", view::item_header("Clusters", name, "", place(tree), html! {}));
    let others = html! { a href=(objects_link(tree)) { "See the current objects" } };
    page.add(Slot::Main, "absence", view::card("Object", others, view::empty(title, error.message())));
    Ok(())
}

fn add_object(page: &mut Page, tree: Tree<'_>, found: &GetObjectResponse, read_time: Markup) {
    let Some((node @ ObjectNode { object: Some(object), .. }, descendants)) = found.nodes.split_first() else { return };
    let details = html! {
        span { (object.kind) @if !object.namespace.is_empty() { " in namespace " (object.namespace) } }
        (place(tree))
        @for owner in &found.owners { span { (owner.kind) " " a href=(tree.object_link(owner)) { (owner.name) } } }
        (object_tree::pod_facts(node))
    };
    let controls = html! {
        div.actions {
            @if let Some(pod) = object_tree::worst_pod(&found.nodes) { a.button href=(tree.log_link(pod, "")) { "Log" } }
            p.muted { (read_time) }
        }
    };
    let header = view::item_header("Clusters", &object.name, state::health(object.health()), details, controls);
    page.add(Slot::Top, "header", header);
    if !object.message.is_empty() {
        let tone = if object.health() == Health::Degraded { Tone::Bad } else { Tone::Busy };
        page.add(Slot::Top, "cause", view::notice(tone, "Status", view::message(&object.message)));
    }
    page.add(Slot::Top, "gaps", object_tree::gaps(&found.gaps));
    let omitted = html! { @if node.children_omitted > 0 { (view::number(node.children_omitted)) " more not listed" } };
    if let Some(pod) = &node.pod {
        page.add(
            Slot::Main,
            "containers",
            view::card("Containers", &omitted, containers(tree, object, &pod.containers)),
        );
    }
    if !descendants.is_empty() {
        page.add(Slot::Main, "children", view::card("Children", &omitted, tree.table(descendants)));
    }
    if let Some(manifest) = yaml(&found.manifest) {
        page.add(Slot::Main, "events", view::card("Warning events", "", warnings(tree, found)));
        let content = html! { pre.manifest tabindex="0" role="group" aria-label="Manifest" { (manifest) } };
        page.add(Slot::Main, "manifest", view::card("Live manifest", "Possible secrets are shown as ***", content));
    }
}

fn yaml(json: &str) -> Option<String> {
    serde_saphyr::to_string(&serde_json::from_str::<serde_json::Value>(json).ok()?).ok()
}

fn containers(tree: Tree<'_>, pod: &Object, containers: &[ContainerDetails]) -> Markup {
    let rows = html! {
        @for container in containers {
            tr {
                th scope="row" { span.name { (container.name) } @if container.init { " " span.pill { "init" } } }
                td { (container.state) @if container.state == "Running" && !container.ready { ", not ready" } }
                td data-label="Restarts" { (container.restarts) }
                td data-label="Last exit" { (container.last_exit) }
                td.text { code.plain { (container.image) } }
                td { a href=(tree.log_link(pod, &container.name)) aria-label={ "Log of " (container.name) } { "Log" } }
            }
        }
    };
    view::table(&["Name", "State", "Restarts", "Last exit", "Image", "Inspect"], rows)
}

fn warnings(tree: Tree<'_>, found: &GetObjectResponse) -> Markup {
    if found.warnings.is_empty() {
        let text = if found.gaps.is_empty() {
            "None. Kubernetes usually keeps events for an hour."
        } else {
            "None in what could be read."
        };
        return html! { p.object.muted { (text) } };
    }
    let rows = html! {
        @for warning in &found.warnings {
            tr {
                th scope="row" { span.name { (warning.reason) } }
                td.nowrap {
                    (view::timestamp(warning.last_time.as_ref()))
                    @if warning.count > 1 { span.muted { ", " (count(warning.count, "time")) } }
                }
                td.text {
                    p { (warning.message) }
                    @if let Some(object) = warning.object.as_ref().filter(|_| found.nodes.len() > 1) {
                        p.muted { (object.kind) " " a href=(tree.object_link(object)) { (object.name) } }
                    }
                }
            }
        }
    };
    view::table(&["Reason", "Last seen", "Message"], rows)
}
