//! The bundle of the canary guide, with the real Flagger.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::Program;
use tests_tools::process::Process;

use super::{Recording, printed, read, release, start_controller};
use crate::bundle::{Bundle, Release};
use crate::cluster::{Cluster, eventually};
use crate::manifests::{GOOD, NEXT, SERVE};
use crate::scenarios::{Needs, Scenario};
use crate::site::LATER;

pub(super) fn start(cluster: &Cluster) -> Result<Process> {
    let kubeconfig = format!("-kubeconfig={}", cluster.kubeconfig.display());
    // The guide's analysis has no metrics, so Flagger's own port will do as their server.
    let flags = ["-mesh-provider=kubernetes", "-metrics-server=http://127.0.0.1:8080", "-control-loop-interval=1s"];
    start_controller(cluster, Program::Flagger, &[&flags[..], &[&kubeconfig]].concat())
}

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("flagger-guide", Needs::OwnNode, releases_fails_and_leaves),
        Scenario::new("flagger-waiting", Needs::OwnNode, unready_primary_gives_no_evidence),
        Scenario::new("flagger-late-exit", Needs::OwnNode, promoted_pod_crashes_in_the_soak),
    ]
}

/// The guide's objects. Only the application's image is replaced.
fn objects(bundle: &Bundle<'_>, answer: &str, script: &str) -> Result<Vec<Json>> {
    let mut objects = printed("canaries.md", "kind: Canary")?;
    let workload = objects.iter_mut().find(|object| object["kind"] == "Deployment").context("no Deployment")?;
    let pod = &mut workload["spec"]["template"]["spec"];
    pod["terminationGracePeriodSeconds"] = 1.into();
    let container = &mut pod["containers"][0];
    container["image"] = bundle.site.cluster.image("busybox:1").into();
    container["command"] = json!(["sh", "-c", script]);
    container["env"] = json!([{"name": "ANSWER", "value": answer}]);
    Ok(objects)
}

fn serving(bundle: &Bundle<'_>, answer: &str) -> Result<Release> {
    Ok(release(bundle, objects(bundle, answer, &format!("{SERVE} -f"))?, &["Canary"]))
}

fn wait_answer(bundle: &Bundle<'_>, expected: &str) -> Result<()> {
    eventually(&format!("the Service to answer {expected}"), || {
        let answer = bundle.site.cluster.request(bundle.name, "web")?;
        ensure!(answer.as_deref() == Some(expected), "it answered {answer:?}");
        Ok(())
    })
}

fn wait_phase(bundle: &Bundle<'_>, phase: &str) -> Result<Json> {
    eventually(&format!("the phase {phase}"), || {
        let canary = read(bundle, "canary/web")?;
        ensure!(canary["status"]["phase"] == phase, "{}", canary["status"]);
        Ok(canary)
    })
}

/// Runs a command in one Pod of the primary.
fn in_primary(bundle: &Bundle<'_>, command: &[&str]) -> Result<()> {
    let exec = ["exec", "--namespace", bundle.name, "deployment/web-primary", "--"];
    bundle.site.cluster.run(&[&exec[..], command].concat()).map(drop)
}

fn releases_fails_and_leaves(bundle: &Bundle<'_>) -> Result<()> {
    let mut recording = Recording::default();
    bundle.deploy(&serving(bundle, GOOD)?)?;
    recording.add("Healthy: initialized Canary", &wait_phase(bundle, "Initialized")?);
    wait_answer(bundle, GOOD)?;

    let commit = bundle.commit(&serving(bundle, NEXT)?)?;
    recording.add("Progressing: Canary in its analysis", &wait_phase(bundle, "Progressing")?);
    bundle.wait_succeeded(&commit)?;
    recording.add("Healthy: promoted Canary", &wait_phase(bundle, "Succeeded")?);
    wait_answer(bundle, NEXT)?;
    bundle.ensure_never_failed()?;

    let crashing = release(bundle, objects(bundle, "bad", "exit 1")?, &["Canary"]).with_crash_grace(10);
    bundle.wait_failed(&bundle.commit(&crashing)?, &["exit code 1|phase is Failed"])?;
    bundle.wait_rolled_back(&["exit code 1|phase is Failed"])?;
    wait_answer(bundle, NEXT)?;

    let mut rest = objects(bundle, NEXT, &format!("{SERVE} -f"))?;
    rest.retain(|object| object["kind"] != "Canary");
    bundle.deploy(&release(bundle, rest, &[]))?;
    eventually("the primary to be deleted", || read(bundle, "deployment/web-primary").err().context("it exists"))?;
    wait_answer(bundle, NEXT)?;
    recording.save("flagger")
}

fn unready_primary_gives_no_evidence(bundle: &Bundle<'_>) -> Result<()> {
    bundle.deploy(&serving(bundle, GOOD)?)?;
    let variant = bundle.status(LATER)?["variant"].take();
    in_primary(bundle, &["rm", "/tmp/index.html"])?;
    eventually("one Pod to be unready", || {
        ensure!(read(bundle, "deployment/web-primary")?["status"]["readyReplicas"] == 1);
        Ok(())
    })?;
    let commit = bundle.commit(&serving(bundle, NEXT)?)?;
    bundle.wait_explained(&["has not been analysed"])?;
    bundle.ensure_pending(&commit, 20)?;
    ensure!(bundle.status(LATER)?["variant"] == variant, "{LATER} got a release that no Pod has tried");

    bundle.site.cluster.run(&["delete", "pods", "--namespace", bundle.name, "--selector=app=web-primary"])?;
    bundle.wait_succeeded(&commit)?;
    wait_answer(bundle, NEXT)
}

/// Flagger starts nothing while its primary is down, so the rollback must not claim success.
fn promoted_pod_crashes_in_the_soak(bundle: &Bundle<'_>) -> Result<()> {
    bundle.deploy(&serving(bundle, GOOD)?)?;
    let variant = bundle.status(LATER)?["variant"].take();
    let script =
        "echo $ANSWER > /tmp/index.html; httpd -p 8080 -h /tmp; until [ -e /dev/shm/exit ]; do sleep 1; done; exit 3";
    let mut late = release(bundle, objects(bundle, NEXT, script)?, &["Canary"]).with_crash_grace(10);
    late.policy["waves"][0]["soak"] = "5m".into();
    let commit = bundle.commit(&late)?;
    wait_phase(bundle, "Succeeded")?;
    in_primary(bundle, &["touch", "/dev/shm/exit"])?;
    bundle.wait_failed(&commit, &["web-primary", "exit code 3"])?;
    ensure!(bundle.status(LATER)?["variant"] == variant, "{LATER} got the release");
    std::thread::sleep(std::time::Duration::from_secs(45));
    let rollouts = bundle.rollouts()?;
    let is_rolled_back = rollouts.iter().any(|rollout| rollout["is_rollback"] == true && rollout["state"] == "done");
    let primary = read(bundle, "deployment/web-primary")?;
    let has_release = primary["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"] == NEXT;
    ensure!(!(is_rolled_back && has_release), "it is shown as rolled back, but the primary has the release");
    Ok(())
}
