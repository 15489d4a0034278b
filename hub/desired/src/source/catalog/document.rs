//! Parses and validates one declaration. The header is read first, so that errors in the spec can name the declaration.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::name;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::notification_spec::{NotificationSpec, ReceiverSpec};
use super::spec::{BundleSpec, ClusterSpec, HealthCheckSpec, RolloutPolicySpec, SourceSpec, VariableSetSpec};
use super::validate::{self, Finding};
use super::{API_VERSION, Declared, notifications};
use crate::limits;
use crate::source::selector::check_label;
use crate::source::yaml::{Data, Document, Key, Node, from_node, unknown};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Cluster,
    RoleBinding,
    Freeze,
    VariableSet,
    Bundle,
    RolloutPolicy,
    HealthCheck,
    Source,
    Receiver,
    Notification,
    ImagePolicy,
}

const KINDS: [(&str, Kind); 11] = [
    ("Cluster", Kind::Cluster),
    ("VariableSet", Kind::VariableSet),
    ("Bundle", Kind::Bundle),
    ("RolloutPolicy", Kind::RolloutPolicy),
    ("HealthCheck", Kind::HealthCheck),
    ("Source", Kind::Source),
    ("Receiver", Kind::Receiver),
    ("Notification", Kind::Notification),
    ("Freeze", Kind::Freeze),
    ("RoleBinding", Kind::RoleBinding),
    ("ImagePolicy", Kind::ImagePolicy),
];

/// A parsed document. It records neither source nor file, so that identical content is parsed only once.
#[derive(Clone, Debug)]
pub(super) struct ParsedDocument {
    pub(super) line: u32,
    /// Kind and name, if they could be read.
    pub(super) kind: Option<Kind>,
    pub(super) name: Option<String>,
    /// A bundle's `spec.path`, if it could be read.
    pub(super) path: Option<String>,
    pub(super) findings: Vec<Finding>,
    /// `None` if the document has a defect.
    pub(super) item: Option<Item>,
    /// The readable fields of an invalid Freeze.
    pub(super) partial_freeze: Option<Box<super::spec::FreezeSpec>>,
    /// Set for a Bundle with `folders`. Its item is validated only for each folder.
    pub(super) template: Option<Arc<Node>>,
}

impl ParsedDocument {
    /// Makes it invalid. A finding must give the reason.
    pub(super) fn reject(&mut self, root: &Node) {
        self.item = None;
        let spec = root.get("spec").filter(|_| self.kind == Some(Kind::Freeze));
        self.partial_freeze = spec.and_then(super::freeze::readable_part).map(Box::new);
    }
}

