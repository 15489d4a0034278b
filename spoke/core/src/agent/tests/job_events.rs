//! Tests the failures of Jobs that only Events show. The tests play the Job and CronJob controllers.

use proto_model::time::utc;
use proto_model::variant::Settings;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{SHOP, Shop, deployment, ready};
use crate::port::Reason;

const NO_ACCOUNT: &str = "Error creating: pods \"run-\" is forbidden: error looking up service account shop/reporter: \
    serviceaccount \"reporter\" not found";
const NO_QUOTA: &str = "Error creating job: jobs.batch \"report-28333334\" is forbidden: exceeded quota: jobs, \
    requested: count/jobs.batch=1, used: count/jobs.batch=0, limited: count/jobs.batch=0";

fn object(api_version: &str, kind: &str, name: &str) -> Json {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": "shop"}})
}

fn cron_job(version: u32) -> Json {
    let mut cron_job = object("batch/v1", "CronJob", "report");
    cron_job["spec"] = json!({"jobTemplate": {"spec": deployment("report", version)["spec"]}});
    cron_job
}

fn account() -> Json {
    object("v1", "ServiceAccount", "reporter")
}

fn quota() -> Json {
    object("v1", "ResourceQuota", "jobs")
}

fn cache(version: u32) -> [Json; 1] {
    let mut cache = object("example.com/v1", "Cache", "main");
    cache["spec"] = json!({"version": version});
    [cache]
}

impl Shop {
    /// The fake lists an object without its uid, unless the manifest has it.
    fn uid_of(&mut self, name: &str) -> String {
        let stored = self.world.object_mut(name);
        stored.manifest["metadata"]["uid"] = stored.uid.clone().into();
        stored.uid.clone()
    }

    fn create_job(&mut self, name: &str, owner: &str, status: Json) -> &mut Self {
        let mut job = object("batch/v1", "Job", name);
        job["metadata"]["uid"] = name.into();
        job["metadata"]["creationTimestamp"] = utc(self.now() * 1_000).into();
        job["metadata"]["ownerReferences"] = json!([{"uid": self.uid_of(owner)}]);
        job["status"] = status;
        self.world.put(job);
        self
    }

    /// A repetition updates the Event. It outlasts its object, and does not name that object's owner.
    fn warn(&mut self, kind: &str, name: &str, uid: &str, reason: &str, message: &str) -> &mut Self {
        let mut event = object("v1", "Event", &format!("{uid}.{reason}"));
        event["involvedObject"] =
            json!({"apiVersion": "batch/v1", "kind": kind, "namespace": "shop", "name": name, "uid": uid});
        event["type"] = "Warning".into();
        event["reason"] = reason.into();
        event["message"] = message.into();
        event["lastTimestamp"] = utc(self.now() * 1_000).into();
        self.world.put(event);
        self
    }

    /// The Job's status shows no sign of the refusal.
    fn refuse_pod(&mut self, job: &str) -> &mut Self {
        if !self.after(60).has(job) {
            self.create_job(job, "report", json!({"ready": 0, "uncountedTerminatedPods": {}}));
        }
        self.warn("Job", job, job, "FailedCreate", NO_ACCOUNT).after(20)
    }

    /// The CronJob's status does not change either.
    fn refuse_job(&mut self) -> &mut Self {
        let uid = self.after(60).uid_of("report");
        self.warn("CronJob", "report", &uid, "FailedCreate", NO_QUOTA).after(20)
    }

    /// The Job comes and goes between two scans.
    fn fail_deleted_job(&mut self, name: &str) -> &mut Self {
        let uid = format!("job-{}", self.now());
        self.warn("Job", name, &uid, "BackoffLimitExceeded", "Job has reached the specified backoff limit").after(20)
    }
}

#[test]
fn changed_cron_job_that_cannot_create_a_job_or_pod_holds_the_soak() {
    let mut shop = Shop::new(&[cron_job(1)]);
    shop.release(&[cron_job(2)]).refuse_job().is(Pending, "cannot create a Job: exceeded quota: jobs");
    shop.refuse_pod("run").is(Pending, "its Job run cannot create a Pod: error looking up service account");
    shop.restart().after(600).is(Pending, "its Job run cannot create a Pod");
    shop.world.object_mut("run").manifest["status"] = json!({"active": 1});
    shop.after(20).is(Passing, "no Pod has tried");
}

#[test]
fn removed_account_of_an_unchanged_cron_job_holds_the_soak() {
    let mut shop = Shop::new(&[cron_job(1), account()]);
    shop.assign(&[cron_job(1)], permit(1), None).after(20).is(Passing, "has had no successful Job since the release");
    assert!(!shop.has("reporter"));
    shop.refuse_pod("run").is(Pending, "its Job run cannot create a Pod");
    shop.assign(&[cron_job(1), account()], permit(0), Some(Rollback::default())).after(20).is(Passing, "");
}

#[test]
fn refusal_does_not_keep_its_cause_from_being_pruned() {
    let objects = |version| [cron_job(1), deployment("web", version)];
    let mut shop = Shop::new(&objects(1));
    shop.release(&[cron_job(1), deployment("web", 1), quota()]).refuse_job().is(Pending, "exceeded quota");
    shop.assign(&objects(2), permit(1), None).refuse_job();
    assert!(!shop.pods("web", &[ready()]).after(20).is(Passing, "").has("jobs"));
}

