//! `make test-upgrade`: a fleet of each earlier release is upgraded in the middle of a rollout.

mod corrections;
mod new_features;
mod restored_hub;
mod withdrawals;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_compat::baseline::{self, Baseline};
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::{Cluster, Options, Program, tools};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;

use crate::new_features::{
    old_spoke_binds_late_values, old_spoke_finishes_the_revert_of_a_change_that_a_freeze_kept_from_it,
};
use crate::withdrawals::withdrawn_releases_stay_out_when_their_rendering_changes;

/// The cluster `dark` is offline during the upgrade and reconnects with its old spoke.
const CLUSTERS: [&str; 3] = ["kube", "memory", "dark"];

const METRICS: [&str; 2] = ["--metrics", "127.0.0.1:0"];

/// Declares a module with every test for one release.
macro_rules! upgrades {
    ($module:ident, $from:expr) => {
        upgrades!(
            $module,
            $from,
            a_fleet_is_upgraded_in_the_middle_of_a_rollout,
            a_write_during_the_upgrade_survives_crashes_of_the_new_replicas,
            withdrawn_releases_stay_out_when_their_rendering_changes,
            old_spoke_learns_of_added_replicas,
            old_spoke_binds_late_values,
            old_spoke_finishes_the_revert_of_a_change_that_a_freeze_kept_from_it,
            old_spoke_works_during_a_ca_overlap_and_moves
        );
    };
    ($module:ident, $from:expr, $($test:ident),+) => {
        mod $module {
            $(
                #[test]
                #[ignore = "needs builds of earlier releases"]
                fn $test() -> anyhow::Result<()> {
                    super::$test($from)
                }
            )+
        }
    };
}

upgrades!(from_c34722b, tests_compat::baseline::C34722B);
upgrades!(from_6432e659, tests_compat::baseline::LEVEL_8);
upgrades!(from_b72b2480, tests_compat::baseline::LEVEL_9);
upgrades!(from_6e50d282, tests_compat::baseline::LEVEL_10);
upgrades!(from_8944408a, tests_compat::baseline::LEVEL_11);
upgrades!(from_444127f0, tests_compat::baseline::LEVEL_12);

struct Upgrade {
    hub: Replicas,
    kube: Cluster,
    old: PathBuf,
    new: PathBuf,
}

fn a_fleet_is_upgraded_in_the_middle_of_a_rollout(from: Baseline) -> Result<()> {
    let mut upgrade = Upgrade::start_old_fleet(from)?;
    let first = upgrade.release_to_canary("one")?;
    upgrade.approve(&first, "first release")?;
    let second = upgrade.release_to_canary("two")?;
    upgrade.back_up()?;
    upgrade.hub.fleet.kill_spoke("dark");
    let (workloads, requests) = (upgrade.workloads()?, upgrade.kube.audit()?.len());
    let (audit, history) = (upgrade.json(&["get", "audit"])?, upgrade.json(&["history", "web"])?);

    upgrade.replicas()?;
    if from.has_current_queries {
        upgrade.query_through_each_replica()?;
    }
    upgrade.spokes(&["kube", "memory"])?;
    upgrade.wait_until_applied(&["kube", "memory"], "main/chart", &second)?;

    // From here on one old spoke talks to the new hub, and so does the old CLI if it can.
    upgrade.hub.fleet.use_programs(if from.has_current_queries { &upgrade.old } else { &upgrade.new });
    upgrade.hub.fleet.use_spoke_of(&upgrade.old);
    upgrade.hub.fleet.start_spoke("dark")?;
    let now = upgrade.json(&["history", "web"])?;
    ensure!(agree(&now, &history), "the history changed from {history:#} to {now:#}");
    upgrade.ensure_audit_contains(&audit)?;
    upgrade.wait_for_approval_hold()?;
    upgrade.approve(&second, "after the upgrade")?;

    let now = upgrade.workloads()?;
    ensure!(now == workloads, "workloads changed from {workloads:#} to {now:#}");
    let disruptive = upgrade.kube.audit()?.split_off(requests).into_iter().filter(|request| {
        let is_ours = request.namespace == "shop" && request.resource != "events";
        is_ours && (request.verb.starts_with("delete") || request.code == 201)
    });
    let disruptive: Vec<_> = disruptive.collect();
    ensure!(disruptive.is_empty(), "the upgrade created or deleted objects: {disruptive:#?}");

    let third = upgrade.release_to_canary("three")?;
    upgrade.approve(&third, "a release by the new hub")?;
    if from.spoke_runs_delete_hooks {
        upgrade.wait_until_applied(&["dark"], "main/chart", &third)?;
    } else {
        // The chart's delete hook needs a newer spoke. That holds the chart alone, until the spoke is upgraded.
        let held = fleet::bundle(&upgrade.hub.fleet.status()?, "dark", "main/chart").map(|chart| chart["hold"].clone());
        ensure!(held.as_ref().is_some_and(|hold| hold["kind"] == "spokeTooOld"), "{held:?}");
    }
    upgrade.hub.fleet.use_programs(&upgrade.new);
    upgrade.spokes(&["dark"])?;
    upgrade.wait_until_applied(&CLUSTERS, "main/chart", &third)?;
    let reasons = ["first release", "after the upgrade", "replica 1", "replica 2", "replica 3"].map(String::from);
    // The hook deleted itself after the first install.
    upgrade.hub.check_consistency(&reasons, &CLUSTERS, &["migrate"])?;
    upgrade.restore_old_backup()?;
    upgrade.ensure_audit_contains(&audit)
}

