//! Canary releases with the real Argo Rollouts. Its analysis runs Jobs, which call the canary's Service.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::Program;
use tests_tools::process::Process;

use super::{Recording, read, release, start_controller};
use crate::bundle::{Bundle, Release};
use crate::cluster::{Cluster, eventually};
use crate::manifests::{GOOD, NEXT, object};
use crate::scenarios::{Needs, Scenario};
use crate::site::LATER;

/// A release whose Pods are ready, so that only the analysis finds it.
const BROKEN: &str = "broken";

pub(super) fn start(cluster: &Cluster) -> Result<Process> {
    // Flagger has the default port.
    start_controller(cluster, Program::ArgoRollouts, &["--leader-elect=false", "--healthzPort=8082"])
}

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("argo-good", Needs::OwnNode, promoted_release_is_kept),
        Scenario::new("argo-dry-run", Needs::OwnNode, failed_dry_run_metric_keeps_the_release),
        Scenario::new("argo-bad", Needs::OwnNode, aborted_release_is_rolled_back),
    ]
}

/// It names the bundle, because all scenarios share the later cluster's journal.
fn answer(bundle: &Bundle<'_>, version: &str) -> String {
    format!("{}:{version}", bundle.name)
}

fn job_metric(bundle: &Bundle<'_>, name: &str, script: &str) -> Json {
    let image = bundle.site.cluster.image("busybox:1");
    let container = json!({"name": "check", "image": image, "command": ["sh", "-c", script]});
    let pod = json!({"restartPolicy": "Never", "containers": [container]});
    json!({"name": name, "provider": {"job": {"spec": {"backoffLimit": 0, "template": {"spec": pod}}}}})
}

/// The spec of an AnalysisTemplate that fails if the canary answers as [`BROKEN`].
fn smoke_test(bundle: &Bundle<'_>) -> Json {
    let script = format!("until wget -q -O /tmp/page http://canary; do sleep 1; done; ! grep {BROKEN} /tmp/page");
    let mut metric = job_metric(bundle, "smoke-test", &script);
    // kube-proxy needs a moment to follow the Service's new selector.
    metric["initialDelay"] = "10s".into();
    json!({"metrics": [metric]})
}

fn canary_release(bundle: &Bundle<'_>, version: &str, analysis: &Json) -> Release {
    let mut app = bundle.app(version);
    app.container()["env"][0]["value"] = answer(bundle, version).into();
    let mut rollout = object("argoproj.io/v1alpha1", "Rollout", "web");
    rollout["spec"] = app.workload["spec"].take();
    rollout["spec"]["replicas"] = 2.into();
    let steps = json!([{"setWeight": 50}, {"analysis": {"templates": [{"templateName": "checks"}]}}]);
    rollout["spec"]["strategy"]["canary"] =
        json!({"stableService": bundle.name, "canaryService": "canary", "steps": steps});
    let mut canary_service = app.service.clone();
    canary_service["metadata"]["name"] = "canary".into();
    let mut template = object("argoproj.io/v1alpha1", "AnalysisTemplate", "checks");
    template["spec"] = analysis.clone();

    let objects = vec![app.service, canary_service, template, rollout];
    let mut release = release(bundle, objects, &["AnalysisTemplate", "Rollout"]).with_crash_grace(10);
    release.policy["waves"][0]["soak"] = "20s".into();
    release
}

/// Deploys a first release, which Argo does not analyse, and commits the next one.
fn update(bundle: &Bundle<'_>, version: &str, analysis: &Json) -> Result<String> {
    bundle.deploy(&canary_release(bundle, GOOD, analysis))?;
    bundle.wait_answer(Some(&answer(bundle, GOOD)))?;
    bundle.commit(&canary_release(bundle, version, analysis).with_deadline(180))
}

fn wait_rollout(bundle: &Bundle<'_>, what: &str, is_met: impl Fn(&Json) -> bool) -> Result<Json> {
    eventually(what, || {
        let rollout = read(bundle, "rollout/web")?;
        ensure!(is_met(&rollout["status"]), "{}", rollout["status"]);
        Ok(rollout)
    })
}

