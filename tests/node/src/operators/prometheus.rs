//! Five good and five bad releases of a Prometheus, with the real operator. BusyBox stands in for its containers.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::Program;
use tests_tools::process::Process;

use super::{Recording, read, release, start_controller};
use crate::bundle::{Bundle, Cause, Release};
use crate::cluster::{Cluster, eventually};
use crate::manifests::{GOOD, NEXT, object};
use crate::scenarios::{Needs, Scenario};

const SERVE: &str = "cd /prometheus; mkdir -p ./-; echo $ANSWER | tee index.html ./-/ready ./-/healthy; httpd -p 9090";
const WAIT: &str = "trap exit TERM; sleep 9999 & wait";

type Change = fn(&mut Json);

const GOOD_CHANGES: [(&str, Change); 5] = [
    ("new-version", |_| {}),
    ("second-replica", |spec| spec["replicas"] = 2.into()),
    ("larger-request", |spec| spec["resources"] = json!({"requests": {"memory": "32Mi"}})),
    ("long-start", |spec| set_script(spec, &format!("sleep 50; {SERVE}; {WAIT}"))),
    ("other-retention", |spec| spec["retention"] = "3d".into()),
];

const BAD_CHANGES: [(&str, Change, Cause<'static>); 5] = [
    ("misspelt", |spec| spec["image"] = "registry.example.com/busybox:typo".into(), &["busybox:typo"]),
    ("bad-flag", |spec| set_script(spec, "echo unknown flag; exit 2"), &["exit code 2"]),
    ("late-exit", |spec| set_script(spec, &format!("{SERVE}; sleep 15; exit 3")), &["exit code 3"]),
    ("too-large", |spec| spec["resources"] = json!({"requests": {"memory": "6400Gi"}}), &["Insufficient memory"]),
    ("no-volume", |spec| spec["secrets"] = json!(["remote-write"]), &["remote-write", "not found"]),
];

pub(super) fn start(cluster: &Cluster) -> Result<Process> {
    let reloader = format!("--prometheus-config-reloader={}", cluster.image("busybox:1"));
    let flags = ["--web.listen-address=127.0.0.1:8081", "--config-reloader-cpu-request=0", &reloader];
    start_controller(cluster, Program::PrometheusOperator, &flags)
}

pub(super) fn all() -> Vec<Scenario> {
    let good = GOOD_CHANGES.map(|(name, change)| {
        Scenario::new(&format!("prometheus-{name}"), Needs::OwnNode, move |bundle| passes(bundle, change))
    });
    let bad = BAD_CHANGES.map(|(name, change, cause)| {
        Scenario::new(&format!("prometheus-{name}"), Needs::OwnNode, move |bundle| {
            is_rolled_back(bundle, change, cause)
        })
    });
    good.into_iter().chain(bad).collect()
}

fn set_script(spec: &mut Json, script: &str) {
    spec["containers"][0]["command"] = json!(["sh", "-c", script, "sh"]);
}

fn prometheus(bundle: &Bundle<'_>, answer: &str, change: Change) -> Release {
    let mut prometheus = object("monitoring.coreos.com/v1", "Prometheus", "main");
    let idle = |name: &str, script: &str| json!({"name": name, "command": ["sh", "-c", script, "sh"]});
    let probe = json!({"periodSeconds": 3, "failureThreshold": 60});
    let server = json!({"name": "prometheus", "env": [{"name": "ANSWER", "value": answer}], "startupProbe": probe});
    let spec = &mut prometheus["spec"];
    *spec = json!({
        "image": bundle.site.cluster.image("busybox:1"),
        "terminationGracePeriodSeconds": 1,
        "initContainers": [idle("init-config-reloader", "true")],
        "containers": [server, idle("config-reloader", WAIT)],
    });
    set_script(spec, &format!("{SERVE}; {WAIT}"));
    change(spec);
    let mut service = object("v1", "Service", bundle.name);
    service["spec"] = json!({"selector": {"prometheus": "main"}, "ports": [{"port": 80, "targetPort": 9090}]});
    release(bundle, vec![prometheus, service], &["Prometheus"])
}

/// Its deadline is the default, so only `crashGrace` ends a bad release in time.
fn update(bundle: &Bundle<'_>, change: Change) -> Result<String> {
    bundle.deploy(&prometheus(bundle, GOOD, |_| {}))?;
    bundle.wait_answer(Some(GOOD))?;
    let mut next = prometheus(bundle, NEXT, change).with_crash_grace(20);
    next.policy["waves"][0]["soak"] = "40s".into();
    bundle.commit(&next)
}

fn passes(bundle: &Bundle<'_>, change: Change) -> Result<()> {
    bundle.wait_succeeded(&update(bundle, change)?)?;
    let answer = bundle.site.cluster.request(bundle.name, bundle.name)?;
    ensure!(answer.as_deref() == Some(NEXT), "it has succeeded, and the Service answers {answer:?}");
    bundle.ensure_never_failed()
}

fn is_rolled_back(bundle: &Bundle<'_>, change: Change, cause: Cause<'_>) -> Result<()> {
    let commit = update(bundle, change)?;
    let mut recording = Recording::default();
    let is_recorded = bundle.name.ends_with("misspelt");
    if is_recorded {
        recording.add("Degraded: Prometheus without a ready Pod", &wait_available(bundle, "False")?);
    }
    bundle.wait_failed(&commit, cause)?;
    bundle.wait_rolled_back(cause)?;
    bundle.wait_answer(Some(GOOD))?;
    if is_recorded {
        recording.add("Healthy: available Prometheus", &wait_available(bundle, "True")?);
        recording.save("prometheus")?;
    }
    Ok(())
}

fn wait_available(bundle: &Bundle<'_>, status: &str) -> Result<Json> {
    eventually(&format!("Available to be {status}"), || {
        let live = read(bundle, "prometheus/main")?;
        let mut conditions = live["status"]["conditions"].as_array().into_iter().flatten();
        let is_met = |condition: &Json| {
            condition["type"] == "Available"
                && condition["status"] == status
                && condition["observedGeneration"] == live["metadata"]["generation"]
        };
        ensure!(conditions.any(is_met), "{}", live["status"]);
        Ok(live)
    })
}