fn old_spoke_learns_of_added_replicas(from: Baseline) -> Result<()> {
    let mut hub = Replicas::start(1, &[("drover.yaml", tests_wire::hub::DECLARATIONS)])?;
    hub.fleet.use_spoke_of(&baseline::programs(from)?);
    hub.fleet.join_all(&["a"])?;
    hub.grow_and_fail_over("a")
}

/// The old majority accepts a write that the first new replica cannot hear of. The second one brings it along.
fn a_write_during_the_upgrade_survives_crashes_of_the_new_replicas(from: Baseline) -> Result<()> {
    let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
    let fleet = Fleet::with_programs(&old)?;
    fleet.repo.write("drover.yaml", tests_wire::hub::DECLARATIONS)?;
    fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    let mut hub = Replicas::start_in(fleet, 3, &METRICS)?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.kill(1);
    hub.fleet.use_programs(&new);
    hub.start_replica(1)?;
    hub.wait_ready(1)?;
    if from.has_current_queries {
        hub.leader()?;
        let (code, status) = hub.try_drover("hub status")?;
        ensure!(code == 1 && status.contains("not fully upgraded") && !status.contains("hub remove"), "{status}");
    }
    ensure_refusal_by_first_replica(&hub)?;
    hub.fleet.use_programs(&old);
    write_to_log(&hub, "old majority")?;

    hub.fleet.use_programs(&new);
    // Each round gets further: before the election, around the first new entry, and after it.
    for millis in [0, 500, 1_000, 2_000, 4_000] {
        [1, 2].into_iter().for_each(|replica| hub.kill(replica));
        [1, 2].into_iter().try_for_each(|replica| hub.start_replica(replica))?;
        std::thread::sleep(Duration::from_millis(millis));
    }
    hub.wait_ready(2)?;
    write_to_log(&hub, "new majority")?;
    let (code, status) = hub.try_drover("hub status")?;
    ensure!(code == 1 && status.contains("another release"), "{status}");

    hub.kill(3);
    hub.start_replica(3)?;
    hub.wait_ready(3)?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    hub.fleet.drover(&["wait", "--commit", &hub.fleet.repo.commit("two")?, "--timeout=2m"])?;
    hub.check_consistency(&["old majority".into(), "new majority".into()], &["a", "b"], &[])
}

