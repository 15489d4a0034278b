//! Finds the roots if `--cluster` gives none. Git does not record which Applications were created by hand, so a root is a
//! file, kustomization or chart that no other one applies or leaves out.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::clusters::Secrets;
use super::walk::{Index, Root, Trace, Walk};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::paths::{STAGES, child, label, parent, within};
use crate::repository::{is_kustomization, is_manifest_name};

/// The subfolders of these usually go to different clusters.
const SITE_FOLDERS: [&str; 5] = ["clusters", "env", "envs", "environments", "overlays"];

struct Candidate {
    root: Root,
    /// The root's file, kustomization or Chart.yaml.
    file: String,
    trace: Trace,
}

impl Candidate {
    fn applies(&self, other: &Self) -> bool {
        self.trace.files.contains(&other.file)
    }

    /// Of candidates that apply each other, the root is the one that needs disabled Applications least.
    fn rank(&self) -> (Reverse<usize>, &str) {
        (Reverse(self.trace.certain_files), &self.file)
    }

    fn surrounds(&self, other: &Self) -> bool {
        self.trace.folders.iter().any(|folder| within(folder, &other.file).is_some())
    }

    /// Such as `("clusters", "prod")`, from its own folder or from those of its Applications.
    fn site(&self) -> Option<(&str, &str)> {
        let below: BTreeSet<_> = self.trace.folders.iter().filter_map(|folder| site(folder)).collect();
        site(parent(&self.file)).or(below.first().copied().filter(|_| below.len() == 1))
    }
}

fn site(folder: &str) -> Option<(&str, &str)> {
    let nested = folder.split('/').zip(folder.split('/').skip(1)).find(|(outer, _)| SITE_FOLDERS.contains(outer));
    nested.or_else(|| Some(("", folder.split('/').find(|name| STAGES.contains(name))?)))
}

pub(super) fn find(context: &Context<'_>, scratch: &Context<'_>, index: &Index) -> Vec<Root> {
    if !context.options.roots.is_empty() {
        let given = context.options.roots.iter().cloned();
        let root = |root: crate::context::Root| {
            let path = if is_kustomization(&root.path) { parent(&root.path).to_owned() } else { root.path };
            Root { cluster: Some(root.cluster), path, values_files: root.values_files }
        };
        return given.map(root).collect();
    }
    let survey = |(file, path): (String, String)| {
        let root = Root { cluster: None, path, values_files: Vec::new() };
        Candidate { trace: Walk::survey(scratch, index, &Secrets::new(), std::slice::from_ref(&root)), root, file }
    };
    let all: Vec<Candidate> = candidates(context, index).into_iter().map(survey).collect();
    let is_exported = |own: &Candidate| is_exported(context, &own.file);
    let is_top = |own: &&Candidate| {
        !all.iter().filter(|other| other.file != own.file).any(|other| match (other.applies(own), own.applies(other)) {
            (true, true) => other.rank() < own.rank(),
            (false, false) => other.surrounds(own) && !own.surrounds(other) && !is_exported(own),
            (is_applied, _) => is_applied,
        })
    };
    let mut roots: Vec<&Candidate> = all.iter().filter(is_top).collect();
    // Any other root may be a child of that parent, or one that it has retired.
    for place in roots.iter().flat_map(|own| &own.trace.unbuilt).filter(|_| roots.len() > 1) {
        let text = "the Applications that it deploys cannot be listed, so the roots are unknown; give each cluster's \
                    root with --cluster NAME=PATH";
        context.report([Finding::at(Level::Skipped, &place.file, place.line, text).because(Cause::Conflict)]);
    }
    let homes: BTreeSet<&str> = roots.iter().filter(|own| own.trace.has_parent).map(|own| parent(&own.file)).collect();
    roots.retain(|own| homes.is_empty() || homes.contains(parent(&own.file)) || is_exported(own));
    assign_clusters(context, &roots)
}

/// Whether the file has objects that were saved from a cluster.
fn is_exported(context: &Context<'_>, file: &str) -> bool {
    context.repository.documents(file).iter().any(|document| !document.text("metadata.uid").is_empty())
}

