//! The set-up of these tests: the clusters `dev`, `s1` and `s2`, and a ConfigMap `web` whose value is its version.

use std::fmt::Debug;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_memory::Memory;
use tests_tools::fleet::{self, Fleet};
use tests_tools::{Program, process, tools};
use tests_wire::hub::config_map;

pub(super) use crate::notifications::document;

pub(super) const STORES: [&str; 2] = ["s1", "s2"];
pub(super) const CLUSTERS: &str = "clusters.drover.yaml";
pub(super) const BUNDLES: &str = "web/drover.yaml";

/// Policies: one wave; a manual stage; and one bundle for `dev` and, after an approval, the stores.
pub(super) const AUTOMATIC: &str = "waves: [{name: all}], onFailure: rollback";
pub(super) const MANUAL: &str = "waves: [{name: canary, take: 1, approval: required}, {name: rest}]";
pub(super) const DEV_FIRST: &str =
    "waves: [{name: dev, selector: {matchLabels: {env: dev}}, soak: 0s}, {name: stores, approval: required}]";

/// A chart's template that has one generated value in two places.
pub(super) const SECRET: &str = "{{- $password := randAlphaNum 12 }}\napiVersion: v1\nkind: Secret\nmetadata: {name: db}\n\
    data:\n  password: {{ b64enc $password }}\n  url: {{ printf `pg://%s` $password | b64enc }}\n";

/// No test waits for a timer, so a longer wait means that the fleet is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(90);

/// Its variable `id` and its label `name` are its name.
pub(super) fn cluster(name: &str, env: &str) -> String {
    document("Cluster", &format!("{name}, labels: {{name: {name}, env: {env}}}"), &format!("variables: {{id: {name}}}"))
}

/// The stages `NAME-dev` and `NAME-prod`, with the policies `dev` and `prod`. In `fields`, `ENV` is the stage.
pub(super) fn stages(name: &str, fields: &str) -> String {
    let stage = |env: &str, link: &str| {
        let spec = "namespace: shop, rollout: ENV, targets: [{selector: {matchLabels: {env: ENV}}}]";
        document("Bundle", &format!("{name}-{env}"), &format!("{link}{spec}, {fields}").replace("ENV", env))
    };
    stage("dev", "") + &stage("prod", &format!("promotedFrom: {name}-dev, "))
}

/// The bundle `web` for all clusters, with the policy `prod`.
pub(super) fn single(fields: &str) -> String {
    document("Bundle", "web", &format!("namespace: shop, rollout: prod, targets: [{{selector: {{}}}}], {fields}"))
}

pub(super) struct Shop {
    pub(super) fleet: Fleet,
}

/// Changes to the repository.
impl Shop {
    /// Writes version 1, with automatic policies.
    pub(super) fn new(bundles: &str) -> Result<Self> {
        let shop = Self { fleet: Fleet::new()? };
        shop.write(CLUSTERS, &[cluster("dev", "dev"), cluster("s1", "prod"), cluster("s2", "prod")].concat())?;
        shop.write(BUNDLES, bundles)?;
        shop.policy("dev", AUTOMATIC)?;
        shop.policy("prod", AUTOMATIC)?;
        shop.version("1")?;
        Ok(shop)
    }

    /// Two stages that run version 1. Production has this policy from the next commit on.
    pub(super) fn pipeline(production: &str) -> Result<Self> {
        Self::new(&stages("web", ""))?.start(production)
    }

    /// Turns a folder into a chart with one more template.
    pub(super) fn chart(&mut self, folder: &str, template: &str) -> Result<()> {
        self.fleet.hub_args(&["--helm", &tools::program(Program::Helm)?.to_string_lossy()]);
        self.write(&format!("{folder}/Chart.yaml"), "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
        self.write(&format!("{folder}/templates/more.yaml"), template)
    }

    pub(super) fn write(&self, path: &str, text: &str) -> Result<()> {
        self.fleet.repo.write(path, text)
    }

    pub(super) fn edit(&self, path: &str, old: &str, new: &str) -> Result<()> {
        let text = fs::read_to_string(self.fleet.repo.dir().join(path))?;
        ensure!(text.contains(old), "{path} lacks {old:?}");
        self.write(path, &text.replace(old, new))
    }

    /// The first wave has no soak unless it names one, so that no test waits for the default minute.
    pub(super) fn policy(&self, name: &str, spec: &str) -> Result<()> {
        let first = spec.split_once("waves: [{").and_then(|(_, waves)| waves.split("}, {").next());
        let is_default = first.is_some_and(|wave| !wave.contains("soak:") && !wave.starts_with('}'));
        let spec = &if is_default { spec.replacen("waves: [{", "waves: [{soak: 0s, ", 1) } else { spec.to_owned() };
        self.write(&format!("{name}.drover.yaml"), &document("RolloutPolicy", name, spec))
    }

    pub(super) fn version(&self, version: &str) -> Result<()> {
        self.write("web/templates/web.yaml", &config_map("web", version))
    }

    /// Commits, and waits until the hub has published the commit.
    pub(super) fn push(&self) -> Result<String> {
        let commit = self.fleet.repo.commit("change")?;
        self.until("the publish", || Ok(self.fleet.status()?["sources"][0]["commit"].take()), |head| *head == commit)?;
        Ok(commit)
    }

    pub(super) fn release(&self, version: &str) -> Result<String> {
        self.version(version)?;
        self.push()
    }
}

/// An operator's actions.
impl Shop {
    /// Deploys the repository. Production has this policy from the next commit on.
    pub(super) fn start(mut self, production: &str) -> Result<Self> {
        self.fleet.repo.commit("first")?;
        self.fleet.start_hub()?;
        self.fleet.join_all(&["dev", "s1", "s2"])?;
        self.finish()?;
        self.policy("prod", production)?;
        Ok(self)
    }