fn ensure_refusal_by_first_replica(hub: &Replicas) -> Result<()> {
    let mut context: Json = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    context["addresses"] = json!([format!("127.0.0.1:{}", std::fs::read_to_string(hub.dir(1).join("port"))?)]);
    let path = hub.fleet.dir().join("first-replica.json");
    std::fs::write(&path, context.to_string())?;
    for line in ["get clusters", "freeze --all --for 1h --reason outage"] {
        let mut command = hub.fleet.command("drover");
        // An empty cache, which knows no other address.
        command.args(line.split(' ')).env("DROVER_CONTEXT", &path).env("XDG_CACHE_HOME", hub.fleet.dir().join("empty"));
        let error = fleet::run(command).err().with_context(|| format!("the new replica has served `{line}`"))?;
        ensure!(error.to_string().contains("this replica is upgraded"), "{error}");
    }
    Ok(())
}

fn write_to_log(hub: &Replicas, reason: &str) -> Result<()> {
    hub.leader()?;
    hub.fleet.drover(&["cluster", "join-token", "--cluster", "unused", "--reason", reason]).map(drop)
}

/// Whether two outputs are equal in the keys that both have. Another release's CLI adds and removes some.
fn agree(one: &Json, other: &Json) -> bool {
    match (one, other) {
        (Json::Object(one), Json::Object(other)) => {
            let mut shared = one.iter().filter_map(|(key, value)| Some((value, other.get(key)?))).peekable();
            shared.peek().is_some() && shared.all(|(one, other)| agree(one, other))
        }
        (Json::Array(one), Json::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| agree(one, other))
        }
        _ => one == other,
    }
}

fn old_spoke_works_during_a_ca_overlap_and_moves(from: Baseline) -> Result<()> {
    let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
    let mut fleet = Fleet::new()?;
    fleet.repo.write("drover.yaml", tests_wire::hub::DECLARATIONS)?;
    fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    fleet.repo.commit("one")?;
    fleet.start_hub()?;
    fleet.use_spoke_of(&old);
    fleet.join_all(&["a"])?;
    let old_context = std::fs::read(fleet.context())?;
    fleet.drover(&["hub", "rotate-ca"])?;

    if from.has_current_queries {
        std::fs::write(fleet.context(), old_context)?;
        fleet.use_programs(&old);
    }
    fleet.kill_spoke("a");
    fleet.start_spoke("a")?;
    fleet.join_all(&["b"])?;
    fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let commit = fleet.repo.commit("two")?;
    let is_applied = |one: &Json| one["commit"] == commit && one["sync"] == "Applied";
    fleet.wait("the old spoke to deploy", |status| fleet::bundle(status, "a", "main/web").is_some_and(is_applied))?;

    fleet.use_programs(&new);
    if !from.spoke_follows_ca_rotation {
        let refused = fleet.drover(&["hub", "rotate-ca", "--finish"]).err().context("the old spoke was cut off")?;
        ensure!(refused.to_string().contains("old CA: a;"), "{refused}");
        fleet.kill_spoke("a");
        fleet.start_spoke("a")?;
    }
    fleet::wait_for("the spoke to move", || Ok(fleet.drover(&["hub", "rotate-ca", "--finish"]).is_ok()))?;
    // An old spoke that joined during the overlap has the new CA.
    fleet.repo.write("web/web.yaml", &config_map("web", "three"))?;
    let commit = fleet.repo.commit("three")?;
    let has_commit = |status: &Json, name| {
        fleet::bundle(status, name, "main/web").is_some_and(|one| one["commit"] == commit && one["sync"] == "Applied")
    };
    fleet.wait("both spokes to deploy", |status| has_commit(status, "a") && has_commit(status, "b")).map(drop)
}

/// The old release recorded each rollout's content, but not its variables.
#[test]
#[ignore = "needs builds of earlier releases"]
fn rollback_to_a_commit_of_6432e659_is_exact_or_refused() -> Result<()> {
    roll_back_to_commits_of(baseline::LEVEL_8).map(drop)
}

