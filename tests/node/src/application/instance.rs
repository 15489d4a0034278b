//! One copy of an application, with its own namespace, bundles and rollout policy.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};

use super::definition::{Application, ByBundle, Release};
use super::observer::MARKER;
use super::{DEADLINE_SECS, Timers};
use crate::bundle::Bundle;
use crate::cluster::eventually;
use crate::manifests::{declaration, documents, object};
use crate::site::{CANARY, Site};

pub(super) struct Instance<'a> {
    pub(super) site: &'a Site,
    /// Also the name of its namespace, folder and policy.
    pub(super) name: &'a str,
    application: &'a Application,
    release: &'a Release,
    /// The changes to each chart's values, oldest first. Their number is the bundle's *revision*.
    changes: BTreeMap<&'a str, Vec<&'a Json>>,
}

impl<'a> Instance<'a> {
    pub(super) fn new(site: &'a Site, name: &'a str, application: &'a Application, release: &'a Release) -> Self {
        Self { site, name, application, release, changes: BTreeMap::new() }
    }

    fn bundle_name(&self, chart: &str) -> String {
        format!("{}-{chart}", self.name)
    }

    pub(super) fn bundles(&self) -> impl Iterator<Item = String> {
        self.application.bundles.keys().map(|chart| self.bundle_name(chart))
    }

    /// The name and newest revision of each bundle that has changed since the installation.
    pub(super) fn changed_bundles(&self) -> impl Iterator<Item = (String, usize)> {
        self.changes.iter().map(|(chart, changes)| (self.bundle_name(chart), changes.len()))
    }

    /// Returns when both clusters are Healthy.
    pub(super) fn install(&self) -> Result<()> {
        let mut files = self.files(&without_waves())?;
        read_tree(&self.application.dir.join("charts"), self.name, &mut files)?;
        let commit = self.site.commit(&format!("Install {}", self.name), &files)?;
        self.bundles().try_for_each(|name| Bundle { site: self.site, name: &name }.wait_succeeded(&commit))
    }

    /// An autoscaler adds its first Pods some seconds after the bundle has become Healthy.
    pub(super) fn ensure_scaled(&self) -> Result<()> {
        let list: Json = serde_json::from_str(&self.kubectl(&["get", "hpa,deployments,statefulsets", "-o=json"])?)?;
        for object in list["items"].as_array().into_iter().flatten() {
            let count = |path| object.pointer(path).and_then(Json::as_u64).unwrap_or_default();
            let is_scaled = if object["kind"] == "HorizontalPodAutoscaler" {
                object["status"]["conditions"].is_array()
            } else {
                count("/status/readyReplicas") == count("/spec/replicas")
            };
            ensure!(is_scaled, "{} {} has not finished scaling", object["kind"], object["metadata"]["name"]);
        }
        Ok(())
    }

    pub(super) fn commit(&mut self, change: &'a ByBundle, timers: Timers) -> Result<()> {
        for (chart, values) in change {
            self.changes.entry(chart).or_default().push(values);
        }
        let soak = format!("{}s", self.release.soak_secs.unwrap_or(timers.soak_secs));
        let canary = json!({"name": "canary", "selector": {"matchLabels": {"wave": "canary"}}, "soak": soak});
        let policy = json!({
            "waves": [canary, {"name": "later"}],
            "onFailure": "rollback",
            "crashGrace": format!("{}s", timers.crash_grace_secs),
            "deadline": format!("{DEADLINE_SECS}s"),
        });
        self.site.commit(&format!("Update {}", self.name), &self.files(&policy)?).map(drop)
    }

    /// Frees the node for the next release. The bundles orphan their objects, which needs no approval.
    pub(super) fn remove(&self) -> Result<()> {
        self.site.commit(&format!("Remove {}", self.name), &[self.declarations(&without_waves(), Vec::new())])?;
        eventually("the removal of the bundles", || {
            let explanation = self.site.drover(&["explain", CANARY])?;
            ensure!(!self.bundles().any(|bundle| explanation.contains(&format!("main/{bundle}:"))), "some remain");
            Ok(())
        })?;
        self.site.cluster.run(&["delete", "namespace", self.name, "--wait=false", "--ignore-not-found"]).map(drop)
    }