/// Each as the file that stands for it, and its path.
fn candidates(context: &Context<'_>, index: &Index) -> BTreeSet<(String, String)> {
    let repository = &context.repository;
    let is_visible = |file: &&String| !file.starts_with('.') && !file.contains("/.");
    let kustomizations: Vec<(&String, BTreeSet<String>)> = (repository.snapshot.files.keys().filter(is_visible))
        .filter(|file| is_kustomization(file) && repository.is_parsed(file))
        .map(|file| (file, repository.kustomization_files(parent(file))))
        .collect();
    let inputs: BTreeSet<&String> =
        kustomizations.iter().flat_map(|(own, files)| files.iter().filter(move |file| file != own)).collect();
    let mut found = BTreeSet::new();
    for (file, files) in kustomizations.iter().filter(|(file, _)| !inputs.contains(*file)) {
        if !files.is_disjoint(&index.own_files) && repository.json(file)["kind"] != "Component" {
            found.insert(((*file).clone(), parent(file).to_owned()));
        }
    }
    for file in index.own_files.iter().filter(is_visible).filter(|file| !inputs.contains(file)) {
        match repository.chart_of_template(file) {
            Some(chart) if has_other_values(context, chart) => {}
            Some(chart) => drop(found.insert((child(chart, "Chart.yaml"), chart.to_owned()))),
            // Its folder's kustomization has dropped it.
            None if repository.kustomization(parent(file)).is_some() && !is_exported(context, file) => {}
            None if repository.documents(file).iter().any(|document| document.group() == "argoproj.io") => {
                found.insert((file.clone(), file.clone()));
            }
            None => {}
        }
    }
    found
}

/// If so, it is unlikely that a cluster runs the chart's defaults.
fn has_other_values(context: &Context<'_>, chart: &str) -> bool {
    context.repository.below(chart).iter().any(|(_, name)| {
        is_manifest_name(name)
            && !["Chart.yaml", "values.yaml", "values.schema.json"].contains(name)
            && !["templates/", "charts/", "crds/", "ci/", "tests/", "."].iter().any(|start| name.starts_with(start))
    })
}

/// `https://kubernetes.default.svc` is another cluster for each Argo CD.
fn assign_clusters(context: &Context<'_>, roots: &[&Candidate]) -> Vec<Root> {
    let local = || roots.iter().filter(|own| own.trace.deploys_locally);
    let sites: BTreeSet<&str> = local().filter_map(|own| Some(own.site()?.1)).collect();
    let is_cluster = |own: &&Candidate| {
        // `clusters/ENV/NAME` is not one cluster.
        let is_alone = roots.iter().all(|other| other.site() != own.site() || parent(&other.file) == parent(&own.file));
        let is_named = matches!(own.site(), Some(("clusters", name)) if !["base", "common", "all"].contains(&name));
        is_named && is_alone && !own.trace.deploys_elsewhere
    };
    let is_split = sites.len() > 1 && roots.iter().all(is_cluster);
    let assign = |own: &&Candidate| {
        let cluster = own.site().filter(|_| is_split).map(|(_, name)| label(name));
        let is_file = own.file == own.root.path && !own.trace.has_parent;
        let folder = Some(parent(&own.file)).filter(|folder| !folder.is_empty()).unwrap_or(".");
        let (place, advice) =
            (if is_file { folder } else { &own.file }, "give each cluster's root with --cluster NAME=PATH");
        let finding = if !is_split && sites.len() > 1 && own.trace.deploys_locally && own.site().is_some() {
            let names = Vec::from_iter(sites.iter().copied()).join(", ");
            let text = format!("{names} each deploy to Argo CD's own cluster, which may be several; {advice}");
            Finding::at(Level::Skipped, place, 0, text).because(Cause::Conflict)
        } else {
            let owner = cluster.as_ref().map_or("the only Argo CD".into(), |name| format!("the Argo CD in {name}"));
            let values = if own.file.ends_with("Chart.yaml") { ", with its default values" } else { "" };
            let text = format!("taken as a root of {owner}{values}; if that is wrong, {advice}");
            Finding::at(Level::Note, place, 0, text).because(Cause::Cluster)
        };
        context.report([finding]);
        Root { cluster, ..own.root.clone() }
    };
    roots.iter().map(assign).collect()
}