#[test]
#[ignore = "needs builds of earlier releases"]
fn rollback_to_a_commit_of_b72b2480_is_exact() -> Result<()> {
    let refusals = roll_back_to_commits_of(baseline::LEVEL_9)?;
    ensure!(refusals.is_empty(), "{refusals:#?}");
    Ok(())
}

/// Checks that each rollback is exact or changes nothing, and returns the refusals.
fn roll_back_to_commits_of(from: Baseline) -> Result<Vec<String>> {
    let cluster = Cluster::start(Options::bare("kube"))?;
    let mut fleet = Fleet::with_programs(&baseline::programs(from)?)?;
    fleet.repo.write("rollout.drover.yaml", &fleet::AT_ONCE.replace("[{}]", "[{name: all}]"))?;
    let release = |fleet: &Fleet, content: &str, tag: &str| {
        let declarations = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: kube}}\n---\n\
             apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\n\
             spec: {{path: web, namespace: shop, variables: {{tag: {{default: '{tag}'}}}}, targets: [{{selector: {{}}}}]}}\n"
        );
        fleet.repo.write("drover.yaml", &declarations)?;
        fleet.repo.write("web/web.yaml", &config_map("web", &format!("{content}:${{tag}}")))?;
        fleet.repo.commit(tag)
    };
    let live = || cluster.kubectl_text(["get", "configmap", "web", "-n=shop", "-o=jsonpath={.data.*}"], "");
    release(&fleet, "first", "1.0")?;
    fleet.start_hub()?;
    fleet.join("kube", Backend::Kube(cluster.kubeconfig()))?;
    let mut targets = Vec::new();
    // Some releases change only the variable, and others the content too.
    for (content, tag) in [("first", "1.0"), ("first", "1.1"), ("first", "1.2"), ("second", "2.0"), ("third", "3.0")] {
        let commit = release(&fleet, content, tag)?;
        fleet.drover(&["wait", "--commit", &commit, "--timeout=4m"])?;
        targets.push((commit, format!("{content}:{tag}")));
    }

    fleet.kill_hub();
    fleet.use_programs(&fleet::programs_dir()?);
    fleet.start_hub()?;
    let mut expected = live()?;
    ensure!(expected == "third:3.0", "{expected}");
    let mut refusals = Vec::new();
    // A rollback is never a step forward.
    for (commit, content) in targets[1..4].iter().rev() {
        match fleet.drover(&["rollback", "web", "--to", commit]) {
            Ok(_) => content.clone_into(&mut expected),
            Err(error) if error.to_string().contains("exit status: 1") => refusals.push(error.to_string()),
            Err(error) => return Err(error.context("not a refusal")),
        }
        let is_idle = |status: &Json| {
            let bundle = fleet::bundle(status, "kube", "main/web");
            status["clusters"][0]["connected"] == true && bundle.is_some_and(|bundle| bundle["sync"] == "Applied")
        };
        fleet::wait_for("the rollback to end", || {
            let rollout: Json = serde_json::from_str(&fleet.drover(&["rollout", "describe", "web", "-o", "json"])?)?;
            Ok(rollout["state"] == "done" && is_idle(&fleet.status()?))
        })?;
        let found = live()?;
        ensure!(found == expected, "the cluster has {found} after a rollback to {content}");
    }
    Ok(refusals)
}