    /// Runs a command that must succeed.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        self.fleet.drover(&Vec::from_iter(line.split(' ')))
    }

    /// Runs a command that takes the repository's folder.
    pub(super) fn in_checkout(&self, args: &[&str]) -> Result<String> {
        let mut command = self.fleet.command("drover");
        command.args(args).arg(self.fleet.repo.dir()).env("PATH", tools::path_with(&[Program::Helm])?);
        fleet::run(command)
    }

    /// Commits a version on a rewritten branch, and approves the rewind.
    pub(super) fn release_rewritten(&self, version: &str) -> Result<()> {
        self.version(version)?;
        let approval = format!("source approve main --head {}", self.fleet.repo.commit("rewritten")?);
        self.until("the rewind", || Ok(self.run(&approval)), Result::is_ok).map(drop)
    }

    /// All that a command prints, whether or not it succeeds.
    pub(super) fn output(&self, line: &str) -> Result<String> {
        let mut command = self.fleet.command("drover");
        command.args(line.split(' ')).env("DROVER_CONTEXT", self.fleet.context());
        let output = process::output(command)?;
        Ok(String::from_utf8([output.stderr, output.stdout].concat())?)
    }

    pub(super) fn json(&self, line: &str) -> Result<Json> {
        Ok(serde_json::from_str(&self.run(&format!("{line} -o json"))?)?)
    }

    pub(super) fn approve(&self, bundle: &str) -> Result<()> {
        self.await_approval(bundle)?;
        self.run(&format!("rollout approve {bundle}")).map(drop)
    }

    /// Declares a store and starts its spoke.
    pub(super) fn open_store(&mut self, name: &str) -> Result<()> {
        self.write(&format!("{name}.drover.yaml"), &cluster(name, "prod"))?;
        self.push()?;
        self.fleet.join_all(&[name])
    }

    pub(super) fn back_up(&self) -> Result<String> {
        let file = self.fleet.dir().join("backup").to_string_lossy().into_owned();
        self.fleet.drover(&["hub", "backup", "--unencrypted", &file])?;
        Ok(file)
    }

    /// Replaces the hub, and resumes it once all clusters have reported.
    pub(super) fn restore(&mut self, backup: &str) -> Result<()> {
        crate::recovery::restore(&mut self.fleet, backup)?;
        let head = self.fleet.repo.git(&["rev-parse", "HEAD"])?;
        self.fleet.wait("all clusters to report", |status| {
            status["recovery"]["unreported_clusters"] == 0 && status["sources"][0]["commit"] == head.trim()
        })?;
        self.run("hub resume").map(drop)
    }
}

/// Observations.
impl Shop {
    pub(super) fn until<T: Debug>(
        &self,
        what: &str,
        read: impl FnMut() -> Result<T>,
        is_met: impl Fn(&T) -> bool,
    ) -> Result<T> {
        let start = Instant::now();
        let value = fleet::wait_for_value(what, read, |value| is_met(value) || start.elapsed() > STUCK_AFTER)?;
        ensure!(is_met(&value), "timed out waiting for {what}; found {value:?}\n{}", self.overview()?);
        Ok(value)
    }

    fn overview(&self) -> Result<String> {
        Ok(self.output("rollout list -o wide")? + &self.output("status -o wide")?)
    }

    /// Waits until the head is deployed everywhere.
    pub(super) fn finish(&self) -> Result<()> {
        let head = self.fleet.repo.git(&["rev-parse", "HEAD"])?;
        self.run(&format!("wait --commit {} --timeout {}s", head.trim(), STUCK_AFTER.as_secs()))?;
        self.come_to_rest()
    }

