//! An incident without kubectl: from the fleet to a crashed container's log, and back to the last good release.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::{browser, fleet, process};

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release, ensure_names};
use crate::cluster::eventually;
use crate::manifests::{GOOD, NEXT, object};
use crate::site::CANARY;

const LAST_LINE: &str = "fatal: no price list for <b>next</b>";
/// Only a run prints [`LAST_LINE`]: the manifest does not contain it.
const CRASH: &str = "echo opening the till; echo \"fatal: no price list for <b>$ANSWER</b>\"; exit 3";
const EXIT_FORBIDDEN: i32 = 4;
const EXIT_NOT_FOUND: i32 = 5;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("on-call", Needs::Nothing, on_call),
        Scenario::new("narrow-account", Needs::Nothing, narrow_account),
    ]
}

fn on_call(bundle: &Bundle<'_>) -> Result<()> {
    let (site, name) = (bundle.site, bundle.name);
    let mut crashing = bundle.app(NEXT);
    crashing.set_script(CRASH);
    let [good, bad] = [bundle.app(GOOD), crashing].map(|app| {
        let mut release = Release::of(&app).with_crash_grace(10);
        release.policy["onFailure"] = "pause".into();
        release
    });
    bundle.deploy(&good)?;
    // The hub may have fetched another scenario's commit along with this one, and a rollout is named after the head.
    let first = bundle.rollouts()?.first().context("no rollout")?["commit"].clone();
    bundle.wait_failed(&bundle.commit(&bad)?, &["exit code 3"])?;

    let pod = check_tree(bundle)?;
    eventually("the crashed container's log", || {
        let log = site.drover(&["logs", CANARY, name, "--previous"])?;
        ensure!(log.lines().eq(["opening the till", LAST_LINE]), "{log}");
        Ok(())
    })?;

    let as_role = |role: &str, arguments: &[&str]| {
        let mut command = site.cli(arguments);
        command.env("DROVER_CONTEXT", site.cluster.dir.path().join(role));
        command
    };
    let mut input = json!({"cluster": CANARY, "bundle": name, "pod": pod, "line": LAST_LINE, "commit": first});
    for role in ["operator", "viewer"] {
        let file = site.cluster.dir.path().join(role).display().to_string();
        site.drover(&["operator", "create", role, "--role", role, "--file", &file])?;
    }
    let refused = process::output(as_role("viewer", &["logs", CANARY, name]))?;
    ensure!(refused.status.code() == Some(EXIT_FORBIDDEN) && refused.stdout.is_empty(), "{refused:?}");
    input["url"] = site.console_url.as_str().into();
    browser::run("on-call.test.js", &input, |request| match request["signIn"].as_str() {
        Some(role) => Ok(fleet::run(as_role(role, &["ui", "--print"]))?.trim().into()),
        None if request["waitForRollback"] == true => bundle.wait_serving(GOOD, 1).map(|()| Json::Null),
        None => Ok(bundle.pod_releases()?.into()),
    })?;

    let deleted = process::output(site.cli(&["get", "objects", CANARY, name, &format!("pod/{pod}")]))?;
    ensure!(deleted.status.code() == Some(EXIT_NOT_FOUND), "{deleted:?}");
    bundle.wait_rolled_back(&["exit code 3"])
}

/// Compares the tree with what kubectl shows, and returns the name of the crashing Pod.
fn check_tree(bundle: &Bundle<'_>) -> Result<String> {
    let get = |more: &[&str]| bundle.site.json(&[&["get", "objects", CANARY, bundle.name], more].concat());
    let name = eventually("the tree", || {
        let (tree, pods) = (get(&["--tree"])?, bundle.site.cluster.pods(bundle.name)?);
        let real = pods.iter().find(|pod| pod["metadata"]["labels"]["release"] == NEXT).context("no new Pod")?;
        let sets = &tree["objects"][0]["children"];
        let (worst, restarts) = (&sets[0]["children"][0], &real["status"]["containerStatuses"][0]["restartCount"]);
        ensure!(sets[0]["name"] == real["metadata"]["ownerReferences"][0]["name"], "{tree}");
        ensure!(worst["name"] == real["metadata"]["name"] && worst["health"] == "Degraded", "{tree}");
        ensure!(worst["pod"]["node"] == real["spec"]["nodeName"] && worst["pod"]["restarts"] == *restarts, "{tree}");
        ensure!(*restarts != 0 && sets[1]["children"][0]["health"] == "Healthy", "{tree}");
        Ok(worst["name"].as_str().context("no name")?.to_owned())
    })?;
    let pod = format!("Pod/{name}");
    eventually("the Pod's warning", || {
        let text = bundle.site.drover(&["get", "objects", CANARY, bundle.name, &format!("deploy/{}", bundle.name)])?;
        ensure_names(&text, &[&format!("│ └─{pod}"), "exit code 3", "Back-off restarting failed container"])
    })?;
    let manifest = get(&[&pod, "--manifest"])?;
    ensure!(manifest["spec"]["containers"][0]["command"][2] == CRASH, "{manifest}");
    Ok(name)
}

/// The spoke may read everything, but the bundle's account may not read events. Its Pod is a hook's.
fn narrow_account(bundle: &Bundle<'_>) -> Result<()> {
    let (site, name) = (bundle.site, bundle.name);
    for command in [
        format!("namespace {name}"),
        "serviceaccount deployer".into(),
        "role deployer --verb=* --resource=jobs,pods,configmaps".into(),
        format!("rolebinding deployer --role=deployer --serviceaccount={name}:deployer"),
    ] {
        site.cluster.run(&["create", "--namespace", name].into_iter().chain(command.split(' ')).collect::<Vec<_>>())?;
    }
    let mut hook = bundle.app(GOOD);
    hook.set_script("true");
    hook.pod()["restartPolicy"] = "Never".into();
    let mut job = object("batch/v1", "Job", "migrate");
    job["metadata"]["annotations"] = json!({"drover.dev/hook": "pre"});
    job["spec"] = json!({"template": {"spec": hook.pod()}});
    let mut release = Release { objects: vec![job, object("v1", "ConfigMap", name)], ..Release::of(&hook) };
    release.spec["serviceAccount"] = "deployer".into();
    bundle.deploy(&release)?;

    let found = site.json(&["get", "objects", CANARY, name, "job/migrate"])?;
    ensure!(found["object"]["children"][0]["pod"]["phase"] == "Succeeded", "{found}");
    ensure_names(&found["gaps"].to_string(), &["cannot list Events", "deployer", "the bundle's service account"])?;
    let refused = process::output(site.cli(&["logs", CANARY, name]))?;
    ensure_names(&String::from_utf8_lossy(&refused.stderr), &["pods/log", "deployer"])
}
