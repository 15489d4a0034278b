//! Images are pulled before the window. Here the in-memory cluster is the first wave, and the real one follows.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tests_tools::node;
use tests_tools::registry::{PASSWORD, Registry, USER};

use super::slow_starts::start_proxy;
use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release, ensure_names};
use crate::cluster::eventually;
use crate::manifests::{GOOD, NEXT, object};
use crate::site::CANARY;

/// About a minute at the proxy's 16 KiB a second.
const BENCHMARK_LAYER_BYTES: u64 = 1 << 20;
/// Held by the scenario that uses the real cluster's maintenance window.
static WINDOW: Mutex<()> = Mutex::new(());

pub(super) fn all() -> Vec<Scenario> {
    let mut all = vec![
        Scenario::new("prepull-registry-off", Needs::OwnNode, registry_off),
        Scenario::new("prepull-first-release", Needs::Nothing, first_release),
    ];
    if std::env::var_os("DROVER_BENCH").is_some() {
        all.push(Scenario::new("prepull-benchmark", Needs::OwnNode, benchmark));
    }
    all
}

/// A release that restricted Pod Security admits.
fn release(bundle: &Bundle<'_>, name: &str, image: &str, wave: &Json) -> Release {
    let mut app = bundle.app(name);
    app.container()["image"] = image.into();
    app.container()["securityContext"] = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    app.container()["volumeMounts"] = json!([{"name": "tmp", "mountPath": "/tmp"}]);
    app.pod()["volumes"] = json!([{"name": "tmp", "emptyDir": {}}]);
    app.pod()["securityContext"] =
        json!({"runAsNonRoot": true, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}});
    app.pod()["imagePullSecrets"] = json!([{"name": "login"}]);
    let mut release = Release::of(&app);
    release.policy["waves"] =
        json!([{"name": "lab", "soak": "0s", "selector": {"matchLabels": {"wave": "later"}}}, wave]);
    release
}

fn create_login(bundle: &Bundle<'_>, host: &str) -> Result<()> {
    let mut secret = object("v1", "Secret", "login");
    secret["metadata"]["namespace"] = bundle.name.into();
    secret["type"] = "kubernetes.io/dockerconfigjson".into();
    let auths = json!({"auths": {host: {"username": USER, "password": PASSWORD}}});
    secret["stringData"] = json!({".dockerconfigjson": auths.to_string()});
    bundle.site.cluster.apply(&[secret])
}

/// Adds the account `deployer`, and a LimitRange that rejects the first form of a pre-pull Pod.
fn restrict_namespace(bundle: &Bundle<'_>) -> Result<()> {
    let (cluster, name) = (&bundle.site.cluster, bundle.name);
    cluster.run(&["create", "serviceaccount", "deployer", "--namespace", name])?;
    let account = format!("--serviceaccount={name}:deployer");
    cluster.run(&["create", "rolebinding", "deployer", "--clusterrole=edit", &account, "--namespace", name])?;
    let mut range = object("v1", "LimitRange", "floor");
    range["metadata"]["namespace"] = name.into();
    range["spec"] = json!({"limits": [{"type": "Container", "min": {"memory": "48Mi"}}]});
    cluster.apply(&[range])
}

fn wait_cleaned_up(bundle: &Bundle<'_>, namespace: &str) -> Result<()> {
    eventually("the pre-pull Pods to be deleted", || {
        let pods = bundle.site.cluster.run(&["get", "pods", "--namespace", namespace])?;
        ensure!(!pods.contains("drover-prepull"), "{pods}");
        Ok(())
    })
}

