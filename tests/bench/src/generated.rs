//! Benchmarks the first installation of a chart with a generated password in a large fleet, against a small one.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use hub_server::limits;
use tests_tools::tools::{self, Program};
use tests_wire::hub::{Hub, config_map};

use crate::clients::{Clients, Options};
use crate::stats::Times;
use crate::{log, progress, renders, show};

const TIMEOUT: Duration = Duration::from_secs(3_600);
const SMALL_FLEET: usize = 10;
const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: {{ .Release.Name }}}\n\
                      data:\n  password: {{ randAlphaNum 24 | b64enc }}\n";

#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(crate) struct Size {
    /// Number of connected clusters in `generated`
    #[arg(long, default_value_t = 10_000)]
    generated_clusters: usize,
    /// Let the last round of `generated` reach every cluster, which takes two Helm runs for each
    #[arg(long)]
    generated_to_end: bool,
}

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let small = measure(Size { generated_clusters: SMALL_FLEET, ..size }, rounds)?;
    let large = measure(size, rounds)?;
    show(&[("ratio of the medians, first cluster", format!("{:.2}", large.median() / small.median()))]);
    Ok(())
}

fn declaration(name: &str, path: &str, role: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
         spec: {{path: {path}, namespace: shop, targets: [{{selector: {{matchLabels: {{role: {role}}}}}}}]}}\n"
    )
}

/// Each round installs a new bundle with the built-in waves, and removes it to stop its renderings.
fn measure(size: Size, rounds: usize) -> Result<Times> {
    let mut fleet = Fleet::start(size.generated_clusters)?;
    let (mut first, mut idle, mut busy) = (Times::default(), Times::default(), Times::default());
    show(&[("clusters", size.generated_clusters.to_string())]);
    for round in 0..=rounds {
        progress::wait_idle(&fleet.hub, log::metrics_address(&fleet.hub)?, Duration::from_secs(1), TIMEOUT)?;
        let alone = fleet.change_other_bundle(&format!("idle-{round}"))?;
        let (name, repo) = (renders::name(round), &fleet.hub.fleet.repo);
        renders::chart(round, "new").iter().try_for_each(|(path, text)| repo.write(path, text))?;
        repo.write(&format!("{name}/chart/templates/secret.yaml"), SECRET)?;
        let head = fleet.hub.commit("chart.drover.yaml", &declaration(&name, &format!("{name}/chart"), "chart"))?;
        let time = until_first(&fleet.hub, &mut fleet.clients, &head, (&name, "new"))?;
        let meanwhile = fleet.change_other_bundle(&format!("busy-{round}"))?;
        // The first round is a warm-up.
        if round > 0 {
            first.push(time);
            idle.push(alone);
            busy.push(meanwhile);
        }
        if round == rounds && size.generated_to_end {
            fleet.clients.wait_holding(&name, "new", TIMEOUT)?;
            let all = log::of_commit(&fleet.hub, "fetched a new commit", &head)?.elapsed()?;
            show(&[("seen -> all clusters have the chart", format!("{all:.1?}"))]);
        }
        fleet.hub.fleet.repo.git(&["rm", "chart.drover.yaml"])?;
        fleet.change_other_bundle(&format!("removed-{round}"))?;
    }
    show(&[
        ("seen -> the first cluster has the chart", first.to_string()),
        ("a commit to another bundle, before", idle.to_string()),
        ("a commit to another bundle, right after", busy.to_string()),
    ]);
    Ok(first)
}

struct Fleet {
    clients: Clients,
    /// One further cluster, which alone runs the other bundle.
    other: Clients,
    hub: Hub,
}

impl Fleet {
    fn start(clusters: usize) -> Result<Self> {
        let helm = tools::program(Program::Helm)?;
        let args = [&log::ARGS[..], &["--helm", helm.to_str().context("the path of Helm is not UTF-8")?]].concat();
        let (bundle, object) = (declaration("other", "other", "other"), config_map("other", "first"));
        let hub = Hub::start_with_args(&[("drover.yaml", &bundle), ("other/other.yaml", &object)], &args)?;
        let join = |role: &str, first: usize, count: usize| -> Result<Clients> {
            let (label, uses) = (format!("--label=role={role}"), format!("--uses={count}"));
            let token = hub.fleet.drover(&["cluster", "join-token", "--names=cluster-*", &label, &uses])?;
            let joins_per_sec = limits::ENROLMENTS_PER_SEC_MAX as usize;
            let mut clients =
                Clients::start(hub.fleet.dir(), &token, Options { first, joins_per_sec, ..Options::new(count) })?;
            clients.wait_connected(TIMEOUT)?;
            Ok(clients)
        };
        Ok(Self { clients: join("chart", 0, clusters)?, other: join("other", clusters, 1)?, hub })
    }

    fn change_other_bundle(&mut self, value: &str) -> Result<Duration> {
        let head = self.hub.commit("other/other.yaml", &config_map("other", value))?;
        until_first(&self.hub, &mut self.other, &head, ("other", value))
    }
}

/// The time from when the hub sees a commit until any client holds a ConfigMap with this name and value.
fn until_first(hub: &Hub, clients: &mut Clients, head: &str, (name, value): (&str, &str)) -> Result<Duration> {
    let mut acks = None;
    // Asking every client what it holds would take CPU time from the hub.
    clients.wait_until("have the commit", Duration::from_secs(60), |all| {
        let now = all.counts()?.acks;
        Ok(acks.replace(now) != Some(now) && all.holding(name, value)? > 0)
    })?;
    Ok(SystemTime::now().duration_since(log::of_commit(hub, "fetched a new commit", head)?)?)
}
