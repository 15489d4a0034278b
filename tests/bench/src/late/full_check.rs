//! Benchmarks other work while the hub checks the late values of a large fleet.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::wait_for;
use tests_tools::tools::{self, Program};
use tests_wire::hub::{Hub, config_map};

use super::{CANARIES, Size, TIMEOUT, files, time_plain_helm};
use crate::clients::{Clients, Options};
use crate::figure::Figure;
use crate::log;
use crate::stats::Times;

const CLUSTERS: u32 = 1_001;
const OTHER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: other}\n\
    spec: {namespace: shop, targets: [{selector: {matchLabels: {ring: canary}}}]}\n";

#[derive(Default)]
struct Delays {
    first_wave: Times,
    other_bundle: Times,
    rollback: Times,
    /// One plain run of Helm for each cluster of the first wave, while the hub is stopped.
    renderings: Times,
}

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let helm = tools::program(Program::Helm)?;
    let size = Size { late_clusters: CLUSTERS, ..size };
    let mut delays = Delays::default();
    for _ in 0..rounds {
        measure(&helm, size, &mut delays)?;
    }
    Figure::new("Another chart's release during the check", delays.other_bundle.brief()).record();
    Figure::new("A rollback during the check", delays.rollback.brief()).record();
    Figure::new("The first wave, which waits for its ten checks", delays.first_wave.brief()).record();
    Figure::new("Ten plain runs of `helm template`", delays.renderings.brief()).record();
    Ok(())
}

fn measure(helm: &Path, size: Size, delays: &mut Delays) -> Result<()> {
    let (files, other) = (files(size), config_map("other", "first"));
    let mut files = Vec::from_iter(files.iter().map(|(path, text)| (&**path, &**text)));
    files.extend([
        ("other/drover.yaml", OTHER),
        ("other/Chart.yaml", "apiVersion: v2\nname: other\nversion: 1.0.0\n"),
        ("other/templates/other.yaml", &other),
    ]);
    let args = [&log::ARGS[..], &["--helm", helm.to_str().context("the path of Helm is not UTF-8")?]].concat();
    let mut hub = Hub::start_with_args(&files, &args)?;
    let join = |first: usize| -> Result<Clients> {
        let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", &format!("cluster-{first:05}")])?;
        Clients::start(hub.fleet.dir(), &token, Options { first, ..Options::new(1) })
    };
    let mut canaries = (0..CANARIES).map(join).collect::<Result<Vec<_>>>()?;
    let mut wait =
        |name: &str, value: &str| canaries.iter_mut().try_for_each(|client| client.wait_holding(name, value, TIMEOUT));
    wait("round", "first")?;
    wait("other", "first")?;
    let rollouts = || hub.fleet.drover(&["rollout", "list", "-o", "wide"]);
    wait_for("the first rollouts", || Ok(!rollouts()?.contains("running")))?;

    let mut release = |chart: &str, name: &str| -> Result<Duration> {
        let head = hub.commit(&format!("{chart}/templates/{name}.yaml"), &config_map(name, "second"))?;
        wait(name, "second")?;
        Ok(SystemTime::now().duration_since(log::of_commit(&hub, "fetched a new commit", &head)?)?)
    };
    delays.first_wave.push(release("chart", "round")?);
    delays.other_bundle.push(release("other", "other")?);
    let list = rollouts()?;
    ensure!(list.contains("late values are checked for"), "the check has ended too early: {list}");
    let start = Instant::now();
    hub.fleet.drover(&["rollback", "stack"])?;
    wait("round", "first")?;
    delays.rollback.push(start.elapsed());

    drop(canaries);
    hub.fleet.kill_hub();
    let runs = (0..CANARIES).map(|_| time_plain_helm(helm, hub.fleet.repo.dir(), size));
    delays.renderings.push(runs.sum::<Result<_>>()?);
    Ok(())
}
