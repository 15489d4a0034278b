//! Decides which of the old tool's objects stay in Git, because no enabled bundle replaces them.

use std::collections::BTreeSet;

use hub_desired::source::catalog::Catalog;
use serde_json::Value as Json;

use super::applications::is_replaced;
use super::{Migration, is_own};
use crate::Tool;
use crate::applications::Application;
use crate::finding::{Cause, Finding, Level, Place};
use crate::object::Document;
use crate::paths::{join, within};
use crate::repository::{Repository, is_fleet_config};

pub(super) const APPLICATION_KINDS: [&str; 6] =
    ["Application", "ApplicationSet", "Kustomization", "HelmRelease", "ResourceSet", "GitRepo"];
/// The other kinds that become a part of a declaration, or that run the old tool.
const SUPPORTING_KINDS: [&str; 12] = [
    "GitRepository",
    "OCIRepository",
    "HelmRepository",
    "HelmChart",
    "ArtifactGenerator",
    "ResourceSetInputProvider",
    "FluxInstance",
    "ImagePolicy",
    "ImageRepository",
    "ImageUpdateAutomation",
    "Cluster",
    "ClusterGroup",
];

enum Reason {
    NoBundle,
    /// Bundles replace its applications except these.
    Partial(String),
    Unreached,
    Untranslated,
    /// Its remote content has these applications.
    Parent(String),
    /// The object that it patches, or that refers to it.
    NeededBy(String),
}

pub(super) struct Leftover {
    pub(super) place: Place,
    pub(super) json: Json,
    pub(super) subject: String,
    reason: Reason,
}

impl Leftover {
    fn new(document: &Document, reason: Reason) -> Self {
        let json = document.node.to_json();
        let subject = if is_fleet_config(&document.file) { document.file.clone() } else { subject(&json) };
        Self { place: Place { file: document.file.clone(), line: document.node.line }, json, subject, reason }
    }

    pub(super) fn is_partly_deployed(&self) -> bool {
        matches!(self.reason, Reason::Partial(_) | Reason::Parent(_))
    }

    pub(super) fn finding(&self) -> Finding {
        let reason = match &self.reason {
            Reason::NoBundle => "no enabled bundle replaces it".to_owned(),
            Reason::Partial(missing) => format!("bundles replace only a part of it, without {missing}"),
            Reason::Unreached => "no root leads to it, and someone may apply it by hand".to_owned(),
            Reason::Untranslated => "it was not translated".to_owned(),
            Reason::Parent(children) => format!("no bundle replaces {children} in its remote content"),
            Reason::NeededBy(other) => format!("it belongs to {other}"),
        };
        let message = format!("{} stays, because {reason}; delete it once it is replaced or not needed", self.subject);
        Finding { level: Level::Untranslated, place: self.place.clone(), message, cause: Cause::Kept }
    }
}

pub(super) fn subject(json: &Json) -> String {
    [&json["kind"], &json["metadata"]["name"]].map(|text| text.as_str().unwrap_or_default()).join(" ")
}

pub(super) struct Survey<'a> {
    pub(super) migration: &'a Migration<'a>,
    pub(super) repository: &'a Repository<'a>,
    pub(super) catalog: &'a Catalog,
    /// The applications in a bundle's remote content that the import has not seen.
    pub(super) hidden: &'a dyn Fn(&Application) -> Vec<String>,
}