impl Upgrade {
    fn start_old_fleet(from: Baseline) -> Result<Self> {
        let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
        let kube = Cluster::start(Options::full("kube"))?;
        let fleet = Fleet::with_programs(&old)?;
        fleet.repo.copy(&tests_compat::checkout().join("tests/compat/upgrade-repository"))?;
        fleet.repo.write("web/settings.yaml", &settings("one"))?;
        let helm = tools::program(Program::Helm)?;
        let mut hub = Replicas::start_in(fleet, 3, &[["--helm", &helm.to_string_lossy()], METRICS].concat())?;
        hub.fleet.join("kube", Backend::Kube(kube.kubeconfig()))?;
        hub.fleet.join_all(&["memory", "dark"])?;
        let upgrade = Self { hub, kube, old, new };
        let head = upgrade.hub.fleet.repo.git(&["rev-parse", "HEAD"])?;
        upgrade.wait_until_applied(&CLUSTERS, "main/chart", head.trim())?;
        // The other clusters await an approval.
        upgrade.wait_until_applied(&["kube"], "main/web", head.trim())?;
        Ok(upgrade)
    }

    fn release_to_canary(&self, version: &str) -> Result<String> {
        self.hub.fleet.repo.write("web/settings.yaml", &settings(version))?;
        let commit = self.hub.fleet.repo.commit(version)?;
        self.wait_until_applied(&["kube"], "main/web", &commit)?;
        self.wait_for_approval_hold()?;
        Ok(commit)
    }

    fn wait_for_approval_hold(&self) -> Result<()> {
        let is_held = |status: &Json| {
            fleet::bundle(status, "memory", "main/web").is_some_and(|bundle| bundle["hold"]["kind"] == "approval")
        };
        self.hub.fleet.wait("the second wave to wait for approval", is_held).map(drop)
    }

    fn approve(&self, commit: &str, reason: &str) -> Result<()> {
        self.hub.fleet.drover(&["rollout", "approve", "web", "--reason", reason])?;
        self.wait_until_applied(&CLUSTERS, "main/web", commit)?;
        fleet::wait_for("the rollout to end", || Ok(self.json(&["rollout", "describe", "web"])?["state"] == "done"))
    }

    fn wait_until_applied(&self, clusters: &[&str], bundle: &str, commit: &str) -> Result<()> {
        let is_applied = |one: &Json| {
            one["commit"] == commit && one["sync"] == "Applied" && one["health"] == "Healthy" && one["hold"].is_null()
        };
        let everywhere = |status: &Json| {
            clusters.iter().all(|cluster| fleet::bundle(status, cluster, bundle).is_some_and(is_applied))
        };
        self.hub.fleet.wait(&format!("{bundle} at {commit} in {clusters:?}"), everywhere).map(drop)
    }

    /// Follows the guide: one replica at a time, and the next once it is ready. A majority accepts a write at each step.
    fn replicas(&mut self) -> Result<()> {
        for replica in 1..=3 {
            self.hub.stop(replica)?;
            self.hub.fleet.use_programs(&self.new);
            self.hub.start_replica(replica)?;
            self.hub.wait_ready(replica)?;
            self.hub.fleet.use_programs(if replica == 1 { &self.old } else { &self.new });
            write_to_log(&self.hub, &format!("replica {replica}"))?;
        }
        self.hub.wait_converged()
    }

    /// Asks an old spoke with the old CLI.
    fn query_through_each_replica(&mut self) -> Result<()> {
        self.hub.fleet.use_programs(&self.old);
        let path = self.hub.fleet.dir().join("one-replica.json");
        let mut context: Json = serde_json::from_slice(&std::fs::read(self.hub.fleet.context())?)?;
        for replica in self.hub.members()? {
            context["addresses"] = json!([replica["address"]]);
            let succeeds = |verb: &[&str]| {
                std::fs::write(&path, context.to_string())?;
                let mut command = self.hub.fleet.command("drover");
                command.args(verb).args(["memory", "main/web"]).env("DROVER_CONTEXT", &path);
                anyhow::Ok(fleet::run(command).is_ok())
            };
            fleet::wait_for("a diff from the old spoke", || succeeds(&["diff"]))?;
            fleet::wait_for("an object list from the old spoke", || succeeds(&["get", "objects"]))?;
        }
        self.hub.fleet.use_programs(&self.new);
        Ok(())
    }