    fn declarations(&self, policy: &Json, mut bundles: Vec<Json>) -> (String, String) {
        bundles.push(declaration("RolloutPolicy", self.name, policy));
        (format!("{}/drover.yaml", self.name), documents(&bundles))
    }

    fn files(&self, policy: &Json) -> Result<Vec<(String, String)>> {
        let mut files = Vec::new();
        let mut bundles = Vec::new();
        for chart in self.application.bundles.keys() {
            let name = self.bundle_name(chart);
            let changes = self.changes.get(chart.as_str()).map(Vec::as_slice).unwrap_or_default();
            bundles.push(declaration("Bundle", &name, &self.spec(chart, changes)?));
            // Not a ConfigMap, which would get the note on untried configuration.
            let mut marker = object("v1", "ServiceAccount", &format!("{MARKER}-{chart}"));
            marker["metadata"]["labels"] = json!({MARKER: "true"});
            marker["metadata"]["annotations"] = json!({MARKER: format!("{MARKER}:{name}={}", changes.len())});
            files.push((format!("{}/{chart}/templates/{MARKER}.yaml", self.name), documents(&[marker])));
        }
        files.push(self.declarations(policy, bundles));
        Ok(files)
    }

    fn spec(&self, chart: &str, changes: &[&Json]) -> Result<Json> {
        let mut values = json!({});
        for change in self.release.before.get(chart).iter().chain(changes) {
            merge(&mut values, change);
        }
        let mut spec = json!({
            "path": chart,
            "namespace": self.name,
            "rollout": self.name,
            "targets": [{"selector": {}}],
            "onRemoval": "orphan",
            "render": {"helm": {"releaseName": chart, "values": values}},
        });
        for fields in [&self.application.bundles, &self.release.bundles].iter().filter_map(|specs| specs.get(chart)) {
            merge(&mut spec, fields);
        }
        for dependency in spec.get_mut("dependsOn").and_then(Json::as_array_mut).into_iter().flatten() {
            let chart = dependency["bundle"].as_str().context("an entry of dependsOn has no bundle")?;
            dependency["bundle"] = self.bundle_name(chart).into();
        }
        Ok(spec)
    }

    pub(super) fn kubectl(&self, arguments: &[impl AsRef<str>]) -> Result<String> {
        let arguments = ["--namespace", self.name].into_iter().chain(arguments.iter().map(AsRef::as_ref));
        self.site.cluster.run(&arguments.collect::<Vec<_>>())
    }

    /// The Pods, and Drover's view of each bundle.
    pub(super) fn diagnosis(&self) -> String {
        let mut parts = vec![self.kubectl(&["get", "pods", "-o", "wide"])];
        parts.extend(self.bundles().map(|bundle| self.site.drover(&["explain", CANARY, &bundle])));
        for (bundle, _) in self.changed_bundles() {
            parts.push(self.site.drover(&["rollout", "describe", &bundle]));
            parts.push(self.site.drover(&["history", &bundle, "-o", "wide"]));
        }
        join(parts)
    }

    /// The namespace's warnings, and the last lines of each container's log.
    pub(super) fn pod_logs(&self) -> String {
        let every_pod = format!("--selector=!{MARKER}");
        join(vec![
            self.kubectl(&["events", "--types=Warning"]),
            self.kubectl(&["logs", &every_pod, "--all-containers", "--prefix", "--ignore-errors"]),
        ])
    }
}

fn without_waves() -> Json {
    json!({"waves": [{}]})
}

fn join(outputs: Vec<Result<String>>) -> String {
    outputs.into_iter().map(|output| output.unwrap_or_else(|error| error.to_string()) + "\n").collect()
}

/// Merges maps and replaces everything else, as Helm does.
fn merge(target: &mut Json, change: &Json) {
    match change.as_object() {
        Some(fields) if target.is_object() => fields.iter().for_each(|(key, value)| merge(&mut target[key], value)),
        _ => target.clone_from(change),
    }
}

fn read_tree(folder: &Path, prefix: &str, files: &mut Vec<(String, String)>) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))? {
        let entry = entry?;
        let path = format!("{prefix}/{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            read_tree(&entry.path(), &path, files)?;
        } else {
            files.push((path, fs::read_to_string(entry.path())?));
        }
    }
    Ok(())
}
