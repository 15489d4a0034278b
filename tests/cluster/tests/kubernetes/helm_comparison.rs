//! Takes seeded charts with hooks through their life, with Drover and with the real Helm, and compares the results.
//!
//! Each expected difference is a row of "Differences from Helm" in `docs/reference/helm.md`.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

use crate::hub_chart::helm;
use crate::release_order::settle_with_deletions;

const EVENTS: [&str; 8] = [
    "pre-install",
    "post-install",
    "pre-upgrade",
    "post-upgrade",
    "pre-rollback",
    "post-rollback",
    "pre-delete",
    "post-delete",
];
const POLICIES: [&str; 4] = ["", "before-hook-creation", "hook-succeeded", "before-hook-creation,hook-succeeded"];
const POLICY: &str =
    "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: one-wave}\nspec: {waves: [{name: all}]}\n";
const POD: &str = "containers: [{name: run, image: 'registry.example/run:{{ .Values.version }}'}]";

struct Hook {
    is_job: bool,
    events: Vec<&'static str>,
    weight: u64,
    policy: &'static str,
}

struct Chart {
    bundle: String,
    hooks: Vec<Hook>,
    has_label: bool,
    /// Otherwise the move changes its namespace.
    is_renamed: bool,
}

/// The version of each object, by kind and name.
type Objects = BTreeMap<String, String>;

impl Chart {
    fn generate(seed: u64) -> Self {
        let mut state = seed;
        let mut below = |limit: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % limit
        };
        let mut hooks = Vec::new();
        for _ in 0..4 {
            let always = EVENTS[below(4) as usize];
            let events = EVENTS.into_iter().filter(|event| below(5) == 0 || *event == always).collect();
            hooks.push(Hook { is_job: below(5) < 3, events, weight: below(3), policy: POLICIES[below(4) as usize] });
        }
        Self { bundle: format!("chart{seed}"), hooks, has_label: below(2) == 0, is_renamed: below(2) == 0 }
    }

    fn templates(&self) -> String {
        let labels = if self.has_label { "app.kubernetes.io/instance: '{{ .Release.Name }}'" } else { "" };
        let object = |kind: &str, name: &str, annotations: &str, body: &str| {
            let metadata = format!("name: '{{{{ .Release.Name }}}}-{name}'\n  labels: {{ {labels} }}");
            format!(
                "{kind}\nmetadata:\n  {metadata}\n  annotations: {{version: '{{{{ .Values.version }}}}', {annotations} }}\n{body}\n---\n"
            )
        };
        let app = "app: '{{ .Release.Name }}'";
        let spec = format!(
            "spec:\n  selector: {{matchLabels: {{{app}}} }}\n  template:\n    metadata: {{labels: {{{app}}} }}\n    spec: {{{POD}}}"
        );
        let mut text = object("apiVersion: apps/v1\nkind: Deployment", "web", "", &spec);
        for (number, hook) in self.hooks.iter().enumerate() {
            let mut annotations =
                format!("helm.sh/hook: '{}', helm.sh/hook-weight: '{}'", hook.events.join(","), hook.weight);
            if !hook.policy.is_empty() {
                annotations += &format!(", helm.sh/hook-delete-policy: '{}'", hook.policy);
            }
            let job = format!("spec:\n  template:\n    spec: {{restartPolicy: Never, {POD}}}");
            let (kind, body) = if hook.is_job {
                ("apiVersion: batch/v1\nkind: Job", &*job)
            } else {
                ("apiVersion: v1\nkind: ConfigMap", "")
            };
            text += &object(kind, &format!("hook{number}"), &annotations, body);
        }
        text
    }

    /// The release name and the namespace that a tool uses.
    fn place(&self, tool: &str, has_moved: bool) -> (&'static str, String) {
        let release = if has_moved && self.is_renamed { "new" } else { "old" };
        (release, format!("{tool}-{}{}", self.bundle, if has_moved && !self.is_renamed { "-new" } else { "" }))
    }

    fn declare(&self, site: &Site, version: u32, has_moved: bool) -> Result<()> {
        let (release, namespace) = self.place("drover", has_moved);
        let helm = format!("chart: ./chart, releaseName: {release}, values: {{version: {version}}}");
        site.bundle(
            &self.bundle,
            &format!("  namespace: {namespace}\n  rollout: one-wave\n  render: {{helm: {{{helm}}}}}\n"),
        )?;
        site.write(&format!("{}/chart/Chart.yaml", self.bundle), "apiVersion: v2\nname: app\nversion: 1.0.0\n")?;
        site.write(&format!("{}/chart/templates/all.yaml", self.bundle), &self.templates())
    }

    /// `command` is Helm's verb and the arguments after the release name.
    fn helm(&self, site: &Site, has_moved: bool, command: &[&str]) -> Result<()> {
        let (release, namespace) = self.place("helm", has_moved);
        helm(&site.cluster, &[&command[..1], &[release], &command[1..], &["--namespace", &namespace]].concat())
            .map(drop)
    }

    fn deploy_with_helm(&self, site: &Site, version: u32, has_moved: bool) -> Result<()> {
        let folder = site.fleet.repo.dir().join(&self.bundle).join("chart");
        let values = format!("--set=version={version}");
        self.helm(site, has_moved, &["upgrade", &folder.to_string_lossy(), "--install", "--create-namespace", &values])
    }

    /// Whether an object is a hook that stays, and that upgrades change.
    fn is_upgraded_state(&self, object: &str) -> bool {
        self.hooks.iter().enumerate().any(|(number, hook)| {
            object.ends_with(&format!("-hook{number}"))
                && !hook.is_job
                && hook.events.iter().any(|event| event.ends_with("upgrade"))
        })
    }
}

