//! Benchmarks leader failover with three replicas, connected spokes and one commit per second. The leader is killed,
//! stopped or frozen. Measures the time until the next write succeeds and until all spokes have reconnected, and checks
//! that no acknowledged write is lost and that the last commit reaches every cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::Context;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{CreateJoinToken, ExecuteRequest};
use proto_wire::status::ListReplicasRequest;
use serde_json::Value as Json;
use tests_tools::fleet::{Repo, wait_for};
use tests_tools::sys;
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::{procfs, status_client};
use tonic::transport::Channel;

use crate::child::Child;
use crate::figure::Figure;
use crate::stats::Times;
use crate::{RunSize, connected, folder, show};

/// How long to wait for one replica before trying another.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between retries and between status checks.
const POLL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(120);

/// The wait after all spokes have joined, and the length of the idle measurement that follows.
const SETTLE: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(30);

const BUNDLE: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, targets: [{name: all, selector: {}}]}
";

/// How the leader goes away.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// SIGKILL: its connections are closed at once.
    Killed,
    /// SIGTERM: a planned restart.
    Stopped,
    /// SIGSTOP: it stops answering, like a machine that has lost power.
    Frozen,
}

/// Kills and stops the leader `kills` times each, and freezes it a fifth as often.
pub(crate) async fn run(shape: RunSize, kills: usize) -> Result<()> {
    let (_temp_dir, dir) = folder()?;
    let mut hub = Replicas::start(3, &[("drover.yaml", BUNDLE), ("web/web.yaml", &config_map("web", "first"))])?;
    let mut spokes = spokes(&hub, shape, &dir)?;
    wait_attached(&hub, shape.spokes)?;
    std::thread::sleep(SETTLE);
    let idle = idle(&hub)?;
    show(&[("idle CPU of the three replicas together", format!("{:.1} % of a core", idle * 100.0))]);
    let commits = Commits::begin(hub.fleet.repo.dir().to_path_buf())?;
    for (fault, name, count) in [
        (Fault::Killed, "killed", kills),
        (Fault::Stopped, "stopped", kills),
        (Fault::Frozen, "frozen", kills.div_ceil(5)),
    ] {
        let (mut answered, mut reconnected, elections) = (Times::default(), Times::default(), hub.elections());
        for number in 0..count {
            let reason = format!("{name} {number}");
            let leader = hub.leader()?;
            let start = fail_over(&mut hub, leader, fault, &reason, &mut answered).await?;
            wait_attached(&hub, shape.spokes)?;
            reconnected.push(start.elapsed());
            hub.start_replica(leader)?;
            hub.wait_for("all replicas are reachable", |all| all.iter().all(|member| member["reachable"] == true))?;
            check_write_recorded(&hub, &reason)?;
        }
        Figure::new(format!("The hub's leader is {name}, until the next write succeeds"), answered.brief()).record();
        Figure::new("Until all spokes have reconnected", reconnected.brief()).record();
        show(&[("  faults, elections", format!("{count}, {}", hub.elections() - elections))]);
    }
    let commits = commits.finish()?;
    connected::wait_applied(&mut spokes, "web", &commits.saturating_sub(1).to_string(), shape.timeout())?;
    hub.wait_converged()?;
    show(&[("clusters, commits, answered writes lost", format!("{}, {commits}, 0", shape.spokes))]);
    Ok(())
}

/// Takes the leader away and writes. Returns when the fault began, once the leader's process has ended.
async fn fail_over(
    hub: &mut Replicas,
    leader: usize,
    fault: Fault,
    reason: &str,
    answered: &mut Times,
) -> Result<Instant> {
    let mut operators = Operators::connect(hub).await?;
    let address = operators.leader().await?.context("the hub has no leader")?;
    if fault == Fault::Frozen {
        // Otherwise this would measure the client's timeout.
        operators.0.remove(&address);
    }
    let start = Instant::now();
    match fault {
        Fault::Killed => hub.kill(leader),
        Fault::Frozen => sys::send_signal(hub.pid(leader)?, libc::SIGSTOP)?,
        Fault::Stopped => {
            sys::send_signal(hub.pid(leader)?, libc::SIGTERM)?;
            // A write that the old leader still accepts does not count.
            operators.wait_for_successor(&address).await?;
        }
    }
    operators.write(reason).await?;
    answered.push(start.elapsed());
    if fault == Fault::Stopped {
        wait_for("the leader to exit", || Ok(!hub.is_running(leader)?))?;
    }
    hub.kill(leader);
    Ok(start)
}

/// The fraction of one core that all replicas use while idle.
fn idle(hub: &Replicas) -> Result<f64> {
    let cpu_time = || (1..=3).map(|number| Ok(procfs::cpu_time(hub.pid(number)?)?.own)).sum::<Result<Duration>>();
    let before = cpu_time()?;
    std::thread::sleep(IDLE);
    Ok(cpu_time()?.saturating_sub(before).as_secs_f64() / IDLE.as_secs_f64())
}