/// A valid declaration. Its source and file are filled in later.
#[derive(Clone, Debug)]
pub(super) enum Item {
    Cluster(Arc<Declared<ClusterSpec>>),
    Freeze(Arc<Declared<super::spec::FreezeSpec>>),
    RoleBinding(Arc<Declared<super::spec::RoleBindingSpec>>),
    VariableSet(Arc<Declared<VariableSetSpec>>),
    Bundle(Arc<Declared<BundleSpec>>),
    RolloutPolicy(Arc<Declared<RolloutPolicySpec>>),
    HealthCheck(Arc<Declared<HealthCheckSpec>>),
    Source(Arc<Declared<SourceSpec>>),
    Receiver(Arc<Declared<ReceiverSpec>>),
    Notification(Arc<Declared<NotificationSpec>>),
    ImagePolicy(Arc<Declared<super::spec::ImagePolicySpec>>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Metadata {
    name: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    // Parsed only to validate them.
    #[serde(default)]
    #[allow(dead_code, reason = "annotations are for people and tools")]
    annotations: BTreeMap<String, String>,
}

/// Parses a non-empty document.
pub(super) fn read(document: &Document) -> ParsedDocument {
    let root = &document.root;
    let is_template = root.get("kind").and_then(Node::text) == Some("Bundle") && root.at(["spec", "folders"]).is_some();
    read_with(document, is_template.then(|| Arc::new(root.clone())))
}

pub(super) fn read_with(document: &Document, template: Option<Arc<Node>>) -> ParsedDocument {
    let root = &document.root;
    let kind_text = root.get("kind").and_then(Node::text);
    let mut parsed = ParsedDocument {
        line: document.line,
        kind: KINDS.iter().find(|(name, _)| Some(*name) == kind_text).map(|(_, kind)| *kind),
        name: root
            .at(["metadata", "name"])
            .and_then(Node::text)
            .filter(|name| name::check_label("declared", name, 63).is_ok())
            .map(str::to_owned),
        path: root.at(["spec", "path"]).and_then(Node::text).map(str::to_owned),
        findings: Vec::new(),
        item: None,
        partial_freeze: None,
        template,
    };
    if let Err(finding) = header(root, kind_text, &mut parsed) {
        parsed.findings.push(finding);
    }
    if parsed.findings.iter().any(|finding| finding.is_defect()) {
        parsed.reject(root);
    }
    parsed
}

fn header(root: &Node, kind: Option<&str>, parsed: &mut ParsedDocument) -> Result<(), Finding> {
    let Data::Map(entries) = &root.data else {
        let message = "the document is not a declaration: expected a map with apiVersion, kind and metadata";
        return Err(Finding::defect(root.line, message));
    };
    let line_of = |path: &str| root.line_at(path.split('.'));
    match root.get("apiVersion").and_then(Node::text) {
        Some(API_VERSION) => {}
        Some(other) if other.to_lowercase().starts_with("drover") => {
            let message = format!("apiVersion is {other}, which this version does not know; write {API_VERSION}");
            return Err(Finding::defect(line_of("apiVersion"), message));
        }
        found => {
            let message = format!(
                "apiVersion is {}, expected {API_VERSION}; put Kubernetes manifests in a separate file",
                found.unwrap_or("missing")
            );
            return Err(Finding::defect(line_of("apiVersion"), message));
        }
    }
    let Some(found) = parsed.kind else {
        let known: Vec<&str> = KINDS.iter().map(|(name, _)| *name).collect();
        return Err(Finding::defect(line_of("kind"), unknown("kind", kind.unwrap_or_default(), &known)));
    };
    for (key, _) in entries {
        const KNOWN: [&str; 4] = ["apiVersion", "kind", "metadata", "spec"];
        if !KNOWN.contains(&key.text.as_str()) {
            return Err(Finding::defect(key.line, unknown("field", &key.text, &KNOWN)));
        }
    }
    let metadata = metadata(root, found)?;
    root.get("spec").map_or(Ok(()), |spec| super::blank_keys::check(found, spec, ""))?;
    parsed.item = Some(item(root, found, metadata, parsed)?);
    Ok(())
}

fn item(root: &Node, kind: Kind, metadata: Metadata, parsed: &mut ParsedDocument) -> Result<Item, Finding> {
    let empty = Node { line: root.line, data: Data::Map(Vec::new()) };
    let spec = root.get("spec").unwrap_or(&empty);
    Ok(match kind {
        Kind::Cluster => {
            let item = declared::<ClusterSpec>(root, spec, metadata)?;
            validate::cluster(&item, &mut parsed.findings);
            Item::Cluster(item.into())
        }
        Kind::Freeze => {
            let item = declared(root, spec, metadata)?;
            super::freeze::validate(&item, &mut parsed.findings);
            Item::Freeze(item.into())
        }
        Kind::RoleBinding => {
            let item = declared(root, spec, metadata)?;
            super::role_binding::validate(&item, &mut parsed.findings);
            Item::RoleBinding(item.into())
        }
        Kind::VariableSet => {
            let item = declared::<VariableSetSpec>(root, spec, metadata)?;
            validate::variable_set(&item, &mut parsed.findings);
            Item::VariableSet(item.into())
        }
        Kind::Bundle => {
            let item = declared::<BundleSpec>(root, &expand_variables(spec.clone()), metadata)?;
            if parsed.template.is_none() {
                validate::bundle(&item, &mut parsed.findings);
            }
            Item::Bundle(item.into())
        }
        Kind::RolloutPolicy => {
            let item = declared::<RolloutPolicySpec>(root, spec, metadata)?;
            validate::policy(&item, &mut parsed.findings);
            Item::RolloutPolicy(item.into())
        }
        Kind::HealthCheck => {
            let item = declared::<HealthCheckSpec>(root, spec, metadata)?;
            validate::health_check(&item, &mut parsed.findings);
            Item::HealthCheck(item.into())
        }
        Kind::Source => {
            let item = declared::<SourceSpec>(root, spec, metadata)?;
            validate::source(&item, &mut parsed.findings);
            super::image_policies::validate_permissions(&item, &mut parsed.findings);
            Item::Source(item.into())
        }
        Kind::Receiver => {
            let item = declared::<ReceiverSpec>(root, spec, metadata)?;
            notifications::validate_receiver(&item, &mut parsed.findings);
            Item::Receiver(item.into())
        }
        Kind::Notification => {
            let item = declared::<NotificationSpec>(root, spec, metadata)?;
            notifications::validate_notification(&item, &mut parsed.findings);
            Item::Notification(item.into())
        }
        Kind::ImagePolicy => {
            let item = declared(root, spec, metadata)?;
            super::image_policies::validate(&item, &mut parsed.findings);
            Item::ImagePolicy(item.into())
        }
    })
}

/// Rewrites `variables: {n: 2}` to `variables: {n: {default: 2}}`, so that only one form is stored.
fn expand_variables(mut spec: Node) -> Node {
    if let Some(Node { data: Data::Map(variables), .. }) = spec.get_mut("variables") {
        for (_, node) in variables.iter_mut().filter(|(_, node)| !matches!(node.data, Data::Map(_))) {
            let key = Key { line: node.line, text: "default".into(), written: "default".into() };
            node.data = Data::Map(vec![(key, node.clone())]);
        }
    }
    spec
}

fn metadata(root: &Node, kind: Kind) -> Result<Metadata, Finding> {
    let Some(node) = root.get("metadata") else {
        return Err(Finding::defect(root.line, "the declaration has no metadata; set metadata.name"));
    };
    let metadata: Metadata = from_node(node).map_err(|error| Finding::defect(error.line, error.message))?;
    let line_of = |path: [&str; 2]| root.line_at(path);
    let checked = match kind {
        Kind::Cluster => name::check_cluster(&metadata.name),
        Kind::Freeze | Kind::RoleBinding | Kind::ImagePolicy => name::check_label("declared", &metadata.name, 63),
        Kind::Bundle => name::check_bundle(&metadata.name),
        Kind::Source => name::check_source(&metadata.name),
        Kind::VariableSet | Kind::RolloutPolicy | Kind::HealthCheck | Kind::Receiver | Kind::Notification => {
            name::check_label("declared", &metadata.name, 63)
        }
    };
    checked.map_err(|error| Finding::defect(line_of(["metadata", "name"]), error.to_string()))?;
    if metadata.labels.len() > limits::CLUSTER_LABELS_MAX {
        let message =
            format!("metadata has {} labels; the limit is {}", metadata.labels.len(), limits::CLUSTER_LABELS_MAX);
        return Err(Finding::defect(line_of(["metadata", "labels"]), message));
    }
    for (key, value) in &metadata.labels {
        check_label(key, value)
            .map_err(|message| Finding::defect(root.line_at(["metadata", "labels", key]), message))?;
    }
    Ok(metadata)
}

fn declared<S: DeserializeOwned>(root: &Node, spec: &Node, metadata: Metadata) -> Result<Declared<S>, Finding> {
    // YAML aliases can expand a short document enormously, and the expanded form is stored with every commit.
    let bytes = spec.expanded_size();
    if bytes > limits::DECLARATION_BYTES_MAX {
        let message = format!(
            "the declaration is {bytes} bytes after expanding YAML aliases; the limit is {}",
            limits::DECLARATION_BYTES_MAX
        );
        return Err(Finding::defect(root.line, message));
    }
    let mut lines = BTreeMap::new();
    collect_lines(spec, "spec", 5, &mut lines);
    Ok(Declared {
        source: String::new(),
        name: metadata.name,
        file: String::new(),
        line: root.line,
        labels: metadata.labels,
        lines,
        group: None,
        spec: from_node(spec).map_err(|error| Finding::defect(error.line, error.message))?,
    })
}

/// Records the line of each field down to `depth` levels, so that defects can point to it.
fn collect_lines(node: &Node, path: &str, depth: usize, lines: &mut BTreeMap<String, u32>) {
    let Some(depth) = depth.checked_sub(1) else {
        return;
    };
    match &node.data {
        Data::Map(entries) => {
            for (key, value) in entries {
                let path = format!("{path}.{}", key.written);
                lines.insert(path.clone(), key.line);
                // These hold free-form content, not fields of the declaration.
                let depth = if matches!(&*key.written, "values" | "patches") { depth.min(1) } else { depth };
                collect_lines(value, &path, depth, lines);
            }
        }
        Data::List(items) => {
            for (index, item) in items.iter().enumerate() {
                let path = format!("{path}.{index}");
                lines.insert(path.clone(), item.line);
                collect_lines(item, &path, depth, lines);
            }
        }
        _ => {}
    }
}
