//! Tests how the Pods of a workload affect its report, in virtual time.

use proto_model::delta::ToHub;
use proto_model::variant::{ServiceAccount, Settings};
use proto_model::{Health, ProblemReason, Report};
use serde_json::{Value as Json, json};

use super::fake::{World, config, failure};
use crate::limits;
use crate::object::health::pods::tests::{crash_loop, exit, pod, restarted, running, waiting};
use crate::port::Reason;

const WEB: &str = "main/web";
const CRASH: &str = "Pod web-a, container app: CrashLoopBackOff: exit code 1";

/// The fake cluster keeps `metadata.uid` as it is applied.
fn workload(kind: &str, image: &str) -> Json {
    let api_version = if kind == "Job" { "batch/v1" } else { "apps/v1" };
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "web", "namespace": "shop", "uid": "web"},
        "spec": {"template": {"spec": {"containers": [{"name": "app", "image": image}]}}}})
}

impl World {
    fn secs(&self) -> u64 {
        self.clock().unix_millis / 1_000
    }

    /// Assigns a Deployment, and creates the ReplicaSet `web-<revision>`.
    fn deploy(&mut self, revision: u32, settings: Settings) {
        let mut deployment = workload("Deployment", &format!("web:{revision}"));
        let annotations = json!({"deployment.kubernetes.io/revision": revision.to_string()});
        deployment["metadata"]["annotations"] = annotations.clone();
        deployment["metadata"]["generation"] = revision.into();
        let name = format!("web-{revision}");
        let metadata = json!({"name": name, "namespace": "shop", "uid": name, "annotations": annotations,
            "labels": {"pod-template-hash": name}, "ownerReferences": [{"uid": "web"}]});
        self.put(json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata}));
        self.assign(WEB, settings, &[deployment]);
        self.set_available(0);
    }

    fn set_available(&mut self, count: u32) {
        let generation = self.object_mut("web").manifest["metadata"]["generation"].clone();
        let status = json!({"observedGeneration": generation, "replicas": 1, "updatedReplicas": 1,
            "readyReplicas": count, "availableReplicas": count});
        self.set_status("web", status);
    }

    /// Creates a Pod, or changes its container's status.
    fn set_pod(&mut self, name: &str, owner: &str, container: Json) {
        let mut pod = pod(name, owner, self.secs(), container);
        pod["metadata"]["labels"] = json!({"pod-template-hash": owner, "controller-revision-hash": "bad"});
        match self.objects.iter_mut().find(|(identity, _)| identity.name == name) {
            Some((_, known)) => {
                known.manifest["status"]["containerStatuses"] = pod["status"]["containerStatuses"].take()
            }
            None => self.put(pod),
        }
    }

    fn cause(&self) -> (Health, Option<ProblemReason>, String) {
        let report = self.report(WEB);
        let first = report.problems.first();
        (report.health, first.and_then(|one| one.reason), first.map(|one| one.message.clone()).unwrap_or_default())
    }

    fn take_reports(&mut self) -> Vec<Report> {
        let report = |message| if let ToHub::Report(report) = message { Some(report) } else { None };
        self.sent.drain(..).filter_map(report).collect()
    }

    fn pod_requests(&mut self) -> usize {
        self.log()
            .iter()
            .filter(|line| line.contains("Pod") || line.contains("ReplicaSet"))
            .filter(|line| line.contains("list "))
            .count()
    }
}

/// A spoke whose Deployment was Healthy at revision 1, and has just been updated to revision 2.
fn updated() -> World {
    let mut world = World::new();
    world.deploy(1, Settings::default());
    world.set_available(1);
    world.deploy(2, Settings::default());
    world
}