fn spokes(hub: &Replicas, shape: RunSize, dir: &Path) -> Result<Vec<Child>> {
    let uses = shape.spokes.to_string();
    let all = ["--names", "cluster-*", "--label", "bench=true", "--uses", &uses];
    let token = hub.fleet.drover(&[&["cluster", "join-token"][..], &all[..]].concat())?;
    connected::spokes(shape, dir, &token)
}

/// Waits until the reachable replicas have `spokes` streams in total.
fn wait_attached(hub: &Replicas, spokes: usize) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let members = hub.members().unwrap_or_default();
        let reachable = members.iter().filter(|member| member["reachable"] == true);
        let streams: u64 = reachable.filter_map(|member| member["clusters"].as_u64()).sum();
        if streams >= spokes as u64 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{streams} of {spokes} spokes are attached");
        std::thread::sleep(POLL);
    }
}

/// Checks that a write appears exactly once in the audit log.
fn check_write_recorded(hub: &Replicas, reason: &str) -> Result<()> {
    let audit: Json = serde_json::from_str(&hub.fleet.drover(&["get", "audit", "-o", "json"])?)?;
    let lines = audit["audit"].as_array().context("no audit")?;
    let count = lines.iter().filter(|line| line["reason"] == reason).count();
    ensure!(count == 1, "the write {reason:?} was acknowledged, but appears {count} times in the audit log");
    Ok(())
}

/// An operator connection to each replica, by address.
struct Operators(BTreeMap<String, Channel>);

impl Operators {
    async fn connect(hub: &Replicas) -> Result<Self> {
        let context: Context = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
        let mut all = BTreeMap::new();
        for address in &context.addresses {
            let channel = status_client::channel(&context, address)?;
            // Establish the connection before the measurement.
            status_client::Client::new(channel.clone()).list_replicas(list_replicas()).await?;
            all.insert(address.clone(), channel);
        }
        Ok(Self(all))
    }

    /// The address of the leader, according to the first replica that knows one.
    async fn leader(&self) -> Result<Option<String>> {
        for channel in self.0.values() {
            let replicas =
                status_client::Client::new(channel.clone()).list_replicas(list_replicas()).await?.into_inner().replicas;
            if let Some(leader) = replicas.into_iter().find(|replica| replica.leader) {
                return Ok(Some(leader.address));
            }
        }
        Ok(None)
    }

    /// Waits until the other replicas have a leader other than the one at `address`, and stops using that one.
    async fn wait_for_successor(&mut self, address: &str) -> Result<()> {
        self.0.remove(address);
        let deadline = Instant::now() + TIMEOUT;
        while self.leader().await?.is_none_or(|leader| leader == address) {
            ensure!(Instant::now() < deadline, "no replica succeeded {address}");
            tokio::time::sleep(POLL / 5).await;
        }
        Ok(())
    }

    /// Tries each replica until one accepts the write. The request id makes retries idempotent.
    async fn write(&self, reason: &str) -> Result<()> {
        let token = CreateJoinToken { names: vec!["nobody".into()], uses: 1, ..CreateJoinToken::default() };
        let request = ExecuteRequest {
            request_id: reason.to_owned(),
            reason: reason.to_owned(),
            command: Some(Command::CreateJoinToken(token)),
        };
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            for mut client in self.0.values().cloned().map(ControlClient::new) {
                let answer = tokio::time::timeout(REQUEST_TIMEOUT, client.execute(request.clone())).await;
                if answer.is_ok_and(|answer| answer.is_ok()) {
                    return Ok(());
                }
            }
            tokio::time::sleep(POLL).await;
        }
        anyhow::bail!("{reason} was never answered")
    }
}

/// With any index above 0, a replica answers without asking the leader.
fn list_replicas() -> ListReplicasRequest {
    ListReplicasRequest { min_applied_index: 1, check_learners: false }
}

/// A thread that commits once per second.
struct Commits {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<usize>>,
}

impl Commits {
    fn begin(repo: PathBuf) -> Result<Self> {
        let (repo, stop) = (Repo::new(repo)?, Arc::new(AtomicBool::new(false)));
        let should_stop = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut count = 0;
            while !should_stop.load(Ordering::Relaxed) {
                repo.write("web/web.yaml", &config_map("web", &count.to_string()))?;
                repo.commit("another")?;
                count += 1;
                std::thread::sleep(Duration::from_secs(1));
            }
            Ok(count)
        });
        Ok(Self { stop, thread })
    }

    fn finish(self) -> Result<usize> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow::anyhow!("the commit thread panicked"))?
    }
}
