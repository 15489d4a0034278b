//! Tests the verdict on a resource by the workloads behind it. The tests play its operator.

use proto_model::Health;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, NoEvidence, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{SHOP, Shop, deployment, of_kind, ready, starting};
use crate::backend::DiffPolicy;
use crate::object::health::pods::tests::{crash_loop, pod, running};
use crate::port::Reason;

fn resource(api_version: &str, kind: &str, spec: Json) -> Json {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "main", "namespace": "shop"}, "spec": spec})
}

/// A kind that no health rule knows, and that never gets a status.
fn cache(version: u32) -> [Json; 1] {
    [resource("example.com/v1", "Cache", json!({"version": version}))]
}

impl Shop {
    fn reference(&mut self, name: &str) -> Json {
        let stored = self.world.object_mut(name);
        json!([{"apiVersion": stored.manifest["apiVersion"], "kind": stored.manifest["kind"], "name": name, "uid": stored.uid}])
    }

    /// Creates or updates a workload of the resource `main`.
    fn operate(&mut self, mut workload: Json, containers: &[Json]) -> &mut Self {
        workload["metadata"]["ownerReferences"] = self.reference("main");
        self.put_workload(workload, containers)
    }

    fn put_workload(&mut self, workload: Json, containers: &[Json]) -> &mut Self {
        let name = workload["metadata"]["name"].as_str().unwrap().to_owned();
        self.world.put(workload);
        self.pods(&name, containers)
    }

    /// Creates a custom resource that `main` owns.
    fn put_child(&mut self, api_version: &str, kind: &str, name: &str) -> &mut Self {
        let metadata = json!({"name": name, "namespace": "shop", "ownerReferences": self.reference("main")});
        self.world.put(json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}));
        self
    }

    fn put_failed_job(&mut self, name: &str, owner: &str) -> &mut Self {
        let metadata = json!({"name": name, "namespace": "shop", "ownerReferences": self.reference(owner),
            "creationTimestamp": proto_model::time::utc(self.now() * 1_000)});
        let status = json!({"conditions": [{"type": "Failed", "status": "True"}]});
        self.world.put(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "status": status}));
        self
    }

    /// Creates or replaces the Pod `node-0`.
    fn put_pod(&mut self, owner: &str, uid: &str, container: Json) -> &mut Self {
        let mut pod = pod("node-0", "", self.now(), container);
        (pod["metadata"]["uid"], pod["metadata"]["ownerReferences"]) = (uid.into(), self.reference(owner));
        self.world.put(pod);
        self
    }

    fn lists_in(&mut self, secs: u64) -> usize {
        self.world.log();
        self.after(secs).world.log().iter().filter(|line| line.starts_with("list ")).count()
    }
}

fn installed(kind: &str) -> Shop {
    let mut shop = Shop::new(&cache(1));
    shop.operate(of_kind(kind, deployment("server", 1)), &[ready()]).after(60);
    shop
}

#[test]
fn resource_of_an_unknown_operator_has_the_verdict_of_its_workload() {
    for kind in ["Deployment", "StatefulSet", "DaemonSet"] {
        let mut shop = installed(kind);
        shop.release(&cache(2)).after(1);
        assert_eq!(shop.world.object_mut("main").manifest["spec"]["version"], 2);
        assert!(!shop.world.report(SHOP).is_passing(), "the operator has yet to act");
        shop.operate(of_kind(kind, deployment("server", 2)), &[starting()]).after(20).is(Pending, "ContainerCreating");
        assert_eq!(shop.pods("server", &[ready()]).after(20).is(Passing, "").status().notes, []);
        shop.crash("server").after(20).is_crashing("Pod server-0, container app: CrashLoopBackOff");
        shop.restart().after(150).crash("server").after(20).is_crashing("Pod server-0");

        shop.assign(&cache(1), permit(0), Some(Rollback::default())).after(60).is(Failing, "Pod server-0");
        shop.operate(of_kind(kind, deployment("server", 1)), &[ready()]).after(30).is(Passing, "");
        assert_eq!(shop.lists_in(600), 0);
    }
}

#[test]
fn only_a_rollout_reads_the_workloads_of_a_resource() {
    let mut shop = installed("Deployment");
    assert_eq!(shop.lists_in(600), 0);
    let unchanged = shop.release(&[cache(1)[0].clone(), config("settings", "1")]).lists_in(300);
    let changed = shop.assign(&cache(2), permit(1), None).lists_in(300);
    assert!(0 < unchanged && unchanged * 2 < changed, "{unchanged} and {changed}");
    assert_eq!(shop.end_rollout().after(5).lists_in(600), 0);
}

