//! The table of objects with their descendants, which the Objects tab and the Object page share.

use maud::{Markup, html};
use proto_wire::status::{BundleDeployment, Health, Object, ObjectName, ObjectNode, PodDetails};

use super::logs;
use crate::limits;
use crate::location::Location;
use crate::view::{self, Tone, count, state};

/// A bundle in a cluster.
#[derive(Clone, Copy)]
pub(super) struct Tree<'a> {
    pub(super) cluster: &'a str,
    pub(super) bundle: &'a str,
    /// False for hosts, and for a spoke that can only list objects.
    pub(super) has_details: bool,
}

/// Each read costs the cluster some lists, so a live page repeats it only after a change or an interval.
pub(super) fn cache_key(deployment: Option<&BundleDeployment>) -> String {
    format!("{deployment:?} {}", view::now_millis() / (limits::CONSOLE_TREE_SECS * 1000))
}

pub(super) fn gaps(gaps: &[String]) -> Markup {
    let causes = html! { @for gap in gaps { span.gap { (view::message(gap)) } } };
    html! { @if !gaps.is_empty() { (view::notice(Tone::Wait, "Not everything can be shown", causes)) } }
}

pub(super) fn read_time(unix_millis: u64, at: &Location) -> Markup {
    html! { "Read from the cluster " (view::time(unix_millis.min(view::now_millis()))) ". " a href=(at) { "Read again" } }
}

/// Such as "1/2 ready".
fn readiness(pod: &PodDetails) -> String {
    let lasting = || pod.containers.iter().filter(|container| !container.init);
    match pod.phase.as_str() {
        "Running" => format!("{}/{} ready", lasting().filter(|container| container.ready).count(), lasting().count()),
        phase => phase.to_owned(),
    }
}

impl Tree<'_> {
    pub(super) fn object_link(self, object: &ObjectName) -> Location {
        let page = Location::of("clusters", &format!("{}/object", self.cluster)).with("bundle", self.bundle);
        let page = page.with("group", &object.group).with("kind", &object.kind);
        page.with("namespace", &object.namespace).with("name", &object.name)
    }

    /// Without a container, the log page picks the worst.
    pub(super) fn log_link(self, pod: &Object, container: &str) -> Location {
        logs::link(self.cluster, self.bundle, &format!("{}/{}", pod.namespace, pod.name), container)
    }

    pub(super) fn table(self, nodes: &[ObjectNode]) -> Markup {
        let top = nodes.first().map_or(0, |node| node.depth);
        let rows = html! { @for index in 0..nodes.len() { (self.row(&nodes[index..], top)) } };
        view::table(&["Name", "Health", "Kind", "Namespace", "Details"], rows)
    }

    /// The row of the first node.
    fn row(self, nodes: &[ObjectNode], top: u32) -> Markup {
        let Some(node @ ObjectNode { object: Some(object), .. }) = nodes.first() else { return html! {} };
        let Object { group, kind, namespace, name, .. } = object.clone();
        let (link, depth) =
            (self.object_link(&ObjectName { group, kind, namespace, name }), node.depth.saturating_sub(top));
        let is_failing = depth == 0 && object.health() != Health::Healthy;
        let pod = worst_pod(nodes).filter(|_| is_failing || node.pod.is_some());
        html! {
            tr.descendant[depth > 0] {
                th scope="row" {
                    div.branch {
                        @for _ in 0..depth { span.indent {} }
                        @if self.has_details { a.name href=(link) { (object.name) } } @else { span.name { (object.name) } }
                    }
                }
                td { (state::health(object.health())) }
                td { (object.kind) @if !object.group.is_empty() { span.muted { "." (object.group) } } }
                td data-label="Namespace" { @if depth == 0 { (object.namespace) } }
                td.text {
                    @if !object.message.is_empty() { p { (view::message(&object.message)) } }
                    @if let Some(pod) = pod {
                        p.links {
                            a href=(self.log_link(pod, "")) aria-label={ "Log of " (pod.name) } { "Log" }
                            (pod_facts(node))
                        }
                    }
                    @if node.children_omitted > 0 { p.muted { (view::number(node.children_omitted)) " more not listed" } }
                }
            }
        }
    }
}

/// The first node if it is a Pod, or else the worst Pod among its descendants.
pub(super) fn worst_pod(nodes: &[ObjectNode]) -> Option<&Object> {
    let (first, rest) = nodes.split_first()?;
    let mut branch = [first].into_iter().chain(rest.iter().take_while(|node| node.depth > first.depth));
    branch.find(|node| node.pod.is_some())?.object.as_ref()
}

/// One `span` for each fact.
pub(super) fn pod_facts(node: &ObjectNode) -> Markup {
    let Some(pod) = &node.pod else { return html! {} };
    html! {
        span.muted { (readiness(pod)) }
        span.muted { (count(pod.restarts, "restart")) }
        @if !pod.node.is_empty() { span.muted { "Node " (pod.node) } }
        span.muted { "Created " (view::timestamp(node.create_time.as_ref())) }
    }
}
