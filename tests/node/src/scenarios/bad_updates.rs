//! A bad update of a healthy Deployment stops at the canary, is explained, and is rolled back.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Cause, Release};
use crate::manifests::{App, GOOD, NEXT, SERVE};
use crate::site::LATER;

/// Both leave time to read the cause while the Pod exists: the kubelet backs off after the second crash, and the spoke
/// reports within 15 seconds.
const CRASH_GRACE_SECS: u64 = 45;
const DEADLINE_SECS: u64 = 60;

#[derive(Clone, Copy)]
struct Mistake {
    name: &'static str,
    make: fn(&mut App),
    cause: Cause<'static>,
}

const MISTAKES: [Mistake; 7] = [
    Mistake {
        name: "misspelt-tag",
        make: App::misspell_tag,
        cause: &["container app", "ImagePullBackOff|ErrImagePull", "busybox:1-typo"],
    },
    Mistake {
        name: "process-exits",
        make: |app| app.set_script("exit 1"),
        cause: &["container app", "CrashLoopBackOff", "exit code 1"],
    },
    Mistake {
        name: "low-memory-limit",
        make: |app| app.container()["resources"] = json!({"limits": {"memory": "24Mi"}}),
        cause: &["container app", "OOMKilled"],
    },
    Mistake {
        name: "missing-secret",
        make: |app| app.container()["envFrom"] = json!([{"secretRef": {"name": "absent-settings"}}]),
        cause: &["container app", "CreateContainerConfigError", "absent-settings"],
    },
    Mistake {
        name: "wrong-readiness-path",
        make: |app| app.container()["readinessProbe"]["httpGet"]["path"] = "/absent".into(),
        cause: &["container app", "not ready"],
    },
    Mistake {
        name: "requests-too-large",
        make: |app| app.container()["resources"] = json!({"requests": {"cpu": "4000"}}),
        cause: &["Unschedulable", "Insufficient cpu"],
    },
    Mistake {
        name: "missing-service-account",
        make: |app| app.pod()["serviceAccountName"] = "absent-account".into(),
        cause: &["absent-account"],
    },
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Strategy {
    /// The old Pod keeps serving.
    RollingUpdate,
    /// The Service is down until the rollback.
    Recreate,
}

pub(super) fn all() -> Vec<Scenario> {
    let mut all = vec![Scenario::new("crash-loop-during-soak", Needs::Nothing, crash_loop_during_soak)];
    for mistake in MISTAKES {
        let run = move |strategy| move |bundle: &Bundle<'_>| is_rolled_back(bundle, mistake, strategy);
        all.push(Scenario::new(mistake.name, Needs::Nothing, run(Strategy::RollingUpdate)));
        all.push(Scenario::new(&format!("recreate-{}", mistake.name), Needs::Packages, run(Strategy::Recreate)));
    }
    all
}

fn is_rolled_back(bundle: &Bundle<'_>, mistake: Mistake, strategy: Strategy) -> Result<()> {
    let [good, mut bad] = [GOOD, NEXT].map(|release| {
        let mut app = bundle.app(release);
        // Needs 48 MiB to start. containerd can miss the OOM event of a container that exits at the same moment.
        app.set_script(&format!("dd if=/dev/zero of=/dev/null bs=48M count=1 || {{ sleep 1; exit 137; }}; {SERVE} -f"));
        if strategy == Strategy::Recreate {
            app.workload["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        app
    });
    (mistake.make)(&mut bad);
    let bad = Release::of(&bad).with_deadline(DEADLINE_SECS).with_crash_grace(CRASH_GRACE_SECS);
    let answer = (strategy == Strategy::RollingUpdate).then_some(GOOD);
    stops_at_the_canary(bundle, &good, &bad, mistake.cause, answer)
}

/// Without a probe, each restart makes the Deployment available for a moment. The default deadline is 15 minutes, so
/// only the grace period can end this rollout in time.
fn crash_loop_during_soak(bundle: &Bundle<'_>) -> Result<()> {
    let mut bad = bundle.app(NEXT);
    bad.set_script("sleep 3; exit 1");
    if let Some(container) = bad.container().as_object_mut() {
        container.remove("readinessProbe");
    }
    let mut bad = Release::of(&bad).with_crash_grace(CRASH_GRACE_SECS);
    bad.policy["waves"][0]["soak"] = "5m".into();
    stops_at_the_canary(bundle, &bundle.app(GOOD), &bad, &["container app", "exit code 1"], None)
}

/// `answer` is that of the Service while the canary has the bad release.
fn stops_at_the_canary(
    bundle: &Bundle<'_>,
    good: &App,
    bad: &Release,
    cause: Cause<'_>,
    answer: Option<&str>,
) -> Result<()> {
    bundle.deploy(&Release::of(good))?;
    bundle.wait_answer(Some(GOOD))?;
    let variant = bundle.status(LATER)?["variant"].take();

    let commit = bundle.commit(bad)?;
    bundle.wait_reported(cause)?;
    bundle.wait_answer(answer)?;
    bundle.wait_failed(&commit, cause)?;
    let later = bundle.status(LATER)?;
    ensure!(variant.is_string() && later["variant"] == variant, "{LATER} no longer has {variant}: {later}");

    bundle.wait_rolled_back(cause)?;
    bundle.wait_serving(GOOD, 1)
}