#[test]
fn healthy_bundle_causes_no_pod_requests() {
    let mut world = updated();
    world.set_available(1);
    assert_eq!(world.summary(WEB), "Applied Healthy");
    world.advance(3_600_000);
    world.touch("web");
    assert_eq!(world.pod_requests(), 0);
    world.set_available(0);
    world.advance(60_000);
    assert!(world.pod_requests() > 0);
    world.set_available(1);
    assert_eq!(world.summary(WEB), "Applied Healthy", "becoming Healthy is not rate-limited");
    world.advance(3_600_000);
    assert_eq!(world.pod_requests(), 0);
}

#[test]
fn crashing_update_stays_degraded_while_it_is_available_for_moments() {
    let mut world = updated();
    world.set_pod("web-a", "web-2", crash_loop(2, world.secs()));
    world.advance(15_000);
    assert_eq!(world.cause(), (Health::Degraded, Some(ProblemReason::CrashLoop), CRASH.into()));
    assert!(world.take_reports().pop().unwrap().has_crashing_update());
    for restarts in 3..40 {
        let now = world.secs();
        world.set_pod("web-a", "web-2", restarted(running(now, true), restarts, exit(1, "Error", now - 10)));
        world.set_available(1);
        world.advance(3_000);
        world.set_pod("web-a", "web-2", crash_loop(restarts, now + 3));
        world.set_available(0);
        world.advance(20_000);
    }
    assert_eq!(world.take_reports(), []);
    let now = world.secs();
    world.set_pod("web-a", "web-2", restarted(running(now, true), 40, exit(1, "Error", now - 10)));
    world.set_available(1);
    world.advance(35_000);
    assert_eq!(world.summary(WEB), "Applied Healthy");
}

#[test]
fn restarted_spoke_still_knows_an_update() {
    let mut world = updated();
    world.set_pod("web-a", "web-2", crash_loop(1, world.secs()));
    world.advance(15_000);
    world.restart();
    world.connect();
    world.advance(15_000);
    assert!(world.report(WEB).has_crashing_update());
}

#[test]
fn pods_of_earlier_revisions_are_not_blamed() {
    let mut world = updated();
    world.set_pod("web-old", "web-1", crash_loop(5, world.secs()));
    world.set_pod("web-a", "web-2", waiting("ContainerCreating", ""));
    world.advance(15_000);
    let (health, reason, message) = world.cause();
    assert_eq!((health, reason), (Health::Progressing, Some(ProblemReason::PodStarting)), "{message}");
    assert!(!world.report(WEB).has_crashing_update());
}

#[test]
fn first_install_has_until_its_deadline_whatever_the_cause() {
    for container in [crash_loop(3, 1_700_000_000), waiting("ErrImagePull", "timeout"), running(1_700_000_000, false)] {
        let mut world = World::new();
        world.deploy(1, Settings::default());
        // Without a probe, a crashing container is ready for a moment.
        world.set_available(1);
        world.advance(1_000);
        world.set_pod("web-a", "web-1", container);
        world.set_available(0);
        world.advance(limits::WORKLOAD_DOWN_SECS * 1_000 - 15_000);
        assert!(world.cause().2.starts_with("Pod web-a"));
        assert!(world.take_reports().iter().all(|report| report.health != Health::Degraded));
        world.advance(30_000);
        assert!(world.report(WEB).health == Health::Degraded && !world.report(WEB).has_crashing_update());
    }
}

#[test]
fn workload_that_goes_down_later_is_degraded() {
    let mut world = World::new();
    world.deploy(1, Settings::default());
    world.set_available(1);
    world.advance(3_600_000);
    world.set_available(0);
    world.advance(limits::WORKLOAD_DOWN_SECS * 1_000 + 15_000);
    assert_eq!(world.cause(), (Health::Degraded, None, "0 of 1 replicas available".into()));
    world.set_pod("web-a", "web-1", crash_loop(1, world.secs()));
    world.advance(15_000);
    assert_eq!(world.cause(), (Health::Degraded, Some(ProblemReason::CrashLoop), CRASH.into()));
}

