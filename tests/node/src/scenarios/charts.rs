//! The programs inside the Pods that the packaged charts create.

use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release, ensure_names};
use crate::manifests::{GOOD, declaration, documents};
use crate::packaged::{HUB, IN_HUB, TOOLBOX, TOOLBOX_CONTEXT, chart};

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("commands-in-the-spoke", Needs::Packages, commands_in_the_spoke),
        Scenario::new("large-renderings", Needs::Packages, large_renderings),
        Scenario::new("writes-during-hub-upgrade", Needs::HubRestart, writes_during_hub_upgrade),
    ]
}

/// The Pod has the join token in its environment.
fn commands_in_the_spoke(bundle: &Bundle<'_>) -> Result<()> {
    bundle.deploy(&Release::of(&bundle.app(GOOD)))?;
    let spoke = |arguments: &[&str]| {
        let exec = ["exec", "--namespace=drover-system", "deployment/drover-spoke", "--", "drover-spoke"];
        bundle.site.cluster.run(&[&exec, arguments].concat())
    };
    spoke(&["suspend", bundle.name, "--for=1h", "--reason=an-incident"])?;
    ensure_names(&spoke(&["status"])?, &[bundle.name, "an-incident"])?;
    spoke(&["resume", bundle.name]).map(drop)
}

/// Each chart stays within the limit of one run, but together they exceed the container's 2 GiB.
fn large_renderings(bundle: &Bundle<'_>) -> Result<()> {
    // Holds 600 MB, and keeps it for some seconds.
    let template = "{{- $held := repeat 600000000 \"x\" }}{{ range until 8 }}{{ $_ := contains \"xy\" $held }}{{ end }}\n\
                    {apiVersion: v1, kind: ConfigMap, metadata: {name: {{ .Release.Name }} }}\n";
    let names: Vec<String> = (0..4).map(|index| format!("{}-{index}", bundle.name)).collect();
    let files = names.iter().flat_map(|name| {
        let spec = json!({"namespace": bundle.name, "targets": [{"selector": {}}]});
        [
            (format!("{name}/drover.yaml"), documents(&[declaration("Bundle", name, &spec)])),
            (format!("{name}/Chart.yaml"), format!("apiVersion: v2\nname: {name}\nversion: 1.0.0\n")),
            (format!("{name}/templates/map.yaml"), template.to_owned()),
        ]
    });
    let commit = bundle.site.commit("Add large charts", &files.collect::<Vec<_>>())?;
    for name in &names {
        Bundle { site: bundle.site, name }.wait_succeeded(&commit)?;
    }
    let cluster = &bundle.site.cluster;
    for pod in (0..3).map(|index| format!("{HUB}-{index}")) {
        let events = "cat /sys/fs/cgroup/memory.events || cat /sys/fs/cgroup/memory/memory.oom_control";
        let events = cluster.run(&["exec", IN_HUB, &pod, "--", "sh", "-c", events])?;
        ensure!(events.lines().any(|line| line == "oom_kill 0"), "the kernel killed a process in {pod}: {events}");
        let restarts =
            cluster.run(&["get", "pod", IN_HUB, &pod, "-o=jsonpath={..containerStatuses[0].restartCount}"])?;
        ensure!(restarts == "0", "{pod} restarted {restarts} times");
    }
    Ok(())
}

/// The CLI in the toolbox goes through the Service, which must not send it to a replica that is stopping.
fn writes_during_hub_upgrade(bundle: &Bundle<'_>) -> Result<()> {
    let cluster = &bundle.site.cluster;
    let chart = chart(bundle.site.dist.as_deref().context("this needs the packages")?, HUB);
    let uids = || anyhow::Ok(cluster.pods(HUB)?.iter().map(|pod| pod["metadata"]["uid"].clone()).collect::<Vec<_>>());
    let before = uids()?;
    let write = ["drover", "--context", TOOLBOX_CONTEXT, "cluster", "join-token", "--cluster=unused"];
    let write = [&["exec", IN_HUB, TOOLBOX, "--"][..], &write].concat();
    let writes = thread::scope(|scope| {
        let upgrade = scope.spawn(|| {
            cluster.helm(&["upgrade", HUB, &chart, IN_HUB, "--reuse-values", "--set=podAnnotations.upgraded=once"])?;
            cluster.run(&["rollout", "status", IN_HUB, "--timeout=8m", "statefulset", HUB])
        });
        let mut writes = 0;
        while !upgrade.is_finished() {
            cluster.run(&write).with_context(|| format!("a write failed after {writes} had succeeded"))?;
            writes += 1;
        }
        upgrade.join().map_err(|_| anyhow!("the upgrade panicked"))??;
        anyhow::Ok(writes)
    })?;
    let replaced = uids()?.iter().filter(|uid| !before.contains(uid)).count();
    ensure!(replaced == 3 && writes >= 10, "{replaced} replicas were replaced during {writes} writes");
    Ok(())
}