/// A tool's objects for a chart, in both its namespaces.
fn objects(site: &Site, tool: &str, chart: &Chart) -> Result<Objects> {
    let mut found = Objects::new();
    for suffix in ["", "-new"] {
        for (api, kind) in [("api/v1", "configmaps"), ("apis/apps/v1", "deployments"), ("apis/batch/v1", "jobs")] {
            let list = site.cluster.get_raw(&format!("/{api}/namespaces/{tool}-{}{suffix}/{kind}", chart.bundle))?;
            let list: Json = serde_json::from_str(&list.context("no list")?)?;
            for metadata in list["items"].as_array().into_iter().flatten().map(|item| &item["metadata"]) {
                if let (Some(name), Some(version)) =
                    (metadata["name"].as_str(), metadata["annotations"]["version"].as_str())
                {
                    found.insert(format!("{kind}{suffix}/{name}"), version.to_owned());
                }
            }
        }
    }
    Ok(found)
}

/// The Jobs that a tool has created for a chart, in order.
fn hook_runs(site: &Site, tool: &str, chart: &Chart) -> Result<Vec<String>> {
    let prefix = format!("{tool}-{}", chart.bundle);
    let mut writes = site.cluster.audit()?;
    writes.retain(|entry| entry.resource == "jobs" && entry.code == 201 && !entry.uri.contains("dryRun"));
    let runs = writes.iter().filter_map(|entry| {
        let suffix = entry.namespace.strip_prefix(&prefix).filter(|suffix| ["", "-new"].contains(suffix))?;
        Some(format!("{suffix}/{}", entry.name))
    });
    Ok(runs.collect())
}

/// `adjust` turns Helm's objects into those that Drover should have.
fn compare(site: &Site, charts: &[Chart], step: &str, adjust: impl Fn(&Chart, &mut Objects)) -> Result<()> {
    for chart in charts {
        let mut expected = objects(site, "helm", chart)?;
        adjust(chart, &mut expected);
        let expected = (expected, hook_runs(site, "helm", chart)?);
        let found = || Ok((objects(site, "drover", chart)?, hook_runs(site, "drover", chart)?));
        fleet::wait_for_value(&format!("{expected:?}"), found, |found| *found == expected)
            .with_context(|| format!("{step} of {}:\n{}", chart.bundle, chart.templates()))?;
    }
    Ok(())
}

fn deploy(site: &Site, charts: &[Chart], version: u32) -> Result<()> {
    charts.iter().try_for_each(|chart| chart.declare(site, version, false))?;
    site.settle(&format!("version {version}"))?;
    charts.iter().try_for_each(|chart| chart.deploy_with_helm(site, version, false))?;
    compare(site, charts, &format!("version {version}"), |_, _| {})
}

#[test]
#[ignore = "needs an API server and Helm"]
fn charts_with_hooks_behave_as_with_helm() -> Result<()> {
    let mut site = Site::start(Options::full("helm"))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.fleet.start_hub()?;
    site.join(site.cluster.kubeconfig())?;
    site.write("one-wave.drover.yaml", POLICY)?;
    let first: u64 = std::env::var("DROVER_SIM_FIRST").map_or(Ok(1), |first| first.parse())?;
    let charts: Vec<Chart> = (first..first + 6).map(Chart::generate).collect();
    (1..=3).try_for_each(|version| deploy(&site, &charts, version))?;

    for chart in &charts {
        site.fleet.drover(&["rollback", &chart.bundle, "--reason", "comparison"])?;
        chart.helm(&site, false, &["rollback", "2"])?;
    }
    // Hooks that are state go back.
    compare(&site, &charts, "rollback", |chart, objects| {
        objects
            .iter_mut()
            .filter(|(name, _)| chart.is_upgraded_state(name))
            .for_each(|(_, version)| *version = "2".into());
    })?;

    charts.iter().try_for_each(|chart| chart.declare(&site, 4, true))?;
    let commit = site.fleet.repo.commit("move")?;
    for chart in &charts {
        chart.deploy_with_helm(&site, 4, true)?;
        // A move runs no delete hooks.
        chart.helm(&site, false, &["uninstall", "--no-hooks"])?;
        site.fleet.drover(&["rollback", &chart.bundle, "--unpin", "--reason", "comparison"])?;
    }
    let bundles: Vec<&str> = charts.iter().map(|chart| &*chart.bundle).collect();
    settle_with_deletions(&site, &commit, &bundles)?;
    // The hooks of an uninstalled release are deleted.
    compare(&site, &charts, "move", |_, objects| {
        objects.retain(|name, version| version == "4" || !name.contains("hook"))
    })?;

    for chart in &charts {
        chart.helm(&site, true, &["uninstall"])?;
        site.remove(&chart.bundle)?;
    }
    settle_with_deletions(&site, &site.fleet.repo.commit("remove")?, &bundles)?;
    compare(&site, &charts, "removal", |_, objects| objects.retain(|name, _| !name.contains("hook")))?;
    let runs = charts.iter().map(|chart| Ok(hook_runs(&site, "helm", chart)?.len())).sum::<Result<usize>>()?;
    ensure!(runs > charts.len(), "the audit log has only {runs} hook runs");
    Ok(())
}
