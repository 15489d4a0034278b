//! `make test-upgrade`: a fleet of each earlier release is upgraded in the middle of a rollout.

mod corrections;
mod new_features;
mod restored_hub;
mod withdrawals;

use std::path::PathBuf;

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

/// Declares a module with every test for one release.
macro_rules! upgrades {
    ($module:ident, $from:expr) => {
        upgrades!(
            $module,
            $from,
            a_fleet_is_upgraded_in_the_middle_of_a_rollout,
            replicas_of_two_releases_form_a_quorum_with_either_as_leader,
            withdrawn_releases_stay_out_when_their_rendering_changes,
            old_spoke_learns_of_added_replicas,
            old_spoke_binds_late_values,
            old_spoke_finishes_the_revert_of_a_change_that_a_freeze_kept_from_it,
            old_spoke_and_cli_work_during_a_ca_overlap_and_the_spoke_moves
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

    upgrade.replicas(from)?;
    upgrade.spokes(&["kube", "memory"])?;
    upgrade.wait_until_applied(&["kube", "memory"], "main/chart", &second)?;

    // From here on the old CLI and one old spoke talk to the new hub.
    upgrade.hub.fleet.use_programs(&upgrade.old);
    ensure!(upgrade.json(&["history", "web"])? == history, "the history changed; it was {history:#}");
    upgrade.ensure_audit_contains(&audit)?;
    upgrade.hub.fleet.start_spoke("dark")?;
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
    let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
    let mut hub = Replicas::start(1, &[("drover.yaml", tests_wire::hub::DECLARATIONS)])?;
    hub.fleet.use_programs(&old);
    hub.fleet.join_all(&["a"])?;
    hub.fleet.use_programs(&new);
    hub.grow_and_fail_over("a")
}

/// Replica 1 is upgraded and replica 2 is not. With replica 3 down, each needs the other's vote and log.
fn replicas_of_two_releases_form_a_quorum_with_either_as_leader(from: Baseline) -> Result<()> {
    let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
    let fleet = Fleet::with_programs(&old)?;
    fleet.repo.write("drover.yaml", tests_wire::hub::DECLARATIONS)?;
    fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    let mut hub = Replicas::start_in(fleet, 3, &[])?;
    let start = |hub: &mut Replicas, replica| {
        hub.fleet.use_programs(if replica == 1 { &new } else { &old });
        let started = hub.start_replica(replica);
        hub.fleet.use_programs(&old);
        started
    };
    let mut written = Vec::new();
    let mut write = |hub: &Replicas, reason: String| {
        hub.leader()?;
        hub.fleet.drover(&["cluster", "join-token", "--cluster", "unused", "--reason", &reason])?;
        written.push(reason);
        anyhow::Ok(())
    };
    hub.stop(1)?;
    start(&mut hub, 1)?;
    for (leader, follower) in [(1, 2), (2, 1)] {
        hub.wait_converged()?;
        // The follower misses a write, so it cannot win the next election.
        hub.kill(follower);
        write(&hub, format!("without {follower}"))?;
        hub.kill(3);
        hub.kill(leader);
        start(&mut hub, leader)?;
        start(&mut hub, follower)?;
        ensure!(hub.leader()? == leader, "replica {follower} leads without an acknowledged write");
        write(&hub, format!("{leader} leads {follower}"))?;
        start(&mut hub, 3)?;
        hub.wait_converged()?;
        // A stopping leader hands over to a successor, unless one of the two predates transfers.
        hub.stop(leader)?;
        write(&hub, format!("after {leader} has stopped"))?;
        start(&mut hub, leader)?;
    }
    hub.check_consistency(&written, &[], &[])
}

fn old_spoke_and_cli_work_during_a_ca_overlap_and_the_spoke_moves(from: Baseline) -> Result<()> {
    let (old, new) = (baseline::programs(from)?, fleet::programs_dir()?);
    let mut fleet = Fleet::with_programs(&old)?;
    fleet.repo.write("drover.yaml", tests_wire::hub::DECLARATIONS)?;
    fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
    fleet.repo.commit("one")?;
    fleet.use_programs(&new);
    fleet.start_hub()?;
    fleet.use_programs(&old);
    fleet.join_all(&["a"])?;
    let old_context = std::fs::read(fleet.context())?;
    fleet.use_programs(&new);
    fleet.drover(&["hub", "rotate-ca"])?;

    std::fs::write(fleet.context(), old_context)?;
    fleet.use_programs(&old);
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
    for (commit, content) in &targets[1..4] {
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
        let mut hub = Replicas::start_in(fleet, 3, &["--helm", &tools::program(Program::Helm)?.to_string_lossy()])?;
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

    /// Restarts one replica at a time with the new program, and writes to the log and queries a spoke in each mixed state.
    fn replicas(&mut self, from: Baseline) -> Result<()> {
        for replica in 1..=3 {
            self.hub.stop(replica)?;
            self.hub.fleet.use_programs(&self.new);
            self.hub.start_replica(replica)?;
            // The CLI is upgraded after the hub.
            self.hub.fleet.use_programs(&self.old);
            self.hub.leader()?;
            let reason = format!("replica {replica}");
            self.hub.fleet.drover(&["cluster", "join-token", "--cluster", "unused", "--reason", &reason])?;
            self.hub.wait_converged()?;
            self.query_through_each_replica(from)?;
        }
        Ok(())
    }

    /// Uses the old CLI, which works with replicas of both releases.
    fn query_through_each_replica(&mut self, from: Baseline) -> Result<()> {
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
            if from.lists_objects {
                fleet::wait_for("an object list from the old spoke", || succeeds(&["get", "objects"]))?;
            }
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
        let path = self.hub.fleet.dir().join("backup");
        let path = path.to_string_lossy();
        // The CLI of an old release has no such flag.
        let help = self.hub.fleet.drover(&["hub", "backup", "--help"])?;
        let flag = help.contains("--unencrypted").then_some("--unencrypted");
        let arguments: Vec<&str> = ["hub", "backup", &path].into_iter().chain(flag).collect();
        fleet::wait_for("a backup", || match self.hub.fleet.drover(&arguments) {
            Err(error) if error.to_string().contains("this replica lacks") => Ok(false),
            result => result.map(|_| true),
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
        // A newer CLI may add keys.
        let keeps = |(now, old): (&Json, &Json)| {
            old.as_object().is_some_and(|old| old.iter().all(|(key, value)| now.get(key) == Some(value)))
        };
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
