//! The documents and tables of `drover get objects`.

use proto_model::{GroupKind, Health};
use proto_wire::status as wire;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;

use super::table::{Cell, DisplayOptions, Table, Tone};
use super::{non_empty, non_zero, push_line, time};

/// Output of `drover get objects CLUSTER`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ClusterObjects {
    /// The cluster's bundles, worst first.
    pub bundles: Vec<Objects>,
}

/// Output of `drover get objects CLUSTER BUNDLE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Objects {
    /// Cluster name.
    pub cluster: String,
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Number of objects in the bundle, including those that --unhealthy omits.
    pub total: u32,
    /// Objects, worst first.
    pub objects: Vec<Object>,
    /// What is missing and why, such as a refused read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<String>,
}

/// Output of `drover get objects CLUSTER BUNDLE KIND/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LiveObject {
    /// The object with its descendants.
    pub object: Object,
    /// Its owners as KIND/NAME, from the bundle's own object down.
    pub owners: Vec<String>,
    /// Warning events of the object and its descendants, newest first.
    pub warnings: Vec<Warning>,
    /// The live manifest with secrets masked; null if it could not be read.
    pub manifest: Json,
    /// What is missing and why, such as a refused read.
    pub gaps: Vec<String>,
}

/// A Kubernetes object and its health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Object {
    /// API group; null for the core group.
    pub group: Option<String>,
    /// Kind.
    pub kind: String,
    /// Namespace; null if the object is cluster-scoped.
    pub namespace: Option<String>,
    /// Name.
    pub name: String,
    /// One of: Degraded, Progressing, Unknown, Healthy.
    pub health: String,
    /// Why the object is not applied or not healthy, or has drifted; otherwise null.
    pub message: Option<String>,
    /// In a tree: when a workload or a descendant was created, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
    /// In a tree: the details of a Pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<Pod>,
    /// In a tree: its children, worst first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<Object>,
    /// In a tree: the number of children or containers that were left out at a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted: Option<u32>,
}

/// Where a Pod runs, and its containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Pod {
    /// Its phase, or Terminating.
    pub phase: String,
    /// Node name; null until it is scheduled.
    pub node: Option<String>,
    /// Restarts of all its containers.
    pub restarts: u32,
    /// Containers, worst first.
    pub containers: Vec<Container>,
}

/// One container of a Pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Container {
    /// Name.
    pub name: String,
    /// Image.
    pub image: String,
    /// Whether it is an init container other than a sidecar.
    pub init: bool,
    /// Whether it is ready.
    pub ready: bool,
    /// Number of restarts.
    pub restarts: u32,
    /// Such as Running or CrashLoopBackOff; null until the kubelet reports it.
    pub state: Option<String>,
    /// How it last exited; null if it never has.
    pub exit: Option<String>,
}

/// A Kubernetes event of the type Warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Warning {
    /// Its object, as KIND/NAME.
    pub object: String,
    /// Such as BackOff or FailedScheduling.
    pub reason: String,
    /// Message, with secrets masked.
    pub message: String,
    /// How often it occurred.
    pub count: u32,
    /// When it last occurred, in RFC 3339.
    pub time: Option<String>,
}

impl Object {
    /// Nests nodes that are listed depth first.
    #[must_use]
    pub fn nest(nodes: Vec<wire::ObjectNode>) -> Vec<Self> {
        let mut roots = Vec::new();
        for node in nodes {
            insert(&mut roots, node.depth, node.into());
        }
        roots
    }

    /// Removes the healthy branches, and returns whether anything is left.
    pub fn keep_unhealthy(&mut self) -> bool {
        self.children.retain_mut(Self::keep_unhealthy);
        !self.is_healthy() || !self.children.is_empty()
    }

    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.health == Health::Healthy.to_string()
    }

    fn health_cell(&self) -> Cell {
        let tone = match self.health.as_str() {
            "Healthy" => Tone::Good,
            "Degraded" => Tone::Bad,
            _ => Tone::Busy,
        };
        Cell::new(&self.health, tone)
    }
}

fn insert(siblings: &mut Vec<Object>, depth: u32, object: Object) {
    match siblings.last_mut() {
        Some(parent) if depth > 0 => insert(&mut parent.children, depth - 1, object),
        _ => siblings.push(object),
    }
}

