//! Benchmarks leader failover with three replicas, connected spokes and one commit per second. Measures the time until
//! the next write succeeds and until all spokes have reconnected, and checks that no acknowledged write is lost.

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
use serde_json::Value as Json;
use tests_tools::fleet::Repo;
use tests_wire::hub::{Credentials, channel, config_map};
use tests_wire::procfs;
use tests_wire::replicas::Replicas;
use tonic::transport::Channel;

use crate::child::Child;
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

/// Kills the leader `kills` times.
pub(crate) async fn run(shape: RunSize, kills: usize) -> Result<()> {
    let (_temp_dir, dir) = folder()?;
    let mut hub = Replicas::start(3, &[("drover.yaml", BUNDLE), ("web/web.yaml", &config_map("web", "first"))])?;
    let _spokes = spokes(&hub, shape, &dir)?;
    wait_attached(&hub, shape.spokes)?;
    std::thread::sleep(SETTLE);
    let idle = idle(&hub)?;
    let commits = Commits::begin(hub.fleet.repo.dir().to_path_buf())?;
    let (mut answered, mut reconnected) = (Times::default(), Times::default());
    for number in 0..kills {
        let (leader, operators) = (hub.leader()?, Operators::connect(&hub).await?);
        let killed = Instant::now();
        hub.kill(leader);
        operators.write(&format!("write {number}")).await?;
        answered.push(killed.elapsed());
        wait_attached(&hub, shape.spokes)?;
        reconnected.push(killed.elapsed());
        hub.start_replica(leader)?;
        hub.wait_for("all replicas are reachable", |all| all.iter().all(|member| member["answers"] == true))?;
        check_write_recorded(&hub, number)?;
    }
    let commits = commits.finish()?;
    let shown = |times: &Times| format!("{times}, p99 {:.0} ms", times.percentile(99));
    show(&[
        ("leaders killed, clusters, commits", format!("{kills}, {}, {commits}", shape.spokes)),
        ("idle CPU of the three replicas together", format!("{:.1} % of a core", idle * 100.0)),
        ("leader killed -> next write answered", shown(&answered)),
        ("leader killed -> last spoke attached", shown(&reconnected)),
        ("answered writes lost", "0".to_owned()),
    ]);
    Ok(())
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
        let reachable = members.iter().filter(|member| member["answers"] == true);
        let streams: u64 = reachable.filter_map(|member| member["clusters"].as_u64()).sum();
        if streams >= spokes as u64 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{streams} of {spokes} spokes are attached");
        std::thread::sleep(POLL);
    }
}

/// Checks that a write appears exactly once in the audit log.
fn check_write_recorded(hub: &Replicas, number: usize) -> Result<()> {
    let audit: Json = serde_json::from_str(&hub.fleet.drover(&["get", "audit", "-o", "json"])?)?;
    let lines = audit["audit"].as_array().context("no audit")?;
    let count = lines.iter().filter(|line| line["why"] == format!("write {number}")).count();
    ensure!(count == 1, "write {number} was acknowledged, but appears {count} times in the audit log");
    Ok(())
}

/// An operator connection to each replica.
struct Operators(Vec<ControlClient<Channel>>);

impl Operators {
    async fn connect(hub: &Replicas) -> Result<Self> {
        let context: Context = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
        let own = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
        let mut all = Vec::new();
        for address in &context.addresses {
            let mut client = ControlClient::new(channel(&context, address, Some(&own))?);
            // Establish the connection before the measurement.
            client.status(proto_wire::control::StatusRequest::default()).await?;
            all.push(client);
        }
        Ok(Self(all))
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
            for client in &self.0 {
                let answer = tokio::time::timeout(REQUEST_TIMEOUT, client.clone().execute(request.clone())).await;
                if answer.is_ok_and(|answer| answer.is_ok()) {
                    return Ok(());
                }
            }
            tokio::time::sleep(POLL).await;
        }
        anyhow::bail!("{reason} was never answered")
    }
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
