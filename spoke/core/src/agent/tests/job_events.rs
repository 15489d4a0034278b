//! Tests the failures of Jobs that their status does not keep. The tests play the Job and CronJob controllers.

use proto_model::time::utc;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{OTHER, Shop, deployment, ready};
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
    fn run_and_delete_job(&mut self, owner: &str, status: Json) -> &mut Self {
        let name = format!("run-{}", self.after(1).now());
        self.create_job(&name, owner, status).delete_job(&name).after(20)
    }

    pub(super) fn delete_job(&mut self, name: &str) -> &mut Self {
        let job = self.world.object_mut(name).manifest.clone();
        self.world.deleted_jobs.push(job);
        self.world.objects.retain(|identity, _| identity.name != name);
        self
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
fn operators_deleted_job_fails_the_release_until_a_later_one_does_not_fail() {
    let gave_up = json!({"conditions": [{"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}]});
    for (failed, cause) in [(json!({"failed": 1}), "its Pod failed"), (gave_up, "BackoffLimitExceeded")] {
        // Rook deletes a Job as soon as it has the result, which is before the Pod has ended.
        for retry in [json!({"succeeded": 1, "failed": 1}), json!({"active": 1, "failed": 1})] {
            let mut shop = Shop::new(&cache(1));
            shop.release(&cache(2)).after(20).is(Passing, "");
            shop.run_and_delete_job("main", failed.clone())
                .is(Failing, cause)
                .after(600)
                .is(Failing, "has been deleted");
            shop.restart().after(30).is(Failing, cause).after(200);
            shop.run_and_delete_job("main", failed.clone()).is_crashing(cause);
            shop.run_and_delete_job("main", retry).is(Passing, "").after(600).is(Passing, "");
        }
    }
}

#[test]
fn pod_that_fails_because_its_job_is_being_deleted_does_not_count() {
    let mut shop = Shop::new(&cache(1));
    shop.release(&cache(2)).after(20).run_and_delete_job("main", json!({"active": 1}));
    let mut last_state = shop.world.deleted_jobs[0].clone();
    last_state["status"] = json!({"failed": 1});
    shop.world.deleted_jobs.push(last_state);
    shop.after(20).is(Passing, "");
}

#[test]
fn deleted_job_does_not_count_if_the_release_may_be_innocent() {
    let failed = || json!({"failed": 1});
    let mut shop = Shop::new(&cache(1));
    shop.world.put(object("batch/v1", "CronJob", "main-report"));
    shop.run_and_delete_job("main", failed()).release(&cache(2)).after(20).is(Passing, "");
    shop.run_and_delete_job("main-report", failed()).is(Passing, "");

    let [unchanged] = cache(1);
    let mut shop = Shop::new(&cache(1));
    shop.release(&[unchanged, config("settings", "1")]).after(20).run_and_delete_job("main", failed());
    shop.after(60).is(Passing, "");
}

#[test]
fn release_that_blocks_a_cron_job_of_another_bundle_holds_its_soak() {
    let mut shop = Shop::new(&[config("settings", "1")]);
    shop.add_neighbour(&[cron_job(1)], false).release(&[config("settings", "1"), quota()]);
    shop.refuse_job().after(20).is(Pending, "cannot create a Job: exceeded quota");
    assert!(shop.world.report(OTHER).is_passing(), "the victim's own release is good");
    shop.restart().after(30).is(Pending, "exceeded quota");
    shop.end_rollout().after(120).is(Pending, "exceeded quota");
    shop.assign(&[config("settings", "1")], permit(1), Some(Rollback::default())).after(60).is(Passing, "");
    assert!(shop.world.report(OTHER).is_passing());
    shop.world.log();
    assert!(!shop.after(600).world.log().iter().any(|line| line.starts_with("list")));
}

#[test]
fn removed_service_account_is_remembered_across_a_restart() {
    let mut shop = Shop::new(&[config("settings", "1"), account()]);
    shop.add_neighbour(&[cron_job(1)], false).assign(&[config("settings", "1")], permit(1), None);
    assert!(!shop.after(20).has("reporter"));
    shop.restart().after(200).refuse_job().after(20).is(Pending, "cannot create a Job");
}

#[test]
fn refusal_in_another_bundle_holds_no_release_that_cannot_be_its_cause() {
    let mut elsewhere = quota();
    elsewhere["metadata"]["namespace"] = "default".into();
    for (added, was_refused) in [(quota(), true), (elsewhere, false), (config("more", "1"), false)] {
        let mut shop = Shop::new(&[config("settings", "1")]);
        shop.add_neighbour(&[cron_job(1)], true);
        if was_refused {
            shop.refuse_job();
        }
        shop.release(&[config("settings", "1"), added]).refuse_job().after(60).is(Passing, "");
        assert!(shop.world.report(OTHER).is_passing());
    }
}

#[test]
fn blocked_cron_job_behind_a_resource_holds_the_soak_even_if_that_is_unchanged() {
    for version in [1, 2] {
        let mut shop = Shop::new(&cache(1));
        let mut owned = cron_job(1);
        owned["metadata"]["ownerReferences"] = json!([{"uid": shop.uid_of("main")}]);
        shop.world.put(owned);
        let [resource] = cache(version);
        shop.release(&[resource, quota()]).refuse_job().after(20).is(Pending, "exceeded quota");
    }
}