impl Survey<'_> {
    pub(super) fn leftovers(&self) -> Vec<Leftover> {
        let tool = self.migration.tool;
        let is_candidate = |document: &&Document| {
            tool == Tool::Fleet && is_fleet_config(&document.file) || is_own(tool, &document.node.to_json())
        };
        let mut kept = Vec::new();
        let mut others = Vec::new();
        for document in self.repository.all_documents().map(|document| &**document).filter(is_candidate) {
            match self.reason(document) {
                Some(reason) => kept.push(Leftover::new(document, reason)),
                None if self.applications_in(document).is_empty() => others.push(document),
                None => {}
            }
        }
        let mut next = 0;
        while let Some(leftover) = kept.get(next) {
            let needed = others.extract_if(.., |document| needs(leftover, document));
            let needed: Vec<_> =
                needed.map(|one| Leftover::new(one, Reason::NeededBy(leftover.subject.clone()))).collect();
            kept.extend(needed);
            next += 1;
        }
        kept.extend(self.without_documents());
        kept
    }

    /// The applications without a bundle whose files are empty, invalid or templates.
    fn without_documents(&self) -> impl Iterator<Item = Leftover> {
        let applications = self.migration.import.applications.iter().filter(|one| !is_replaced(self.catalog, one));
        let files: BTreeSet<&String> = applications.map(|one| &one.place.file).collect();
        files.into_iter().filter(|file| self.repository.documents(file).is_empty()).map(|file| Leftover {
            place: Place { file: file.clone(), line: 0 },
            json: Json::Null,
            subject: file.clone(),
            reason: Reason::NoBundle,
        })
    }

    fn reason(&self, document: &Document) -> Option<Reason> {
        let applications = self.applications_in(document);
        if let Some(missing) = applications.iter().find(|one| !is_replaced(self.catalog, one)) {
            if applications.iter().any(|one| is_replaced(self.catalog, one)) || self.has_replaced_path(document) {
                let rest = applications.iter().copied().filter(|one| !is_replaced(self.catalog, one));
                return Some(Reason::Partial(rest.map(describe).collect::<Vec<_>>().join(", ")));
            }
            return Some(if missing.cause == Some(Cause::Unreached) { Reason::Unreached } else { Reason::NoBundle });
        }
        if !applications.is_empty() {
            let children = applications.into_iter().map(self.hidden).find(|children| !children.is_empty());
            return children.map(|children| Reason::Parent(children.join(", ")));
        }
        let kind = document.text("kind");
        let mut findings = self.migration.import.findings.iter();
        match findings.find(|finding| finding.level <= Level::Disabled && self.has(document, &finding.place)) {
            Some(finding) if finding.cause == Cause::Unreached => Some(Reason::Unreached),
            None if is_fleet_config(&document.file)
                || APPLICATION_KINDS.contains(&kind)
                || SUPPORTING_KINDS.contains(&kind) =>
            {
                None
            }
            _ => Some(Reason::Untranslated),
        }
    }

    /// A GitRepo's applications have their places in its folders.
    fn has_replaced_path(&self, document: &Document) -> bool {
        let json = document.node.to_json();
        let paths = json["spec"]["paths"].as_array().into_iter().flatten();
        paths.filter_map(|path| join("", path.as_str()?)).any(|folder| {
            let mut applications = self.migration.import.applications.iter();
            applications.any(|one| within(&folder, &one.place.file).is_some() && is_replaced(self.catalog, one))
        })
    }

    fn applications_in(&self, document: &Document) -> Vec<&Application> {
        self.migration.import.applications.iter().filter(|one| self.has(document, &one.place)).collect()
    }

    fn has(&self, document: &Document, place: &Place) -> bool {
        let starts = || self.repository.documents(&document.file).iter().map(|other| other.node.line);
        document.file == place.file
            && starts().filter(|start| *start <= place.line).max().is_none_or(|start| start == document.node.line)
    }
}

fn describe(Application { name, cluster, .. }: &Application) -> String {
    cluster.as_ref().map_or_else(|| name.clone(), |cluster| format!("{name} in {cluster}"))
}

/// Whether a document is a source of an object that stays, or its base or patch.
fn needs(leftover: &Leftover, document: &Document) -> bool {
    let [kind, name] = ["kind", "metadata.name"].map(|path| document.text(path));
    let is_layer = !matches!(leftover.reason, Reason::Unreached) && leftover.subject == format!("{kind} {name}");
    is_layer || SUPPORTING_KINDS.contains(&kind) && refers_to(&leftover.json["spec"], kind, name)
}

fn refers_to(json: &Json, kind: &str, name: &str) -> bool {
    let is_reference = |key: &str, value: &Json| match key {
        "sourceRef" | "chartRef" => value["kind"] == kind,
        "imageRepositoryRef" => kind == "ImageRepository",
        _ => false,
    };
    let mut fields = json.as_object().into_iter().flatten();
    fields.any(|(key, value)| is_reference(key, value) && value["name"] == name || refers_to(value, kind, name))
}
