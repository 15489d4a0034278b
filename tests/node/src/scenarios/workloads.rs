//! Outages after a rollout, StatefulSets, hooks, and restarts for changed configuration.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Cause, Release};
use crate::cluster::eventually;
use crate::manifests::{App, GOOD, NEXT, SERVE, object};
use crate::site::CANARY;

const DEADLINE_SECS: u64 = 45;
const PULL_FAILURE: Cause<'static> = &["ImagePullBackOff|ErrImagePull", "busybox:1-typo"];

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("outage-after-rollout", Needs::Nothing, outage_after_rollout),
        Scenario::new("stuck-pod-is-named", Needs::Nothing, stuck_pod_is_named),
        Scenario::new("stuck-pod-is-replaced", Needs::Nothing, stuck_pod_is_replaced),
        Scenario::new("hook-cannot-pull", Needs::Nothing, |bundle| hook_fails(bundle, App::misspell_tag, PULL_FAILURE)),
        Scenario::new("hook-fails", Needs::Nothing, |bundle| {
            hook_fails(bundle, |hook| hook.set_script("exit 3"), &["container app", "exit code 3"])
        }),
        Scenario::new("hook-config-goes-back", Needs::Nothing, hook_config_goes_back),
        Scenario::new("hook-that-pods-need", Needs::Nothing, hook_that_pods_need),
        Scenario::new("restart-on-change", Needs::Nothing, restart_on_change),
    ]
}

/// A dependency of the bundle's workload that Drover does not manage.
pub(super) struct Database<'a> {
    bundle: &'a Bundle<'a>,
    name: String,
}

impl<'a> Database<'a> {
    pub(super) fn create(bundle: &'a Bundle<'a>, replicas: u32) -> Result<Self> {
        let database = Self { bundle, name: format!("{}-database", bundle.name) };
        database.scale(replicas)?;
        Ok(database)
    }

    pub(super) fn scale(&self, replicas: u32) -> Result<()> {
        let cluster = &self.bundle.site.cluster;
        let mut app = App::new(cluster, &self.name, GOOD);
        app.workload["spec"]["replicas"] = replicas.into();
        let mut objects = app.objects();
        for object in &mut objects {
            object["metadata"]["namespace"] = "default".into();
        }
        cluster.apply(&objects)
    }

    /// A workload that exits with code 1 whenever the database does not answer.
    pub(super) fn client(&self, release: &str) -> App {
        let query = format!("timeout 5 wget -q -O /dev/null http://{}.default.svc", self.name);
        let mut app = self.bundle.app(release);
        app.set_script(&format!("{query} || exit 1; ({SERVE}); while {query}; do sleep 2; done; exit 1"));
        app
    }
}

fn outage_after_rollout(bundle: &Bundle<'_>) -> Result<()> {
    let database = Database::create(bundle, 1)?;
    eventually("the database", || {
        ensure!(bundle.site.cluster.request("default", &database.name)?.is_some(), "it does not answer");
        Ok(())
    })?;
    bundle.deploy(&Release::of(&database.client(GOOD)))?;
    let wait_health = |health: &str| {
        eventually(health, || {
            let status = bundle.status(CANARY)?;
            ensure!(status["health"] == health, "{status}");
            Ok(())
        })
    };
    database.scale(0)?;
    wait_health("Degraded")?;
    bundle.wait_reported(&["container app", "exit code 1"])?;
    database.scale(1)?;
    wait_health("Healthy")?;
    bundle.wait_serving(GOOD, 1)
}

/// Updates a StatefulSet of two replicas to a misspelt tag, and waits until that has failed.
fn fail_stateful_set(bundle: &Bundle<'_>, replaces_stuck_pods: bool) -> Result<()> {
    let release = |mut app: App| {
        app.workload["kind"] = "StatefulSet".into();
        app.workload["spec"]["serviceName"] = bundle.name.into();
        app.workload["spec"]["replicas"] = 2.into();
        let mut release = Release::of(&app);
        release.spec["replaceStuckPods"] = replaces_stuck_pods.into();
        release
    };
    bundle.deploy(&release(bundle.app(GOOD)))?;
    let mut bad = bundle.app(NEXT);
    bad.misspell_tag();
    bundle.wait_failed(&bundle.commit(&release(bad).with_deadline(DEADLINE_SECS))?, PULL_FAILURE)
}