impl From<wire::ObjectNode> for Object {
    fn from(node: wire::ObjectNode) -> Self {
        let object = node.object.unwrap_or_default();
        let health = match object.health() {
            wire::Health::Healthy => Health::Healthy,
            wire::Health::Progressing => Health::Progressing,
            wire::Health::Degraded => Health::Degraded,
            wire::Health::Unknown | wire::Health::Unspecified => Health::Unknown,
        };
        Self {
            group: non_empty(&object.group),
            namespace: non_empty(&object.namespace),
            message: non_empty(&object.message),
            kind: object.kind,
            name: object.name,
            health: health.to_string(),
            created: time::rfc3339(proto_wire::millis(node.create_time)),
            pod: node.pod.map(Pod::from),
            children: Vec::new(),
            omitted: non_zero(node.children_omitted),
        }
    }
}

impl From<wire::PodDetails> for Pod {
    fn from(pod: wire::PodDetails) -> Self {
        let containers = pod.containers.into_iter().map(|container| {
            let wire::ContainerDetails { name, image, init, ready, restarts, state, last_exit } = container;
            Container { name, image, init, ready, restarts, state: non_empty(&state), exit: non_empty(&last_exit) }
        });
        Self { phase: pod.phase, node: non_empty(&pod.node), restarts: pod.restarts, containers: containers.collect() }
    }
}

impl LiveObject {
    /// `None` if the response has no object.
    #[must_use]
    pub fn new(found: wire::GetObjectResponse) -> Option<Self> {
        let name = |object: wire::ObjectName| format!("{}/{}", object.kind, object.name);
        let warnings = found.warnings.into_iter().map(|warning| Warning {
            object: name(warning.object.unwrap_or_default()),
            reason: warning.reason,
            message: warning.message,
            count: warning.count,
            time: time::rfc3339(proto_wire::millis(warning.last_time)),
        });
        Some(Self {
            object: Object::nest(found.nodes).into_iter().next()?,
            owners: found.owners.into_iter().map(name).collect(),
            warnings: warnings.collect(),
            manifest: serde_json::from_str(&found.manifest).unwrap_or_default(),
            gaps: found.gaps,
        })
    }

    /// Everything but the manifest.
    #[must_use]
    pub fn text(&self, display: DisplayOptions) -> String {
        let mut text = tree(std::slice::from_ref(&self.object), display);
        if !self.owners.is_empty() {
            text.push('\n');
            push_line(&mut text, &format!("Owned by: {}", self.owners.join(" > ")));
        }
        if let Some(pod) = &self.object.pod {
            text += &format!("\n{}", containers(pod, display));
        }
        if self.warnings.is_empty() {
            return text + if self.gaps.is_empty() { "\nNo recent warnings.\n" } else { "" };
        }
        let mut table = Table::new(&["LAST SEEN", "COUNT", "WARNING", "OBJECT", "MESSAGE"]);
        for Warning { object, reason, message, count, time } in &self.warnings {
            let (age, count) = (age(time.as_deref(), display), count.to_string());
            table.push(vec![age, count.into(), Cell::new(reason, Tone::Bad), object.into(), message.into()]);
        }
        // The cause is often at the end of a message.
        text + "\n" + &table.text(DisplayOptions { width: None, ..display })
    }
}

fn age(time: Option<&str>, display: DisplayOptions) -> Cell {
    Cell::age(time.and_then(proto_model::time::parse_unix_secs).unwrap_or(0) * 1000, display)
}

fn containers(pod: &Pod, display: DisplayOptions) -> String {
    let mut table = Table::new(&["CONTAINER", "STATE", "READY", "RESTARTS", "LAST EXIT", "IMAGE"]);
    for container in &pod.containers {
        table.push(vec![
            Cell::from(format!("{}{}", container.name, if container.init { " (init)" } else { "" })),
            Cell::or_dash(container.state.as_deref()),
            Cell::from(if container.ready { "yes" } else { "no" }),
            Cell::from(container.restarts.to_string()),
            Cell::or_dash(container.exit.as_deref()),
            Cell::from(&container.image),
        ]);
    }
    table.text(display)
}