#[test]
fn pull_error_survives_a_back_off_without_details() {
    let mut world = updated();
    world.set_pod("web-a", "web-2", waiting("ErrImagePull", "rpc error: code = Unknown desc = 401 Unauthorized"));
    world.advance(15_000);
    world.set_pod("web-a", "web-2", waiting("ImagePullBackOff", "Back-off pulling image \"web\""));
    world.advance(75_000);
    let (health, reason, message) = world.cause();
    assert_eq!((health, reason), (Health::Degraded, Some(ProblemReason::ImagePull)));
    assert!(message.ends_with("web:typo: 401 Unauthorized") && world.report(WEB).has_crashing_update(), "{message}");
}

#[test]
fn a_thousand_changing_pods_cause_at_most_one_report_in_five_seconds() {
    let mut world = updated();
    for number in 0..1_000 {
        world.set_pod(&format!("web-{number:04}"), "web-2", waiting("ContainerCreating", ""));
    }
    let (mut sent_at, mut last) = (vec![world.now], None);
    world.take_reports();
    for tick in 0..120 {
        let mut container = crash_loop(tick + 1, world.secs());
        container["lastState"]["terminated"]["exitCode"] = (tick + 1).into();
        world.set_pod("web-0999", "web-2", container);
        world.set_status("web", json!({"observedGeneration": 2, "replicas": tick % 3, "updatedReplicas": tick % 2}));
        world.advance(500);
        for report in world.take_reports() {
            sent_at.push(world.now);
            last = Some(report);
        }
    }
    assert!(sent_at.len() > 3 && sent_at.windows(2).all(|pair| pair[1] - pair[0] >= 5_000), "{sent_at:?}");
    assert!(last.unwrap().problems[0].message.starts_with("Pod web-0999"), "the last page is read");
}

#[test]
fn forbidden_pods_are_mentioned_and_change_no_health() {
    let mut world = World::new();
    world.failures.insert("as deployer: list Pod".into(), failure(Reason::Forbidden, "forbidden"));
    let account = ServiceAccount { namespace: "shop".into(), name: "deployer".into() };
    world.deploy(1, Settings { service_account: Some(account), ..Settings::default() });
    world.set_pod("web-a", "web-1", crash_loop(9, world.secs()));
    world.advance(3_600_000);
    let message =
        "0 of 1 replicas available; cannot read its Pods: service account shop/deployer is forbidden to list pods";
    assert_eq!(world.cause(), (Health::Progressing, Some(ProblemReason::PodsForbidden), message.into()));
    assert!(world.pod_requests() <= 62);
}

#[test]
fn failed_hook_gives_its_exit_code_also_after_its_deletion() {
    for policy in ["succeeded", "failed"] {
        let (mut world, mut job) = (World::new(), workload("Job", "migrate:1"));
        job["metadata"]["annotations"] = json!({proto_model::annotations::HOOK_DELETE: policy});
        world.assign(WEB, Settings::default(), &[job]);
        world.set_pod("web-a", "web", waiting("ErrImagePull", "not found"));
        world.advance(3_600_000);
        assert_eq!((world.cause().0, world.deletes()), (Health::Degraded, vec![]), "a running hook has not failed");
        world.set_pod("web-a", "web", running(world.secs(), true));
        world.advance(15_000);
        world.take_reports();
        world.set_pod("web-a", "web", json!({"state": exit(3, "Error", world.secs())}));
        world.set_status("web", json!({"conditions": [{"type": "Failed", "status": "True"}]}));
        world.advance(15_000);
        assert_eq!(world.deletes().len(), usize::from(policy == "failed"));
        assert_eq!(world.cause().1, Some(ProblemReason::JobFailed));
        for report in world.take_reports().iter().filter(|report| report.health == Health::Degraded) {
            assert!(report.problems[0].message.contains("Pod web-a, container app: exit code 3"), "{report:?}");
        }
        world.advance(3_600_000);
        assert_eq!(world.pod_requests(), 0);
    }
}