    fn spokes(&mut self, clusters: &[&str]) -> Result<()> {
        let fleet = &mut self.hub.fleet;
        for cluster in clusters {
            fleet.kill_spoke(cluster);
            fleet::wait_for("the spoke to disconnect", || Ok(fleet.cluster(cluster)?["connected"] == false))?;
            fleet.start_spoke(cluster)?;
            fleet::wait_for("the spoke to reconnect", || Ok(fleet.cluster(cluster)?["connected"] == true))?;
        }
        Ok(())
    }

    /// An old replica refuses the backup while it is still fetching content.
    fn back_up(&self) -> Result<()> {
        fleet::wait_for("a backup", || match self.hub.back_up("backup") {
            Err(error) if error.to_string().contains("this replica lacks") => Ok(false),
            result => result.map(|()| true),
        })
    }

    /// Replaces all replicas with one new hub, restored from the backup that the old release wrote.
    fn restore_old_backup(&mut self) -> Result<()> {
        (1..=3).for_each(|replica| self.hub.kill(replica));
        let fleet = &mut self.hub.fleet;
        CLUSTERS.iter().for_each(|cluster| fleet.kill_spoke(cluster));
        fleet.use_programs(&self.new);
        std::fs::remove_dir_all(fleet.hub_dir())?;
        std::fs::remove_file(fleet.context())?;
        let mut restore = fleet.command("drover-hub");
        restore.current_dir(fleet.dir()).args(["restore", "backup", "--dir", "hub", "--advertise", "127.0.0.1:0"]);
        restore.arg("--context").arg(fleet.context());
        fleet::run(restore)?;
        fleet.start_hub()?;
        fleet.drover(&["hub", "resume"])?;
        CLUSTERS.iter().try_for_each(|cluster| fleet.cluster(cluster).map(drop))
    }

    fn ensure_audit_contains(&self, before: &Json) -> Result<()> {
        let now = self.json(&["get", "audit"])?;
        let (before, now) = (before["audit"].as_array(), now["audit"].as_array());
        let (before, now) = before.zip(now).filter(|(before, _)| !before.is_empty()).context("no audit trail")?;
        // The CLI of 0.1.0 has other names for these.
        let said = |record: &Json| {
            [("actor", "who"), ("reason", "why")]
                .map(|(key, old_key)| record.get(key).unwrap_or(&record[old_key]).clone())
        };
        let keeps = |(now, old): (&Json, &Json)| agree(now, old) && said(now) == said(old);
        ensure!(
            now.windows(before.len()).any(|part| part.iter().zip(before).all(keeps)),
            "the audit trail {before:#?} became {now:#?}"
        );
        Ok(())
    }

    /// The uid and pod template of everything in the real cluster, once old pods have terminated.
    fn workloads(&self) -> Result<Json> {
        fleet::wait_for("old pods to terminate", || {
            Ok(self
                .kube
                .kubectl_text(["get", "pods", "-n", "shop", "-l", "app=web", "-o", "name"], "")?
                .lines()
                .count()
                == 1)
        })?;
        let kinds = "deployments,replicasets,pods,jobs,configmaps,serviceaccounts";
        let list: Json =
            serde_json::from_str(&self.kube.kubectl_text(["get", kinds, "-n", "shop", "-o", "json"], "")?)?;
        let items = list["items"].as_array().context("kubectl printed no list")?;
        ensure!(items.iter().any(|item| item["kind"] == "Job"), "no hook ran");
        let summary =
            |item: &Json| json!([item["metadata"]["name"], item["metadata"]["uid"], item["spec"]["template"]]);
        Ok(items.iter().map(summary).collect())
    }

    fn json(&self, args: &[&str]) -> Result<Json> {
        Ok(serde_json::from_str(&self.hub.fleet.drover(&[args, &["-o", "json"]].concat())?)?)
    }
}

/// The variable puts a digest of the ConfigMap into the pod template, which an upgrade must not change.
fn settings(version: &str) -> String {
    config_map("settings", &format!("{version} in ${{cluster.name}}"))
}
