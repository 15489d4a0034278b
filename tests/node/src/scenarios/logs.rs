//! `drover logs` against a kubelet.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use tests_tools::process::{self, Process};

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Cause, Release, ensure_names};
use crate::cluster::eventually;
use crate::manifests::{GOOD, SERVE, object};
use crate::site::CANARY;

const EXIT_NOT_FOUND: i32 = 5;
const EXIT_SPOKE: i32 = 8;

pub(super) fn all() -> Vec<Scenario> {
    vec![Scenario::new("logs-flags", Needs::Nothing, flags), Scenario::new("logs-account", Needs::Nothing, account)]
}

/// Waits for the exit code, exactly these lines, and these words on standard error.
fn wait_log(bundle: &Bundle<'_>, flags: &[&str], code: i32, lines: &str, words: Cause<'_>) -> Result<()> {
    eventually(&format!("drover logs {flags:?}"), || {
        let output = process::output(bundle.site.cli(&[&["logs", CANARY, bundle.name], flags].concat()))?;
        let (printed, errors) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        ensure!(output.status.code() == Some(code) && printed == lines, "{}\n{errors}{printed}", output.status);
        ensure_names(&errors, words)
    })
}

fn flags(bundle: &Bundle<'_>) -> Result<()> {
    let (mut app, cluster) = (bundle.app(GOOD), &bundle.site.cluster);
    app.set_script(&format!(r"seq 5; printf '\033[31m\377\n'; {SERVE} -f"));
    // It crashes once, when the test tells it to.
    let script = "[ -e /state/crash ] && echo again && exec sleep 9999; \
                  echo first; until [ -e /state/crash ]; do sleep 1; done; echo fatal; sleep 1; exit 3";
    let worker = json!({"name": "worker", "image": cluster.image("busybox:1"), "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "state", "mountPath": "/state"}]});
    app.pod()["containers"] = json!([app.container().clone(), worker]);
    app.pod()["volumes"] = json!([{"name": "state", "emptyDir": {}}]);
    bundle.deploy(&Release::of(&app))?;
    wait_log(bundle, &["--tail", "3"], 0, "4\n5\n\\x1b[31m\\xff\n", &["container app", "app, worker"])?;
    wait_log(bundle, &["--previous"], EXIT_NOT_FOUND, "", &["no previous run"])?;

    let (file, command) =
        (cluster.dir.path().join("followed.log"), ["logs", CANARY, bundle.name, "-c", "worker", "-f"]);
    let mut follower = Process::start("drover logs", bundle.site.cli(&command), &file)?;
    eventually("the first line", || ensure_names(&fs::read_to_string(&file)?, &["first\n"]))?;
    let pods = cluster.pods(bundle.name)?;
    let pod = pods[0]["metadata"]["name"].as_str().unwrap_or_default();
    cluster.run(&["exec", "--namespace", bundle.name, pod, "--container=worker", "--", "touch", "/state/crash"])?;
    eventually("the log to end with its container", || {
        ensure_names(&fs::read_to_string(&file)?, &["first\nfatal\nThe log has ended"])?;
        ensure!(follower.exit_status()?.is_some_and(|status| status.success()));
        Ok(())
    })?;
    wait_log(bundle, &["-c", "worker"], 0, "again\n", &["1 restart", "--previous"])?;
    wait_log(bundle, &["-c", "worker", "--previous", "--pod", pod], 0, "first\nfatal\n", &["exit code 3"])?;
    let page = bundle.site.page(&format!("/clusters/{CANARY}/logs?bundle=main/{}&container=worker", bundle.name))?;
    ensure_names(&page, &["Last run: exit code 3", "fatal"])?;

    cluster.run(&["delete", "pod", "--namespace", bundle.name, pod, "--wait=false"])?;
    wait_log(bundle, &["--pod", pod], EXIT_NOT_FOUND, "", &["a deleted Pod keeps no log"])?;
    app.misspell_tag();
    bundle.commit(&Release::of(&app))?;
    wait_log(bundle, &[], EXIT_SPOKE, "", &["container app", "has not started", "ImagePullBackOff|ErrImagePull"])
}

/// The spoke itself may read every log, so only impersonation can explain the refusal.
fn account(bundle: &Bundle<'_>) -> Result<()> {
    let (mut app, name) = (bundle.app(GOOD), bundle.name);
    let grant = |resources: &[&str]| {
        let [mut role, mut binding] = ["Role", "RoleBinding"].map(|kind| {
            let mut object = object("rbac.authorization.k8s.io/v1", kind, name);
            object["metadata"]["namespace"] = name.into();
            object
        });
        let resources = [&["namespaces", "services", "deployments", "replicasets", "pods"], resources].concat();
        role["rules"] = json!([{"apiGroups": ["", "apps"], "resources": resources, "verbs": ["*"]}]);
        binding["roleRef"] = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name});
        binding["subjects"] = json!([{"kind": "ServiceAccount", "name": "deployer", "namespace": name}]);
        let mut account = object("v1", "ServiceAccount", "deployer");
        account["metadata"]["namespace"] = name.into();
        bundle.site.cluster.apply(&[object("v1", "Namespace", name), account, role, binding])
    };
    grant(&[])?;
    app.set_script(&format!("echo serving; {SERVE} -f"));
    let mut release = Release::of(&app);
    release.spec["serviceAccount"] = "deployer".into();
    bundle.deploy(&release)?;
    wait_log(bundle, &[], EXIT_SPOKE, "", &["deployer", "pods/log to the bundle's service account"])?;
    grant(&["pods/log"])?;
    wait_log(bundle, &[], 0, "serving\n", &[])
}
