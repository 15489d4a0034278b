//! Benchmarks `revertIfCutOff`: the traffic of one confirmation, and an idle spoke's memory against an earlier release's.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tests_tools::Cluster;
use tests_tools::cluster::Options;
use tests_tools::fleet::{self, AT_ONCE, Backend, Fleet};
use tests_wire::link::Shape;
use tests_wire::remote_site::{NoisyObject, RemoteSite};

use super::content::{self, CLUSTER, DEFINITION, Size};
use super::memory::Memory;
use crate::show;

const POLICY_FILE: &str = "rollout.drover.yaml";
const CHANGES: usize = 3;

fn policy(spec: &str) -> String {
    AT_ONCE.replace("{waves: [{}]}", spec)
}

pub(crate) async fn traffic() -> Result<()> {
    let object = NoisyObject { bundle: "web", number: 0, bytes: 1_000 };
    let mut site = RemoteSite::start(Shape::FAST, &[object]).await?;
    site.first_sync().await?;
    for (name, spec, probes) in [
        ("one change: most bytes, both ways, with TLS", "{waves: [{name: all}]}", 0),
        ("  with its confirmation; target 16384", "{waves: [{name: all}], revertIfCutOff: 8s}", 1),
    ] {
        site.fleet.repo.write(POLICY_FILE, &policy(spec))?;
        let mut most = 0;
        for round in 0..CHANGES {
            let before = site.link.traffic();
            site.change(&object, &format!("{probes}-{round}")).await?;
            let after = site.link.traffic();
            ensure!(
                after.connections == before.connections + probes,
                "expected {probes} probes: {before:?}, {after:?}"
            );
            most = most.max(after.to_spoke_bytes + after.to_hub_bytes - before.to_spoke_bytes - before.to_hub_bytes);
        }
        show(&[(name, most.to_string())]);
    }
    Ok(())
}

/// Both spokes install the objects and change all of them once. No image changes, so nothing is pulled.
pub(crate) fn memory(size: Size, idle: Duration, baseline: Option<&Path>) -> Result<()> {
    let spec = "{revertIfCutOff: 20s, waves: [{selector: {matchLabels: {canary: a}}}, {name: rest, prepull: true}]}";
    let own = updated_site(&fleet::programs_dir()?, size, &policy(spec))?;
    let old = baseline.map(|programs| updated_site(programs, size, AT_ONCE)).transpose()?;
    std::thread::sleep(idle);
    let read = |(fleet, _): &(Fleet, Cluster)| Memory::of(fleet.spoke_pid(CLUSTER).context("the spoke does not run")?);
    let own = read(&own)?;
    show(&[("objects", size.objects.to_string()), ("idle, with revertIfCutOff and prepull", own.to_string())]);
    if let Some(old) = old.as_ref().map(read).transpose()? {
        let (resident, anonymous) =
            (own.resident as f64 / old.resident as f64, own.anonymous as f64 / old.anonymous as f64);
        let ratios = format!("{resident:.2} resident, {anonymous:.2} anonymous; target 1.15");
        show(&[("  the spoke of --baseline", old.to_string()), ("  ratio", ratios)]);
    }
    Ok(())
}

fn updated_site(programs: &Path, size: Size, policy: &str) -> Result<(Fleet, Cluster)> {
    // A change is confirmed only when it is Healthy, which needs controllers.
    let cluster = Cluster::start_all(vec![Options::full(CLUSTER)])?.pop().context("expected a cluster")?;
    cluster.kubectl_text(["create", "-f", "-"], DEFINITION)?;
    let mut fleet = Fleet::with_programs(programs)?;
    let commit = |fleet: &Fleet, round: usize| {
        content::files(size, round).iter().try_for_each(|(path, text)| fleet.repo.write(path, text))?;
        fleet.repo.commit("a change of everything")
    };
    let wait = |fleet: &Fleet, commit: &str| fleet.drover(&["wait", "--commit", commit, "--timeout=10m"]);
    let first = commit(&fleet, 0)?;
    fleet.start_hub()?;
    fleet.join(CLUSTER, Backend::Kube(cluster.kubeconfig()))?;
    wait(&fleet, &first)?;
    fleet.repo.write(POLICY_FILE, policy)?;
    wait(&fleet, &commit(&fleet, 1)?)?;
    Ok((fleet, cluster))
}