fn registry_off(bundle: &Bundle<'_>) -> Result<()> {
    let (_window, site, mut registry) = (WINDOW.lock(), bundle.site, Registry::start_plain()?);
    let (cluster, host, wave) = (&site.cluster, registry.host(), json!({"windows": "cluster", "prepull": true}));
    registry.push_padded("web:2", &node::busybox_image()?, 1_024)?;
    registry.push("no-shell:1", "one file")?;
    site.set_window(false)?;
    bundle.deploy(&release(bundle, GOOD, &cluster.image("busybox:1"), &json!({})))?;
    cluster.run(&["label", "namespace", bundle.name, "pod-security.kubernetes.io/enforce=restricted"])?;

    bundle.commit(&release(bundle, NEXT, &format!("{host}/web:typo"), &wave))?;
    bundle.wait_reported(&["web:typo: denied", "check the pull secret"])?;
    ensure_names(&site.drover(&["rollout", "describe", bundle.name])?, &["blocked", "pulling", "web:typo: denied"])?;
    ensure!(bundle.status(CANARY)?["hold"]["kind"] == "images");
    create_login(bundle, &host)?;
    // Drift is corrected meanwhile.
    cluster.run(&["delete", "service", bundle.name, "--namespace", bundle.name])?;
    bundle.wait_serving(GOOD, 1)?;
    bundle.wait_reported(&["web:typo: not found"])?;

    let mut fixed = release(bundle, NEXT, &format!("{host}/web:2"), &wave);
    fixed.spec["variables"] = json!({"mirror": {"default": host}});
    fixed.spec["extraImages"] = json!(["${mirror}/no-shell:1"]);
    fixed.spec["serviceAccount"] = "deployer".into();
    restrict_namespace(bundle)?;
    let commit = bundle.commit(&fixed)?;
    bundle.wait_reported(&["maintenance window", "images pulled: 2 of 2"])?;
    wait_cleaned_up(bundle, bundle.name)?;
    ensure!(bundle.pod_releases()? == [GOOD], "the workload changed before its window");

    registry.stop();
    site.set_window(true)?;
    bundle.wait_succeeded(&commit)?;
    bundle.wait_serving(NEXT, 1)?;
    bundle.ensure_never_failed()?;
    wait_cleaned_up(bundle, bundle.name)
}

/// The namespace does not exist yet, and an aborted rollout does not leave one.
fn first_release(bundle: &Bundle<'_>) -> Result<()> {
    let cluster = &bundle.site.cluster;
    let mut first =
        release(bundle, GOOD, &cluster.image("busybox:1"), &json!({"approval": "required", "prepull": true}));
    first.objects = bundle.app(GOOD).objects();
    bundle.commit(&first)?;
    bundle.wait_explained(&["approval", "images pulled"])?;
    bundle.site.drover(&["rollout", "abort", bundle.name])?;
    wait_cleaned_up(bundle, "drover-system")?;
    ensure!(cluster.run(&["get", "namespace", bundle.name, "--ignore-not-found"])?.is_empty());
    Ok(())
}

/// Times two updates of the same size, from the commit that opens the window until `drover wait` succeeds.
fn benchmark(bundle: &Bundle<'_>) -> Result<()> {
    let (_window, site, registry) = (WINDOW.lock(), bundle.site, Registry::start_plain()?);
    let host = format!("127.0.0.1:{}", start_proxy(registry.host().parse()?, Arc::new(AtomicBool::new(true)))?);
    bundle.deploy(&release(bundle, GOOD, &site.cluster.image("busybox:1"), &json!({})))?;
    create_login(bundle, &host)?;
    let measure = |tag: &str, prepull: bool| -> Result<Duration> {
        registry.push_padded(&format!("web:{tag}"), &node::busybox_image()?, BENCHMARK_LAYER_BYTES)?;
        site.set_window(false)?;
        let wave = json!({"windows": "cluster", "prepull": prepull});
        let commit = bundle.commit(&release(bundle, tag, &format!("{host}/web:{tag}"), &wave))?;
        bundle.wait_explained(&["maintenance window", if prepull { "images pulled: 1 of 1" } else { "" }])?;
        wait_cleaned_up(bundle, bundle.name)?;
        let opened = Instant::now();
        site.set_window(true)?;
        bundle.wait_succeeded(&commit)?;
        Ok(opened.elapsed())
    };
    let (with, without) = (measure("ahead", true)?, measure("plain", false)?);
    let ratio = with.div_duration_f64(without);
    writeln!(io::stdout(), "open window to Healthy: {with:.1?} with prepull, {without:.1?} without, ratio {ratio:.3}")?;
    ensure!(ratio <= 0.2, "the target is 0.2");
    Ok(())
}