/// Kubernetes does not replace a Pod of a StatefulSet that never became ready, not even after a rollback.
fn stuck_pod_is_named(bundle: &Bundle<'_>) -> Result<()> {
    fail_stateful_set(bundle, false)?;
    let pod = format!("{}-1", bundle.name);
    bundle.wait_reported(&[&pod, "abandoned revision"])?;
    let releases = bundle.pod_releases()?;
    ensure!(releases == [GOOD, NEXT], "with replaceStuckPods: false the Pod must stay, but the Pods have {releases:?}");
    bundle.site.cluster.run(&["delete", "pod", "--namespace", bundle.name, &pod])?;
    bundle.wait_serving(GOOD, 2)
}

fn stuck_pod_is_replaced(bundle: &Bundle<'_>) -> Result<()> {
    fail_stateful_set(bundle, true)?;
    bundle.wait_serving(GOOD, 2)?;
    bundle.wait_rolled_back(PULL_FAILURE)
}

fn hook_fails(bundle: &Bundle<'_>, mistake: fn(&mut App), cause: Cause<'_>) -> Result<()> {
    let release = |name: &str, change: fn(&mut App)| {
        let mut hook = bundle.app(name);
        hook.set_script("true");
        hook.pod()["restartPolicy"] = "Never".into();
        change(&mut hook);
        let mut job = object("batch/v1", "Job", "migrate");
        job["metadata"]["annotations"] = json!({"drover.dev/hook": "pre"});
        job["spec"] = json!({"backoffLimit": 0, "template": {"spec": hook.pod()}});
        let mut release = Release::of(&bundle.app(name));
        release.objects.push(job);
        release
    };
    bundle.deploy(&release(GOOD, |_| ()))?;
    bundle.wait_failed(&bundle.commit(&release(NEXT, mistake).with_deadline(DEADLINE_SECS))?, cause)?;
    bundle.wait_rolled_back(cause)?;
    bundle.wait_serving(GOOD, 1)
}

/// The Pods start only if a ConfigMap that is a hook has this mode.
fn with_hook_config(bundle: &Bundle<'_>, name: &str, events: &str, mode: &str) -> Release {
    let mut app = bundle.app(name);
    app.set_script(&format!("[ $MODE = valid ] || exit 3; {SERVE} -f"));
    app.container()["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
    // The rollback must then start a Pod.
    app.workload["spec"]["strategy"] = json!({"type": "Recreate"});
    let mut settings = object("v1", "ConfigMap", "settings");
    settings["metadata"]["annotations"] = json!({"helm.sh/hook": events});
    settings["data"] = json!({"MODE": mode});
    let mut release = Release::of(&app);
    release.objects.push(settings);
    release
}

fn hook_config_goes_back(bundle: &Bundle<'_>) -> Result<()> {
    let release = |name, mode| with_hook_config(bundle, name, "pre-install,pre-upgrade", mode);
    let cause: Cause<'_> = &["container app", "exit code 3"];
    bundle.deploy(&release(GOOD, "valid"))?;
    bundle.wait_failed(&bundle.commit(&release(NEXT, "typo").with_deadline(DEADLINE_SECS))?, cause)?;
    bundle.wait_rolled_back(cause)?;
    bundle.wait_serving(GOOD, 1)
}

fn hook_that_pods_need(bundle: &Bundle<'_>) -> Result<()> {
    let mut release = with_hook_config(bundle, GOOD, "post-install,post-upgrade", "valid");
    bundle.commit(&release)?;
    bundle.wait_explained(&["is a post hook", "postHooks: afterApply"])?;
    release.spec["postHooks"] = "afterApply".into();
    bundle.deploy(&release)?;
    bundle.wait_serving(GOOD, 1)
}

fn restart_on_change(bundle: &Bundle<'_>) -> Result<()> {
    let mut app = bundle.app(GOOD);
    app.set_script(&format!("ANSWER=$COLOUR,$PASSWORD; {SERVE} -f"));
    app.container()["envFrom"] = json!([{"configMapRef": {"name": "settings"}}, {"secretRef": {"name": "login"}}]);
    let with = |mut object: Json, field: &str, value: Json| {
        object[field] = value;
        object
    };
    for (colour, password) in [("red", "one"), ("red", "two"), ("blue", "two")] {
        let mut release = Release::of(&app);
        release.spec["restartOnChange"] = "all".into();
        release.objects.push(with(object("v1", "ConfigMap", "settings"), "data", json!({"COLOUR": colour})));
        release.objects.push(with(object("v1", "Secret", "login"), "stringData", json!({"PASSWORD": password})));
        bundle.deploy(&release)?;
        bundle.wait_answer(Some(&format!("{colour},{password}")))?;
    }
    Ok(())
}