fn with_stuck_pod(settings: Settings) -> World {
    let mut world = World::new();
    world.assign(WEB, settings, &[workload("StatefulSet", "db:1")]);
    world.set_pod("web-0", "web", waiting("ErrImagePull", "not found"));
    let status = json!({"observedGeneration": 1, "replicas": 1, "currentRevision": "good", "updateRevision": "good"});
    world.set_status("web", status);
    world
}

fn replacing() -> Settings {
    let mut settings = Settings::default();
    settings.replace_stuck_pods();
    settings
}

#[test]
fn stuck_pod_is_named_and_deleted_only_on_request() {
    let mut world = with_stuck_pod(Settings::default());
    world.advance(15_000);
    let message = "Pod web-0 is stuck on an abandoned revision; delete it, or set replaceStuckPods";
    assert_eq!(world.cause(), (Health::Degraded, Some(ProblemReason::StuckPod), message.into()));
    assert!(world.deletes().is_empty());
    world.assign(WEB, replacing(), &[workload("StatefulSet", "db:1")]);
    world.advance(15_000);
    assert_eq!(world.deletes(), ["delete Pod shop/web-0"]);
    assert!(format!("{:?}", world.events).contains("StuckPodDeleted"));
}

#[test]
fn stuck_pod_stays_while_suspended_or_if_it_changed_since_the_read() {
    let mut world = with_stuck_pod(replacing());
    super::suspend::suspend(&mut world, Some(WEB), 60_000);
    world.advance(30_000);
    assert_eq!((world.cause().1, world.deletes()), (Some(ProblemReason::StuckPod), vec![]));

    let mut world = with_stuck_pod(replacing());
    world.is_held = true;
    world.advance(limits::POD_FIRST_READ_MILLIS);
    world.release_until("delete");
    assert_eq!(world.held.len(), 1);
    world.object_mut("web-0").resource_version += 1;
    world.release();
    assert_eq!(world.find("web-0").kind.kind, "Pod");
}

#[test]
fn refused_deletion_is_reported() {
    let mut world = with_stuck_pod(replacing());
    world.failures.insert("delete Pod".into(), failure(Reason::Forbidden, "may not delete pods"));
    world.advance(15_000);
    let message = "Pod web-0 is stuck on an abandoned revision and cannot be deleted: may not delete pods";
    assert_eq!(world.cause(), (Health::Degraded, Some(ProblemReason::StuckPod), message.into()));
}

#[test]
fn plain_config_restarts_pods_only_with_restart_on_any_change() {
    let stamp = |is_on: bool, salt: &[u8], [setting, password, unused]: [&str; 3]| {
        let (mut world, mut settings, mut web) = (World::new(), Settings::default(), workload("Deployment", "web:1"));
        let none = proto_sops::KeyRing::default();
        world.step(crate::agent::Event::AgeKeys(crate::age_keys::AgeKeys::new(
            &none,
            &none,
            proto_model::Digest::of(salt),
        )));
        if is_on {
            settings.restart_on_any_change();
        }
        let sources = json!([{"configMap": {"name": "used"}}, {"secret": {"name": "db"}}]);
        web["spec"]["template"]["spec"]["volumes"] = json!([{"projected": {"sources": sources}}]);
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": "shop"},
            "data": {"password": password}});
        world.assign(WEB, settings, &[web, secret, config("used", setting), config("unused", unused)]);
        assert_eq!(world.object_mut("db").manifest["data"], json!({"password": password}));
        world.object_mut("web").manifest["spec"]["template"]["metadata"].take()
    };
    assert_eq!(stamp(false, b"a", ["1", "AAAA", "1"]), Json::Null);
    let first = stamp(true, b"a", ["1", "AAAA", "1"]);
    assert_eq!(first, stamp(true, b"a", ["1", "AAAA", "2"]));
    assert_ne!(first, stamp(true, b"a", ["2", "AAAA", "1"]));
    assert_ne!(first, stamp(true, b"a", ["1", "BBBB", "1"]));
    assert_ne!(first, stamp(true, b"b", ["1", "AAAA", "1"]), "without the spoke's key, a guess cannot be tested");
}
