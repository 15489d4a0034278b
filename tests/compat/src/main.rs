//! `record-fixtures NAME`: writes the compatibility fixtures of the current checkout to `fixtures/NAME`.

use anyhow::{Context as _, Result};
use tests_compat::{deployment, host_records, interface, kube_ledger, records, replay, serde_names, simulation};

fn main() -> Result<()> {
    let name = std::env::args().nth(1).context("usage: record-fixtures NAME")?;
    let folder = tests_compat::fixtures().join(name);
    std::fs::create_dir(&folder)
        .with_context(|| format!("cannot create {}; released fixtures are never overwritten", folder.display()))?;
    serde_names::record(&folder)?;
    interface::record(&folder)?;
    let mut samples = deployment::record(&folder)?;
    kube_ledger::record(&folder)?;
    let (logs, simulated) = simulation::collect()?;
    samples.extend(simulated);
    samples.extend(host_records::samples()?);
    records::record(&folder, samples)?;
    replay::record(&folder, logs)
}