    pub(super) fn await_approval(&self, bundle: &str) -> Result<()> {
        let is_waiting = |row: &str| row.contains(&format!("/{bundle} ")) && row.contains("awaiting approval");
        let what = format!("{bundle} to need approval");
        self.until(&what, || self.run("rollout list"), |list| list.lines().any(is_waiting)).map(drop)
    }

    /// Waits until a command prints `text`.
    pub(super) fn await_output(&self, line: &str, text: &str) -> Result<String> {
        self.until(&format!("`{line}` to print {text:?}"), || self.output(line), |output| output.contains(text))
    }

    /// Reads a copy of the cluster's storage, so that its spoke keeps running. Null if the object does not exist.
    pub(super) fn object(&self, cluster: &str, kind: &str, name: &str) -> Result<Json> {
        let copy = tempfile::tempdir()?;
        fs::copy(self.fleet.spoke_dir(cluster).join("cluster/cluster.journal"), copy.path().join("cluster.journal"))?;
        let (namespace, name) = name.split_once('/').unwrap_or(("shop", name));
        let version = if kind == "Deployment" { "apps/v1" } else { "v1" };
        let identity = Identity { kind: GroupKind::of(version, kind), namespace: namespace.into(), name: name.into() };
        Ok(Memory::open(copy.path(), cluster)?.with_state(|state, _| state.object(&identity)).unwrap_or_default())
    }

    /// The value of a ConfigMap; empty if there is none.
    pub(super) fn value(&self, cluster: &str, name: &str) -> Result<String> {
        Ok(self.object(cluster, "ConfigMap", name)?["data"]["key"].as_str().unwrap_or_default().to_owned())
    }

    /// The data of the [`SECRET`].
    pub(super) fn secret(&self, cluster: &str) -> Result<Json> {
        let read = || Ok(self.object(cluster, "Secret", "db")?["data"].take());
        self.until(&format!("the Secret in {cluster}"), read, Json::is_object)
    }

    /// Waits until the clusters run a version.
    pub(super) fn reaches(&self, clusters: &[&str], version: &str) -> Result<()> {
        for cluster in clusters {
            self.until(&format!("{version} in {cluster}"), || self.value(cluster, "web"), |found| found == version)?;
        }
        Ok(())
    }

    /// Checks the first version that a new cluster gets.
    pub(super) fn installs(&self, cluster: &str, version: &str) -> Result<()> {
        let found = self.until("the first install", || self.value(cluster, "web"), |found| !found.is_empty())?;
        ensure!(found == version, "{cluster} installed {found}, not {version}\n{}", self.overview()?);
        self.keeps(&[cluster], version)
    }

    /// Checks that the clusters run a version once nothing moves any more.
    pub(super) fn keeps(&self, clusters: &[&str], version: &str) -> Result<()> {
        self.come_to_rest()?;
        for cluster in clusters {
            let found = self.value(cluster, "web")?;
            ensure!(found == version, "{cluster} runs {found:?}, not {version:?}\n{}", self.overview()?);
        }
        Ok(())
    }

    /// Waits until every spoke has acted on its assignments, and two further log entries have led to no new one.
    pub(super) fn come_to_rest(&self) -> Result<()> {
        let mut rounds = Vec::new();
        let read = || {
            self.run("cluster join-token --cluster unused")?;
            rounds.push(self.idle_generations()?);
            Ok(rounds.last_chunk::<3>().cloned())
        };
        let is_stable = |last: &[Option<Json>; 3]| last.iter().all(|round| round.is_some() && *round == last[0]);
        self.until("the fleet to rest", read, |last| last.as_ref().is_some_and(is_stable)).map(drop)
    }

    /// `None` while the hub renders or a spoke is busy.
    fn idle_generations(&self) -> Result<Option<Json>> {
        let list = self.json("get clusters")?;
        let clusters = list["clusters"].as_array().context("no clusters")?;
        let is_delivered = clusters.iter().all(|cluster| cluster["acked_generation"] == cluster["generation"]);
        let status = self.fleet.status()?;
        let bundles = status["clusters"].as_array().into_iter().flatten().filter_map(|row| row["bundles"].as_array());
        let is_applied = bundles.flatten().all(|bundle| bundle["sync"] == "Applied" || !bundle["hold"].is_null());
        let is_rendered = !status["sources"].to_string().contains(hub_core::per_cluster::STILL_RENDERING);
        let generations = Vec::from_iter(clusters.iter().map(|cluster| &cluster["generation"]));
        Ok((is_delivered && is_applied && is_rendered).then(|| json!(generations)))
    }
}