/// Waits until the Rollout, its Pods and its Service have only this version. Returns the Rollout.
fn wait_stable(bundle: &Bundle<'_>, version: &str) -> Result<Json> {
    let expected = answer(bundle, version);
    let rollout = eventually(&format!("the Rollout to be stable at {version}"), || {
        let rollout = read(bundle, "rollout/web")?;
        let wanted = &rollout["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"];
        ensure!(*wanted == expected, "its template has {wanted}");
        ensure!(rollout["status"]["phase"] == "Healthy", "{}", rollout["status"]);
        let versions = bundle.pod_releases()?;
        ensure!(versions == [version; 2], "the Pods have {versions:?}");
        Ok(rollout)
    })?;
    bundle.wait_answer(Some(&expected))?;
    Ok(rollout)
}

/// Whether the later wave's cluster has ever held this version.
fn has_reached_later(bundle: &Bundle<'_>, version: &str) -> Result<bool> {
    let journal = fs::read(bundle.site.later_journal().context("the later wave is not a process")?)?;
    Ok(String::from_utf8_lossy(&journal).contains(&answer(bundle, version)))
}

/// Returns the promoted Rollout.
fn wait_kept(bundle: &Bundle<'_>, commit: &str) -> Result<Json> {
    bundle.wait_succeeded(commit)?;
    let rollout = wait_stable(bundle, NEXT)?;
    ensure!(has_reached_later(bundle, NEXT)?, "{LATER} did not get the release");
    bundle.ensure_never_failed()?;
    Ok(rollout)
}

fn promoted_release_is_kept(bundle: &Bundle<'_>) -> Result<()> {
    let mut recording = Recording::default();
    let commit = update(bundle, NEXT, &smoke_test(bundle))?;
    let analysed = wait_rollout(bundle, "the analysis", |status| {
        status["canary"]["currentStepAnalysisRunStatus"]["status"] == "Running"
    })?;
    ensure!(!has_reached_later(bundle, NEXT)?, "{LATER} got the release during its analysis");
    recording.add("Progressing: Rollout in its analysis", &analysed);
    recording.add("Healthy: promoted Rollout", &wait_kept(bundle, &commit)?);
    recording.save("argo-promoted")
}

fn failed_dry_run_metric_keeps_the_release(bundle: &Bundle<'_>) -> Result<()> {
    let mut analysis = smoke_test(bundle);
    let mut trial = job_metric(bundle, "trial", "exit 1");
    // It starts after the other Job, so the newest Job is the failed one.
    trial["initialDelay"] = "15s".into();
    analysis["metrics"].as_array_mut().context("no metrics")?.push(trial);
    analysis["dryRun"] = json!([{"metricName": "trial"}]);
    wait_kept(bundle, &update(bundle, NEXT, &analysis)?)?;

    let jobs = read(bundle, "jobs")?;
    let has_failed_job = jobs["items"].as_array().into_iter().flatten().any(|job| job["status"]["failed"] == 1);
    ensure!(has_failed_job, "no Job has failed: {jobs}");
    let run = read(bundle, "analysisruns")?["items"][0].take();
    ensure!(run["status"]["dryRunSummary"]["failed"] == 1, "{}", run["status"]);
    let mut recording = Recording::default();
    recording.add("Healthy: AnalysisRun with a failed dry-run metric", &run);
    recording.save("argo-dry-run")
}

fn aborted_release_is_rolled_back(bundle: &Bundle<'_>) -> Result<()> {
    let mut recording = Recording::default();
    let commit = update(bundle, BROKEN, &smoke_test(bundle))?;
    let aborted = wait_rollout(bundle, "the abort", |status| status["abort"] == true && status["phase"] == "Degraded")?;
    recording.add("Degraded: aborted Rollout", &aborted);
    let cause = ["RolloutAborted", "smoke-test"];
    bundle.wait_failed(&commit, &cause)?;
    bundle.wait_rolled_back(&cause)?;
    recording.add("Healthy: Rollout back at its stable template", &wait_stable(bundle, GOOD)?);
    ensure!(has_reached_later(bundle, GOOD)?, "{LATER} did not get the first release");
    ensure!(!has_reached_later(bundle, BROKEN)?, "{LATER} got the aborted release");
    recording.save("argo-aborted")
}
