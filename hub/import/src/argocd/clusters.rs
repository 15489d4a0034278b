//! The clusters that one Argo CD deploys to, from its cluster Secrets and from Drover's declarations.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::selector::{Operator, Selector};
use serde_json::Value as Json;

use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::object::{Field, Object};
use crate::paths::{label, public_url};
use crate::selectors::{self, NAME_LABEL};

pub(super) const SECRET_LABEL: &str = "argocd.argoproj.io/secret-type";
/// Names the cluster whose Argo CD deploys to this one, so that a generator selects no cluster of another Argo CD.
pub(super) const INSTALLATION_LABEL: &str = "argocd-instance";
/// Argo CD's name for its own cluster.
pub(super) const LOCAL: &str = "in-cluster";
const LOCAL_SERVER: &str = "https://kubernetes.default.svc";
/// Starts the address of a cluster that is known only by name.
pub(super) const BY_NAME: &str = "drover://";

/// The cluster Secrets that roots lead to, by installation and name.
pub(super) type Secrets = BTreeMap<Option<String>, BTreeMap<String, Cluster>>;

#[derive(Clone, PartialEq)]
pub(super) struct Cluster {
    /// Its name in Argo CD.
    pub(super) name: String,
    pub(super) server: String,
    pub(super) labels: Labels,
    /// `None` if its Secret is not in Git.
    pub(super) annotations: Option<Labels>,
}

pub(super) fn is_secret(object: &Object) -> bool {
    object.kind() == "Secret" && object.json["metadata"]["labels"][SECRET_LABEL] == "cluster"
}

/// Reports an object from which a controller makes a cluster Secret, such as an ExternalSecret or a SealedSecret.
pub(super) fn report_indirect(context: &Context<'_>, object: &Object) {
    if object.kind() != "Secret" && object.kind().ends_with("Secret") && has_cluster_label(&object.json) {
        let text = "it registers a cluster whose name and labels are not imported; declare a Cluster with those labels \
                    and `cluster-name`, and import with --update";
        context.report([object.finding(Level::Untranslated, text).because(Cause::Cluster)]);
    }
}

fn has_cluster_label(json: &Json) -> bool {
    match json {
        Json::Object(fields) => json["labels"][SECRET_LABEL] == "cluster" || fields.values().any(has_cluster_label),
        Json::Array(items) => items.iter().any(has_cluster_label),
        _ => false,
    }
}

/// Reads only the name, address and metadata.
pub(super) fn from_secret(context: &Context<'_>, secret: &Object) -> Option<Cluster> {
    if !is_secret(secret) {
        return None;
    }
    let value = |key: &str| {
        let decoded = || String::from_utf8(STANDARD.decode(secret.get("data").key(key).text()?).ok()?).ok();
        secret.get("stringData").key(key).text().or_else(decoded).filter(|text| !text.starts_with("ENC["))
    };
    // A plugin or a person fills these in.
    let is_placeholder = |name: &str| name.contains(['<', '$', '{']);
    let Some(name) = value("name").filter(|name| !is_placeholder(name)) else {
        let finding = secret.root().skip("the cluster has no readable name; declare it as a Cluster");
        context.report([finding.because(Cause::Cluster)]);
        return None;
    };
    let texts = |field: &str, left_out: &str| -> Labels {
        let entries = secret.get(field).map().into_iter().filter(|(key, _)| key != left_out);
        entries.filter_map(|(key, value)| Some((key, value.as_str()?.to_owned()))).collect()
    };
    // That annotation has a copy of the credentials.
    let annotations = Some(texts("metadata.annotations", "kubectl.kubernetes.io/last-applied-configuration"));
    let server = value("server").unwrap_or_else(|| format!("{BY_NAME}{name}"));
    Some(Cluster { name, server, labels: texts("metadata.labels", SECRET_LABEL), annotations })
}

fn is_local(server: &str) -> bool {
    server.trim_end_matches('/').trim_end_matches(":443").trim_end_matches(".cluster.local") == LOCAL_SERVER
}

pub(super) struct Clusters {
    /// The cluster in which this Argo CD runs, if there can be several.
    pub(super) installation: Option<String>,
    /// Drover's name for Argo CD's own cluster.
    pub(super) local: String,
    /// By Drover's name, always with Argo CD's own.
    pub(super) all: BTreeMap<String, Cluster>,
    /// Whether one of them already has the label of another installation.
    pub(super) is_shared: bool,
}

