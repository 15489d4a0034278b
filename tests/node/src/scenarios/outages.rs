//! Outages whose cause is known end with `crashGrace`, although the deadline keeps its default.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Cause, Release, ensure_names};
use crate::manifests::{App, GOOD, NEXT, SERVE};
use crate::operators::printed;
use crate::site::CANARY;

const CRASH_GRACE_SECS: u64 = 10;

type Mistake = (&'static str, fn(&mut App), Cause<'static>);

const MISTAKES: [Mistake; 3] = [
    (
        "outage-volume",
        |app| {
            app.pod()["volumes"] = json!([{"name": "tls", "secret": {"secretName": "broker-tls"}}]);
            app.container()["volumeMounts"] = json!([{"name": "tls", "mountPath": "/tls"}]);
        },
        &["FailedMount", "broker-tls"],
    ),
    (
        "outage-request",
        |app| app.container()["resources"] = json!({"requests": {"memory": "6400Gi"}}),
        &["Insufficient memory"],
    ),
    (
        "outage-user",
        |app| app.container()["securityContext"] = json!({"runAsNonRoot": true}),
        &["CreateContainerConfigError"],
    ),
];

pub(super) fn all() -> Vec<Scenario> {
    let outages = MISTAKES.map(|(name, make, cause)| {
        Scenario::new(name, Needs::Nothing, move |bundle| worker_is_rolled_back(bundle, make, cause))
    });
    let others = [
        Scenario::new("outage-last-lines", Needs::Nothing, log_survives_the_rollback),
        Scenario::new("outage-of-ready-pods", Needs::Nothing, probe_finds_what_leaves_pods_ready),
    ];
    outages.into_iter().chain(others).collect()
}

/// A StatefulSet that no Service selects.
fn worker(app: &App) -> Release {
    let mut workload = app.workload.clone();
    workload["kind"] = "StatefulSet".into();
    Release { objects: vec![workload], ..Release::of(app).with_crash_grace(CRASH_GRACE_SECS) }
}

fn worker_is_rolled_back(bundle: &Bundle<'_>, make: fn(&mut App), cause: Cause<'_>) -> Result<()> {
    bundle.deploy(&worker(&bundle.app(GOOD)))?;
    let mut bad = bundle.app(NEXT);
    make(&mut bad);
    bundle.wait_failed(&bundle.commit(&worker(&bad))?, cause)?;
    bundle.wait_rolled_back(cause)?;
    let releases = bundle.pod_releases()?;
    ensure!(releases == [GOOD], "the Pods have {releases:?}");
    Ok(())
}

fn log_survives_the_rollback(bundle: &Bundle<'_>) -> Result<()> {
    bundle.deploy(&Release::of(&bundle.app(GOOD)))?;
    let mut bad = bundle.app(NEXT);
    bad.set_script("echo no module named billing; exit 1");
    bundle.commit(&Release::of(&bad).with_crash_grace(CRASH_GRACE_SECS))?;
    bundle.wait_rolled_back(&["exit code 1"])?;
    bundle.wait_serving(GOOD, 1)?;
    bundle.wait_explained(&["drover logs --previous"])?;
    let previous = ["logs", CANARY, bundle.name, "--previous"];
    ensure_names(&bundle.site.drover(&previous)?, &["no module named billing"])?;

    bundle.deploy(&Release::of(&bundle.app("fixed")))?;
    ensure!(bundle.site.drover(&previous).is_err(), "the log has outlasted the next release");
    Ok(())
}

/// Plays the probe of the applications guide. The bad release is ready, and answers the probe's request with 404.
fn probe_finds_what_leaves_pods_ready(bundle: &Bundle<'_>) -> Result<()> {
    let mut probe = printed("applications.md", "name: probe")?;
    let workload = probe.first_mut().context("the guide has no probe")?;
    workload["spec"]["template"]["spec"]["containers"][0]["image"] = bundle.site.cluster.image("busybox:1").into();
    let release = |answer: &str, page: &str| {
        let mut app = App::new(&bundle.site.cluster, "web", answer);
        app.set_script(&format!("mkdir /tmp/orders; echo 1 > /tmp/orders/{page}; {SERVE} -f"));
        let mut release = Release::of(&app).with_crash_grace(CRASH_GRACE_SECS);
        release.objects.extend(probe.clone());
        release.policy["waves"][0]["soak"] = "40s".into();
        release
    };
    bundle.deploy(&release(GOOD, "latest"))?;
    bundle.deploy(&release(NEXT, "latest"))?;
    bundle.ensure_never_failed()?;
    bundle.wait_failed(&bundle.commit(&release("renamed", "newest"))?, &["probe"])?;
    bundle.wait_rolled_back(&["probe"])
}
