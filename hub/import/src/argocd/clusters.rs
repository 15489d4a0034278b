//! The clusters that Argo CD deploys to, from its cluster Secrets and from Drover's declarations.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_core::source::selector::Selector;

use crate::context::{Context, Labels};
use crate::finding::{Finding, Level};
use crate::object::{Field, Object};
use crate::paths::{label, public_url};

pub(super) const SECRET_LABEL: &str = "argocd.argoproj.io/secret-type";
/// Argo CD's name for its own cluster.
pub(super) const LOCAL: &str = "in-cluster";
/// Starts the address of a cluster that is known only by name.
pub(super) const BY_NAME: &str = "drover://";

pub(super) struct Clusters {
    pub(super) labels: BTreeMap<String, Labels>,
    names_by_server: BTreeMap<String, String>,
}

impl Clusters {
    /// Reads only the name, address and labels of a Secret.
    pub(super) fn read(context: &Context<'_>) -> Self {
        let declared = context.catalog.clusters.iter().map(|(name, cluster)| (name.clone(), cluster.labels.clone()));
        let local = ("https://kubernetes.default.svc".to_owned(), LOCAL.to_owned());
        let mut clusters = Self { labels: declared.collect(), names_by_server: [local].into() };
        for document in context.repository.all_documents().filter(|document| document.text("kind") == "Secret") {
            let secret = Object::of(document);
            let labels = secret.get("metadata.labels").map();
            if labels.get(SECRET_LABEL).is_none_or(|kind| *kind != "cluster") {
                continue;
            }
            let value = |key: &str| {
                let decoded = || String::from_utf8(STANDARD.decode(secret.get("data").key(key).text()?).ok()?).ok();
                secret.get("stringData").key(key).text().or_else(decoded).filter(|text| !text.starts_with("ENC["))
            };
            let Some(name) = value("name") else {
                context.report([secret.root().skip("the cluster has no readable name; declare it as a Cluster")]);
                continue;
            };
            let labels = labels.iter().filter(|(key, _)| *key != SECRET_LABEL);
            let labels: Labels =
                labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect();
            context.cluster(&name, labels.clone());
            let server = value("server").map(|server| (server.trim_end_matches('/').to_owned(), name.clone()));
            clusters.names_by_server.extend(server);
            clusters.labels.remove(&label(&name));
            clusters.labels.insert(name, labels);
        }
        clusters
    }

    /// The address of a cluster, if a Secret has it.
    pub(super) fn server(&self, name: &str) -> Option<&str> {
        self.names_by_server.iter().find(|(_, known)| *known == name).map(|(server, _)| server.as_str())
    }

    /// The name and selector of an Application's destination.
    pub(super) fn destination(&self, context: &Context<'_>, field: &Field<'_>) -> Result<(String, Selector), Finding> {
        let name = match (field.get("name").text(), field.get("server").text()) {
            (Some(name), _) => name,
            (None, Some(server)) => match self.names_by_server.get(server.trim_end_matches('/')) {
                Some(name) => name.clone(),
                None if server.starts_with(BY_NAME) => server.replace(BY_NAME, ""),
                None => {
                    let server = public_url(&server);
                    let name = label(server.split_once("://").map_or(&server, |(_, host)| host));
                    let text = format!("no cluster Secret in Git names {server}, so it is declared as {name}");
                    context.note(&field.get("server"), Level::Note, &text);
                    name
                }
            },
            (None, None) => return Err(field.skip("it has no server or name; add one and import again")),
        };
        Ok((label(&name), context.cluster(&name, Labels::new())))
    }
}