#[test]
fn refusal_only_gets_a_note_if_the_release_may_be_innocent() {
    let mut shop = Shop::new(&[cron_job(1), config("settings", "1")]);
    assert_eq!(shop.release(&[cron_job(1), config("settings", "2")]).after(20).status().notes, []);
    shop.refuse_job().is(Passing, "cannot create a Job").end_rollout().after(20).is(Passing, "cannot create a Job");
    shop.world.log();
    assert_eq!(shop.after(600).world.log(), [""; 0]);

    let refusals: [fn(&mut Shop) -> &mut Shop; 2] = [Shop::refuse_job, |shop| shop.refuse_pod("run")];
    for refuse in refusals {
        let mut shop = Shop::new(&[cron_job(1)]);
        refuse(refuse(&mut shop).release(&[cron_job(2)])).is(Passing, "cannot create a");
        shop.refuse_pod("next").is(Passing, "cannot create a");
    }
}

#[test]
fn unchanged_cron_job_is_not_judged_by_the_results_of_its_jobs() {
    let ended = |condition: &str| json!({"conditions": [{"type": condition, "status": "True"}]});
    let mut shop = Shop::new(&[cron_job(1)]);
    shop.release(&[cron_job(1), quota()]).after(60).create_job("first", "report", ended("Failed"));
    shop.after(60).is(Passing, "").create_job("second", "report", ended("Complete"));
    assert_eq!(shop.after(20).is(Passing, "").status().notes, []);
    shop.release(&[cron_job(2), quota()]).after(60).create_job("third", "report", ended("Failed"));
    shop.after(20).is(Failing, "its Job third has failed");
}

#[test]
fn spoke_that_may_not_list_events_says_so() {
    let mut shop = Shop::new(&[cron_job(1)]);
    shop.world.failures.insert("list Event".into(), failure(Reason::Forbidden, "forbidden"));
    shop.release(&[cron_job(2)]).refuse_job().is(Passing, "because listing events is forbidden");
}

#[test]
fn operators_deleted_job_holds_the_soak_while_it_keeps_failing() {
    let mut shop = Shop::new(&cache(1));
    shop.release(&cache(2)).after(20).is(Passing, "");
    for _ in 0..5 {
        shop.fail_deleted_job("main-migrate").is(Pending, "Job main-migrate").after(20).is(Pending, "");
    }
    shop.after(40).is(Passing, "Job main-migrate, which failed after the change and was deleted");
    shop.world.objects.retain(|identity, _| identity.kind.kind != "Event");
    shop.after(20).end_rollout().after(20).is(Passing, "Job main-migrate");
    shop.release(&cache(3)).after(20);
    assert!(!format!("{:?}", shop.status().notes).contains("main-migrate"));
}

#[test]
fn deleted_job_only_gets_a_note_if_the_release_may_be_innocent() {
    Shop::new(&cache(1)).release(&cache(2)).after(20).fail_deleted_job("maintenance").is(Passing, "Job maintenance");

    let mut shop = Shop::new(&cache(1));
    shop.fail_deleted_job("main-backup").release(&cache(2)).after(20);
    assert!(!format!("{:?}", shop.is(Passing, "").status().notes).contains("main-backup"));
    shop.fail_deleted_job("main-backup").is(Passing, "Job main-backup");
}

#[test]
fn jobs_of_other_owners_get_no_note() {
    let mut shop = Shop::new(&cache(1));
    shop.world.put(object("batch/v1", "CronJob", "main-report"));
    shop.release(&cache(2)).after(20).create_job("main-kept", "main-report", json!({}));
    shop.warn("Job", "main-kept", "main-kept", "DeadlineExceeded", "Job was active longer than specified deadline");
    let notes = format!("{:?}", shop.fail_deleted_job("main-report-28333334").is(Passing, "").status().notes);
    assert!(!notes.contains("Job main"), "{notes}");
}

/// A known fault, listed in docs/known-faults.md: the release should not pass without a warning.
#[test]
fn known_fault_blocked_cron_job_of_another_bundle_goes_unnoticed() {
    let mut shop = Shop::new(&[config("settings", "1")]);
    shop.world.assign("main/other", Settings::default(), &[cron_job(1)]);
    shop.release(&[config("settings", "1"), quota()]).refuse_job().is(Passing, "");
    for report in [SHOP, "main/other"].map(|bundle| shop.world.report(bundle)) {
        assert!(report.is_passing() && !format!("{:?}", report.release.notes).contains("cannot create"));
    }
}

/// A known fault, listed in docs/known-faults.md: the release should not pass without a warning.
#[test]
fn known_fault_blocked_cron_job_of_an_unchanged_resource_goes_unnoticed() {
    for (version, verdict) in [(1, Passing), (2, Pending)] {
        let mut shop = Shop::new(&cache(1));
        let mut owned = cron_job(1);
        owned["metadata"]["ownerReferences"] = json!([{"uid": shop.uid_of("main")}]);
        shop.world.put(owned);
        let [resource] = cache(version);
        assert_eq!(shop.release(&[resource, quota()]).refuse_job().is(verdict, "").status().notes, []);
    }
}

/// A known fault, listed in docs/known-faults.md: the release should not pass without a warning. The Job controller
/// records no Warning for a Job that still has attempts left.
#[test]
fn known_fault_job_that_is_deleted_at_its_first_failed_pod_goes_unnoticed() {
    let mut shop = Shop::new(&cache(1));
    let notes = shop.release(&cache(2)).after(14).status().notes;
    shop.create_job("main-migrate", "main", json!({"failed": 1})).after(5);
    shop.world.objects.retain(|identity, _| identity.name != "main-migrate");
    assert_eq!(shop.after(20).is(Passing, "").status().notes, notes);
}
