//! Benchmarks the traffic of one confirmation for `revertIfCutOff`.

use anyhow::{Result, ensure};
use tests_tools::fleet::AT_ONCE;
use tests_wire::link::Shape;
use tests_wire::remote_site::{NoisyObject, RemoteSite};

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