impl Clusters {
    pub(super) fn read(context: &Context<'_>, installation: Option<String>, reached: &Secrets) -> Self {
        let documents =
            context.repository.all_documents().filter(|one| installation.is_none() && one.text("kind") == "Secret");
        let mut secrets: Vec<Cluster> = documents.filter_map(|one| from_secret(context, &Object::of(one))).collect();
        secrets.extend(reached.get(&installation).into_iter().flat_map(|found| found.values().cloned()));
        let own_name = secrets.iter().rfind(|secret| is_local(&secret.server)).map(|secret| label(&secret.name));
        let local = installation.clone().or(own_name).unwrap_or_else(|| LOCAL.to_owned());
        let plain = |name: &str, server, labels| Cluster { name: name.to_owned(), server, labels, annotations: None };
        let mut all = BTreeMap::new();
        for (name, declared) in &context.catalog.clusters {
            let name = declared.labels.get(NAME_LABEL).unwrap_or(name);
            if installation.is_none() || *name == local || declared.labels.get(INSTALLATION_LABEL) == Some(&local) {
                all.insert(name.clone(), plain(name, format!("{BY_NAME}{name}"), declared.labels.clone()));
            }
        }
        let labels = all.remove(&local).map(|declared| declared.labels).unwrap_or_default();
        all.insert(local.clone(), plain(LOCAL, LOCAL_SERVER.to_owned(), labels));
        for secret in secrets {
            all.insert(if is_local(&secret.server) { local.clone() } else { label(&secret.name) }, secret);
        }
        let mut is_shared = false;
        for (name, cluster) in &all {
            let mut labels = if cluster.annotations.is_some() { cluster.labels.clone() } else { Labels::new() };
            if installation.is_some() {
                let owner =
                    context.clusters.borrow().get(name).and_then(|known| known.get(INSTALLATION_LABEL).cloned());
                is_shared |= owner.as_ref().is_some_and(|owner| *owner != local);
                labels.insert(INSTALLATION_LABEL.into(), owner.unwrap_or_else(|| local.clone()));
            }
            if cluster.annotations.is_some() || installation.is_some() && *name == local {
                context.cluster(name, labels);
            }
        }
        Self { installation, local, all, is_shared }
    }

    /// The selector for a cluster generator's `selector`.
    pub(super) fn selector(&self, mut selector: Selector) -> Selector {
        // Any requirement leaves out Argo CD's own cluster, unless it has a Secret.
        let needs_secret = selector != Selector::default();
        selector.match_labels.remove(SECRET_LABEL);
        let is_implied = |operator| matches!(operator, Operator::In | Operator::Exists);
        selector.match_expressions.retain(|rule| rule.key != SECRET_LABEL || !is_implied(rule.operator));
        let has_secret = self.all.get(&self.local).is_some_and(|own| own.annotations.is_some());
        if needs_secret && !has_secret && selector.matches(&Labels::new()) {
            selector = selectors::with(&selector, NAME_LABEL, Operator::NotIn, std::slice::from_ref(&self.local));
        }
        selector.match_labels.extend(self.installation.clone().map(|name| (INSTALLATION_LABEL.to_owned(), name)));
        selector
    }

    /// Each with Drover's name.
    pub(super) fn matching(&self, selector: &Selector) -> Vec<(&String, &Cluster)> {
        let matches = |(name, cluster): &(&String, &Cluster)| {
            let mut labels = cluster.labels.clone();
            labels.extend([(NAME_LABEL.into(), (*name).clone()), (INSTALLATION_LABEL.into(), self.local.clone())]);
            selector.matches(&labels)
        };
        self.all.iter().filter(matches).collect()
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        self.all.values().any(|cluster| label(&cluster.name) == label(name))
    }

    /// Drover's name for a name in Argo CD.
    pub(super) fn named(&self, name: &str) -> String {
        let known = self.all.iter().find(|(_, cluster)| label(&cluster.name) == label(name));
        known.map_or_else(|| if name == LOCAL { self.local.clone() } else { label(name) }, |(own, _)| own.clone())
    }

    /// Drover's name for an address.
    pub(super) fn at(&self, server: &str) -> Option<String> {
        let is_same = |cluster: &Cluster| cluster.server.trim_end_matches('/') == server.trim_end_matches('/');
        let known = self.all.iter().find(|(_, cluster)| is_same(cluster)).map(|(name, _)| name.clone());
        known.or_else(|| is_local(server).then(|| self.local.clone()))
    }

    /// The name and selector of an Application's destination.
    pub(super) fn destination(&self, context: &Context<'_>, field: &Field<'_>) -> Result<(String, Selector), Finding> {
        let name = match (field.get("name").text(), field.get("server").text()) {
            (Some(name), _) => self.named(&name),
            (None, Some(server)) => self.at(&server).unwrap_or_else(|| {
                let server = public_url(&server);
                let name = label(server.split_once("://").map_or(&server, |(_, host)| host));
                let text = format!("no cluster Secret in Git names {server}, so it is declared as {name}");
                context.report([field.get("server").finding(Level::Note, &text).because(Cause::Cluster)]);
                name
            }),
            (None, None) => {
                return Err(field.skip("it has no server or name; add one and import again").because(Cause::Cluster));
            }
        };
        // Only a cluster that is registered can be a destination, so this Argo CD's generators see it too.
        let is_new = !context.clusters.borrow().contains_key(&name);
        let labels = self.installation.iter().filter(|_| is_new).map(|own| (INSTALLATION_LABEL.into(), own.clone()));
        let selector = context.cluster(&name, labels.collect());
        Ok((name, selector))
    }

    /// Empty if the destination is unknown.
    pub(super) fn selectors_of(&self, context: &Context<'_>, application: &Object) -> Vec<Selector> {
        let field = application.get("spec.destination");
        if field.peek().to_string().contains("{{") {
            return Vec::new();
        }
        self.destination(context, &field).into_iter().map(|(_, selector)| selector).collect()
    }
}