#[test]
fn workload_that_was_broken_before_gives_no_evidence() {
    let mut shop = installed("Deployment");
    shop.crash("server").after(60).release(&cache(2)).after(1);
    let crashing = crash_loop(3, shop.now());
    shop.operate(deployment("server", 2), &[crashing]).after(60).is(NoEvidence, "already broken");
}

#[test]
fn workloads_of_other_owners_do_not_count() {
    let mut shop = installed("Deployment");
    let mut other = deployment("other", 1);
    other["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "example.com/v1", "kind": "Cache", "name": "gone", "uid": "x"}]);
    shop.release(&cache(2)).put_workload(other, &[]).crash("other").after(60).is(Passing, "");
}

#[test]
fn pods_count_behind_another_resource_and_without_a_workload() {
    let mut shop = Shop::new(&cache(1));
    shop.put_child("example.com/v1", "PodSet", "set").put_pod("set", "first", ready());
    shop.after(60).release(&cache(2)).after(10).is(Passing, "");
    let crashing = crash_loop(3, shop.now());
    shop.put_pod("set", "second", crashing);
    shop.after(20).is_crashing("Pod node-0");
    assert_eq!(shop.world.log().iter().filter(|line| line.starts_with("get PodSet")).count(), 1);
}

#[test]
fn kafka_is_judged_by_the_brokers_of_its_node_pools() {
    let kafka = |version: u32| [resource("kafka.strimzi.io/v1", "Kafka", json!({"version": version}))];
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    for (cluster, verdict) in [("main", Failing), ("other", Passing)] {
        let mut shop = Shop::new(&kafka(1));
        shop.world.set_status("main", status.clone());
        let metadata = json!({"name": "pool", "namespace": "shop", "labels": {"strimzi.io/cluster": cluster}});
        shop.world.put(json!({"apiVersion": "kafka.strimzi.io/v1", "kind": "KafkaNodePool", "metadata": metadata}));
        let metadata = json!({"name": "set", "namespace": "shop", "ownerReferences": shop.reference("pool")});
        shop.world.put(json!({"apiVersion": "core.strimzi.io/v1", "kind": "StrimziPodSet", "metadata": metadata}));
        shop.put_pod("set", "first", ready()).after(60).release(&kafka(2)).after(1);
        shop.world.set_status("main", status.clone());
        let crashing = crash_loop(3, shop.after(10).is(Passing, "").now());
        shop.put_pod("set", "second", crashing).after(20).is(verdict, "");
    }
}

#[test]
fn operators_new_job_fails_the_release_until_it_is_deleted_after_the_rollout() {
    let mut shop = installed("Deployment");
    shop.release(&cache(2)).after(20).is(Passing, "").put_failed_job("migrate", "main");
    shop.after(20).is(Failing, "its Job migrate has failed");
    shop.delete_job("migrate").after(20).is(Failing, "its Job migrate has failed");
    shop.end_rollout().after(20).is(Passing, "");
}

#[test]
fn job_of_an_analysis_is_left_to_argo_rollouts() {
    let rollout = |version: u32| [resource("argoproj.io/v1alpha1", "Rollout", json!({"version": version}))];
    let promoted = json!({"observedGeneration": "9", "phase": "Healthy", "currentPodHash": "a", "stableRS": "a",
        "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1});
    for (kind, verdict) in [("AnalysisRun", Passing), ("Experiment", Passing), ("Migration", Failing)] {
        let mut shop = Shop::new(&rollout(1));
        shop.world.set_status("main", promoted.clone());
        shop.release(&rollout(2))
            .after(1)
            .put_child("argoproj.io/v1alpha1", kind, "run")
            .put_failed_job("smoke", "run");
        shop.world.set_status("main", promoted.clone());
        shop.after(120).is(verdict, "");
    }
}

#[test]
fn workflow_has_the_last_word_on_its_jobs() {
    let workflow = |version: u32| [resource("argoproj.io/v1alpha1", "Workflow", json!({"version": version}))];
    for (phase, verdict) in [("Succeeded", Passing), ("Failed", Failing)] {
        let mut shop = Shop::new(&workflow(1));
        shop.release(&workflow(2)).after(1).put_failed_job("optional-step", "main");
        shop.world.set_status("main", json!({"phase": phase}));
        shop.after(120).is(verdict, "");
    }
}

#[test]
fn spoke_that_may_not_list_workloads_says_so() {
    let mut shop = installed("StatefulSet");
    shop.world.failures.insert("list StatefulSet".into(), failure(Reason::Forbidden, "forbidden"));
    shop.release(&cache(2)).after(10).end_rollout().after(10).is(Passing, "may not read StatefulSet");
}

#[test]
fn resource_that_loses_all_its_workloads_gets_a_note() {
    let mut shop = installed("Deployment");
    shop.release(&cache(2)).world.objects.retain(|identity, _| !identity.name.contains("server"));
    shop.after(20).end_rollout().after(10).is(Passing, "has lost all its workloads");
}

#[test]
fn helm_chart_config_is_judged_by_the_workloads_of_its_release() {
    let chart = |version: u32| [resource("helm.cattle.io/v1", "HelmChartConfig", json!({"valuesContent": version}))];
    let of_release = |release: &str, version| {
        let mut workload = deployment(&format!("{release}db"), version);
        workload["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": release});
        workload
    };
    let mut shop = Shop::new(&chart(1));
    shop.put_workload(of_release("main", 1), &[ready()]).release(&chart(2)).after(1);
    shop.put_workload(of_release("other", 2), &[]).crash("otherdb").after(20).is(Passing, "");
    shop.put_workload(of_release("main", 2), &[]).crash("maindb").after(20).is_crashing("Pod maindb-0");
}

fn flagger(version: u32) -> [Json; 2] {
    let spec = json!({"targetRef": {"kind": "Deployment", "name": "app"}, "analysis": {"interval": "10s"}});
    [deployment("app", version), resource("flagger.app/v1beta1", "Canary", spec)]
}

/// Flagger has promoted this version. `pods` would delete the primary with the target's Pods, so this comes after it.
fn promote(shop: &mut Shop, version: u32, containers: &[Json]) {
    let mut primary = deployment("app", version);
    primary["metadata"] = deployment("app-primary", version)["metadata"].take();
    primary["spec"]["template"]["metadata"] =
        json!({"labels": {"app": "app-primary"}, "annotations": {"flagger-id": version}});
    let hash = version.to_string();
    shop.operate(primary, containers)
        .world
        .set_status("main", json!({"phase": "Succeeded", "lastAppliedSpec": hash, "lastPromotedSpec": hash}));
}

fn with_canary() -> Shop {
    let mut shop = Shop::new(&flagger(1));
    promote(&mut shop, 1, &[ready(), ready()]);
    shop.after(60);
    shop
}

#[test]
fn canary_that_flagger_never_analyses_gives_no_evidence() {
    for primary in [[ready(), ready()], [ready(), running(1, false)]] {
        let mut shop = with_canary();
        shop.pods("app-primary", &primary).release(&flagger(2)).after(1).pods("app", &[]);
        promote(&mut shop, 1, &primary);
        shop.after(10).is(Pending, "").after(30).is(NoEvidence, "has not been analysed");
        shop.restart().after(60).is(NoEvidence, "has not been analysed");
        promote(&mut shop, 2, &[ready(), ready()]);
        shop.after(30).is(Passing, "");
    }
}

#[test]
fn crashing_primary_fails_the_release_and_its_rollback() {
    let mut shop = with_canary();
    shop.release(&flagger(2)).after(1).pods("app", &[]);
    promote(&mut shop, 2, &[ready()]);
    shop.after(30).is(Passing, "").crash("app-primary").after(20).is_crashing("Pod app-primary-0");
    shop.assign(&flagger(1), permit(0), Some(Rollback::default()))
        .edit("app", |app| app["spec"]["replicas"] = 0.into());
    assert_eq!(shop.after(120).is(Failing, "Pod app-primary-0").world.report(SHOP).health, Health::Degraded);
}

#[test]
fn routine_work_of_an_unchanged_resource_holds_no_release() {
    let objects = |version, replicas: u32| {
        [deployment("web", version), resource("monitoring.coreos.com/v1", "Prometheus", json!({"replicas": replicas}))]
    };
    for (replicas, verdict) in [(2, Passing), (3, Pending)] {
        let mut shop = Shop::new(&objects(1, 2));
        shop.release(&objects(2, replicas)).pods("web", &[ready()]);
        let available = json!({"type": "Available", "status": "Degraded", "reason": "SomePodsNotReady"});
        shop.world.set_status("main", json!({"conditions": [available]}));
        shop.after(60).is(verdict, "SomePodsNotReady");
    }
}

fn machine(strategy: &str, cores: u32) -> [Json; 1] {
    [resource("kubevirt.io/v1", "VirtualMachine", json!({"runStrategy": strategy, "cores": cores}))]
}

fn running_machine(needs_restart: &str) -> Json {
    let conditions = json!([{"type": "Ready", "status": "True"}, {"type": "RestartRequired", "status": needs_restart}]);
    json!({"printableStatus": "Running", "conditions": conditions})
}

#[test]
fn stopped_machine_passes_only_if_git_asks_for_it() {
    for (strategy, verdict) in [("Halted", Passing), ("Always", Pending)] {
        let mut shop = Shop::new(&machine("Always", 1));
        shop.world.set_status("main", running_machine("False"));
        shop.release(&machine(strategy, 2)).after(1);
        let conditions = json!([{"type": "Ready", "status": "False", "reason": "VMINotExists"}]);
        shop.world.set_status("main", json!({"printableStatus": "Stopped", "conditions": conditions}));
        shop.after(120).is(verdict, "");
    }
}

#[test]
fn machine_gives_no_evidence_until_it_is_restarted() {
    let mut shop = Shop::new(&machine("Always", 1));
    shop.world.set_status("main", running_machine("False"));
    shop.release(&machine("Always", 2)).after(1).world.set_status("main", running_machine("True"));
    shop.after(120).is(NoEvidence, "virtctl restart").world.set_status("main", running_machine("False"));
    shop.after(30).is(Passing, "");
}

#[test]
fn renewal_gets_a_note_and_holds_no_release() {
    let objects =
        |version: &str| [config("settings", version), resource("cert-manager.io/v1", "Certificate", json!({}))];
    let mut shop = Shop::new(&objects("1"));
    let conditions =
        json!([{"type": "Ready", "status": "True"}, {"type": "Issuing", "status": "True", "reason": "Renewing"}]);
    shop.world.set_status("main", json!({"conditions": conditions}));
    shop.release(&objects("2")).after(10).is(Passing, "its renewal has not finished");
}

#[test]
fn log_of_a_failed_container_is_read_only_if_logs_are_allowed() {
    for (policy, reads) in [(DiffPolicy::Logs, 1), (DiffPolicy::default(), 0)] {
        let mut shop = installed("Deployment");
        shop.world.agent.set_diff_policy(policy);
        shop.release(&cache(2)).after(1).operate(deployment("server", 2), &[]).crash("server").after(120);
        assert_eq!(shop.world.log().iter().filter(|line| *line == "keep log shop/server-0").count(), reads);
    }
}

#[test]
fn pods_of_a_fenced_database_do_not_count() {
    let database = |version: u32, fenced: &str| {
        let mut cluster = resource("postgresql.cnpg.io/v1", "Cluster", json!({"version": version}));
        cluster["metadata"]["annotations"] = json!({"cnpg.io/fencedInstances": fenced});
        [cluster]
    };
    let status = json!({"phase": "Cluster in healthy state"});
    for (fenced, passes) in [(r#"["*"]"#, true), ("[]", false)] {
        let mut shop = Shop::new(&database(1, "[]"));
        shop.world.set_status("main", status.clone());
        shop.put_pod("main", "first", ready()).after(60).release(&database(2, fenced)).after(1);
        shop.world.set_status("main", status.clone());
        shop.after(10).put_pod("main", "first", running(1, false)).after(60);
        assert_eq!(shop.world.report(SHOP).is_passing(), passes, "{fenced}");
    }
}

/// As LeaderWorkerSet does it: the workers belong to the leader's Pod, and are replaced with it.
fn start_workers<'a>(shop: &'a mut Shop, version: u32, containers: &[Json]) -> &'a mut Shop {
    let mut workers = of_kind("StatefulSet", deployment("workers", version));
    workers["metadata"]["ownerReferences"] = shop.reference("leader-0");
    let uid = format!("workers{}", shop.now());
    shop.put_workload(workers, containers).world.object_mut("workers").manifest["metadata"]["uid"] = uid.clone().into();
    for stored in shop.world.objects.values_mut() {
        if stored.manifest["metadata"]["ownerReferences"][0]["uid"] == "workers" {
            stored.manifest["metadata"]["ownerReferences"][0]["uid"] = uid.clone().into();
        }
    }
    shop
}

fn with_group() -> Shop {
    let mut shop = Shop::new(&cache(1));
    shop.operate(of_kind("StatefulSet", deployment("leader", 1)), &[ready()]);
    shop.world.object_mut("leader-0").manifest["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "leader", "uid": "leader"}]);
    start_workers(&mut shop, 1, &[ready()]).after(60);
    shop
}

#[test]
fn workload_of_a_workloads_pod_counts() {
    let mut shop = with_group();
    let crashing = crash_loop(3, shop.release(&cache(2)).after(1).now());
    start_workers(&mut shop, 2, &[crashing]).after(30).is_crashing("Pod workers-0");
}

#[test]
fn workload_that_keeps_being_replaced_is_a_crash_loop() {
    let mut shop = with_group();
    // The update itself replaces it, even with the same template.
    start_workers(shop.release(&cache(2)).after(1), 1, &[ready()]).after(50).is(Passing, "");
    start_workers(&mut shop, 1, &[ready()]).after(50).is(Pending, "has replaced its StatefulSet workers");
    start_workers(&mut shop, 1, &[ready()]).after(50).is_crashing("has replaced its StatefulSet workers");
    shop.after(400).is(Passing, "");
    start_workers(&mut shop, 1, &[ready()]).after(50).is(Passing, "");
}
