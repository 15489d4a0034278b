//! Times a rollback of the first stage, until a store has stored it, while the hub is busy with the other stores.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::control::{ExecuteRequest, SteerRollout};
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use super::repository::{self, STAGES};
use super::{Size, StoreHub, TIMEOUT, check_published, connect, retry};
use crate::clients::Clients;
use crate::figure::Figure;
use crate::stats::Times;
use crate::{progress, show};

const VERSIONS: [&str; 2] = ["first", "second"];
/// Spreads the rollbacks over the phases of a load.
const PAUSE: Duration = Duration::from_millis(400);
const POLL: Duration = Duration::from_millis(1);
const BACKUPS: usize = 3;
const BUNDLE: &str = "main/pos-dev";
/// Fewer than the rollouts in a history.
const ROLLBACKS_MAX: usize = 16;
const WORST_OF: usize = 50;

/// Rolls the first stage back and forth between two commits.
struct Operator<'a> {
    subject: &'a StoreHub,
    runtime: Runtime,
    client: ControlClient<Channel>,
    stores: Clients,
    commits: [String; 2],
    rollbacks: usize,
}

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let count = usize::from(size.count);
    let subject = StoreHub::start(&repository::files(count), &[])?;
    let (fleet, first) = (&subject.hub.fleet, subject.hub.head()?);
    subject.finish(&first)?;
    let (stores, mut others) = (connect(fleet, STAGES[0].1.clone(), 1)?, connect(fleet, STAGES[0].1.end..count, 1)?);
    // Real spokes have machines of their own, so the load must not take the CPU from the hub or from the timed stores.
    others.broadcast("nice 10")?;
    subject.wait_healthy(count)?;
    let second = repository::commit(&fleet.repo, &[repository::manifests("pos", VERSIONS[1])])?;
    others.wait_holding("pos-0", VERSIONS[1], TIMEOUT)?;
    subject.wait_healthy(count)?;

    let runtime = crate::runtime(1)?;
    let client = runtime.block_on(async { progress::control(&subject.hub.context, subject.hub.address()?) })?;
    let mut operator = Operator { subject: &subject, runtime, client, stores, commits: [first, second], rollbacks: 0 };
    let idle = operator.during(PAUSE, || {
        std::thread::sleep(PAUSE * u32::try_from(rounds)?);
        Ok(())
    })?;
    let compare = |load: &str, times: &Times| {
        Figure::of_times(format!("A rollback {load}"), times, &idle, "in an idle hub").target(3.0).record();
    };
    let backup = |number| {
        fleet.drover(&[
            "hub",
            "backup",
            "--unencrypted",
            &fleet.dir().join(format!("{number}.tar.zst")).to_string_lossy(),
        ])
    };
    compare(
        "during backups",
        &operator.during(PAUSE, || (0..BACKUPS).try_for_each(|number| backup(number).map(drop)))?,
    );
    let reconnect = || {
        let sessions = others.counts()?.sessions + others.counts()?.connected();
        others.broadcast("disconnect")?;
        others.wait_until("have reconnected", TIMEOUT, |all| Ok(all.counts()?.sessions >= sessions))
    };
    compare("while the fleet reconnects", &operator.during(PAUSE * 4, reconnect)?);
    let (mut loading, mut rolling_out) = (Times::default(), Times::default());
    while rolling_out.count() < WORST_OF {
        let version = format!("after-{}", rolling_out.count());
        subject.wait_quiet()?;
        let large_commit = || {
            let commit = repository::commit(&fleet.repo, &repository::every_bundle(&version))?;
            retry(PAUSE, || check_published(&subject.hub.context, subject.hub.address()?, &commit))
        };
        loading.extend(&operator.during(PAUSE, large_commit)?);
        let times = operator.during(PAUSE * 2, || others.wait_holding("app-21-0", &version, TIMEOUT))?;
        show(&[("  during one rollout", times.to_string())]);
        rolling_out.extend(&times);
    }
    compare("while a commit to 27 bundles loads", &loading);
    compare("while that commit rolls out", &rolling_out);
    let worst = Duration::from_secs_f64(rolling_out.percentile(100) / 1_000.0).into();
    let measurement = format!("The worst of those {}", rolling_out.count());
    Figure::of_times(measurement, &worst, &idle, "in an idle hub").target(20.0).record();
    Ok(())
}

impl Operator<'_> {
    /// Rolls back after each `pause`, until the load has ended.
    fn during(&mut self, pause: Duration, load: impl FnOnce() -> Result<()> + Send) -> Result<Times> {
        let (is_over, mut times) = (AtomicBool::new(false), Times::default());
        std::thread::scope(|scope| {
            let running = scope.spawn(|| {
                let result = load();
                is_over.store(true, Ordering::Relaxed);
                result
            });
            for at in [0, 1].into_iter().cycle().take(ROLLBACKS_MAX) {
                std::thread::sleep(pause);
                if is_over.load(Ordering::Relaxed) && times.count() > 0 {
                    break;
                }
                times.push(self.roll_back(at)?);
            }
            running.join().map_err(|_| anyhow!("the load panicked"))?
        })?;
        self.deploy_second()?;
        Ok(times)
    }

    /// The time until the first store has this version.
    fn roll_back(&mut self, at: usize) -> Result<Duration> {
        self.rollbacks += 1;
        let (bundle, release) = (BUNDLE.to_owned(), self.commits[at].clone());
        let command = SteerRollout { bundle, release, order: Order::RollBack.into(), ..SteerRollout::default() };
        let request = ExecuteRequest {
            request_id: format!("rollback-{}", self.rollbacks),
            reason: "a benchmark".into(),
            command: Some(Command::SteerRollout(command)),
        };
        let start = Instant::now();
        self.runtime.block_on(self.client.execute(request)).context("cannot roll back")?;
        while self.stores.holding("pos-0", VERSIONS[at])? == 0 {
            ensure!(start.elapsed() < TIMEOUT, "no store was rolled back");
            std::thread::sleep(POLL);
        }
        let elapsed = start.elapsed();
        self.stores.wait_holding("pos-0", VERSIONS[at], TIMEOUT)?;
        Ok(elapsed)
    }

    /// Gives the second commit a new rollout, because it is a target only while the history has one.
    fn deploy_second(&mut self) -> Result<()> {
        self.roll_back(0)?;
        self.subject.hub.fleet.drover(&["rollback", BUNDLE, "--unpin"])?;
        self.subject.hub.fleet.drover(&["rollout", "retry", BUNDLE])?;
        self.stores.wait_holding("pos-0", VERSIONS[1], TIMEOUT)?;
        std::thread::sleep(PAUSE * 4);
        Ok(())
    }
}