/// One row for each of the bundles' own objects.
#[must_use]
pub fn table(lists: &[Objects], names_bundle: bool, display: DisplayOptions) -> String {
    let skipped = usize::from(!names_bundle);
    let mut table = Table::new(&["BUNDLE", "KIND", "NAMESPACE", "NAME", "HEALTH", "REASON"][skipped..]);
    for list in lists {
        for object in &list.objects {
            let kind = GroupKind { group: object.group.clone().unwrap_or_default(), kind: object.kind.clone() };
            let row = [
                Cell::from(&list.bundle),
                Cell::from(kind.to_string()),
                Cell::or_dash(object.namespace.as_deref()),
                Cell::from(&object.name),
                object.health_cell(),
                Cell::from(object.message.as_deref().unwrap_or_default()),
            ];
            table.push(row[skipped..].to_vec());
        }
    }
    table.text(display)
}

const TREE_COLUMNS: [&str; 8] = ["OBJECT", "NAMESPACE", "HEALTH", "READY", "RESTARTS", "AGE", "NODE", "REASON"];

#[must_use]
pub fn tree(objects: &[Object], display: DisplayOptions) -> String {
    let mut table = Table::new(&TREE_COLUMNS);
    objects.iter().for_each(|object| add_branch(&mut table, object, ("", ""), display));
    // Only the reason is cut, because the next command needs a Pod's whole name.
    let width = |line: &String| line.chars().count();
    let plain = DisplayOptions { width: None, has_colour: false, ..display };
    let before_reason = table.lines(plain).first().map_or(0, width) - "REASON".len();
    let name_width = table.first_column().lines().map(|name| name.chars().count()).max().unwrap_or(0);
    table.text(DisplayOptions { width: display.width.map(|width| width.max(before_reason + name_width)), ..display })
}

/// `lines` are drawn before the object, and before its descendants.
fn add_branch(table: &mut Table, object: &Object, lines: (&str, &str), display: DisplayOptions) {
    let ((branch, indent), pod) = (lines, object.pod.as_ref());
    let ready = pod.map(|pod| {
        let lasting = || pod.containers.iter().filter(|container| !container.init);
        format!("{}/{}", lasting().filter(|container| container.ready).count(), lasting().count())
    });
    let phase = pod.map(|pod| pod.phase.as_str()).filter(|phase| *phase != "Running");
    table.push(vec![
        Cell::from(format!("{branch}{}/{}", object.kind, object.name)),
        Cell::or_dash(object.namespace.as_deref()),
        object.health_cell(),
        Cell::or_dash(ready.as_deref()),
        Cell::or_dash(pod.map(|pod| pod.restarts.to_string()).as_deref()),
        age(object.created.as_deref(), display),
        Cell::or_dash(pod.and_then(|pod| pod.node.as_deref())),
        Cell::from(object.message.as_deref().or(phase).unwrap_or_default()),
    ]);
    for (index, child) in object.children.iter().enumerate() {
        let is_last = index + 1 == object.children.len() && object.omitted.is_none();
        let (branch, below) = if is_last { ("└─", "  ") } else { ("├─", "│ ") };
        add_branch(table, child, (&format!("{indent}{branch}"), &format!("{indent}{below}")), display);
    }
    if let Some(omitted) = object.omitted {
        let mut row = vec![Cell::new(format!("{indent}└─{omitted} more"), Tone::Faint)];
        row.resize(TREE_COLUMNS.len(), Cell::default());
        table.push(row);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tree_keeps_the_path_to_an_unhealthy_pod_and_whole_names() {
        let node = |depth, kind: &str, name: &str, health: wire::Health| wire::ObjectNode {
            object: Some(wire::Object {
                kind: kind.into(),
                name: name.into(),
                health: health.into(),
                ..<_>::default()
            }),
            depth,
            children_omitted: if depth == 0 { 3 } else { 0 },
            ..<_>::default()
        };
        let mut objects = Object::nest(vec![
            node(0, "CronJob", "a", wire::Health::Healthy),
            node(1, "Job", "a-2", wire::Health::Healthy),
            node(2, "Pod", "a-2-\x1bx", wire::Health::Degraded),
            node(1, "Job", "a-1", wire::Health::Healthy),
            node(0, "Service", "a", wire::Health::Healthy),
        ]);
        objects.retain_mut(Object::keep_unhealthy);
        let text =
            tree(&objects, DisplayOptions { width: Some(40), has_colour: false, is_wide: false, now_unix_millis: 0 });
        let names: Vec<_> = text.lines().filter_map(|line| line.split("  ").next()).collect();
        assert_eq!(names, ["OBJECT", "CronJob/a", "├─Job/a-2", "│ └─Pod/a-2- x", "└─3 more"]);
    }
}
