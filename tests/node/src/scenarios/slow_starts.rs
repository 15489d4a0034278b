//! A release that needs time must not fail before its deadline, however short the grace period for crashes is.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests_tools::{Program, fleet, tools};

use super::workloads::Database;
use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release};
use crate::cluster::{Cluster, eventually};
use crate::manifests::{GOOD, NEXT};

const CRASH_GRACE_SECS: u64 = 10;
const PATIENCE_SECS: u64 = 3 * CRASH_GRACE_SECS;

/// At 16 KiB a second, the layer would take over eight minutes.
const LAYER_BYTES: u64 = 8 << 20;
const THROTTLED_CHUNK_BYTES: usize = 4 << 10;
const THROTTLED_PAUSE: Duration = Duration::from_millis(250);

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("install-before-database", Needs::Nothing, install_before_database),
        Scenario::new("wait-for-a-node", Needs::Nothing, wait_for_a_node),
        Scenario::new("slow-pull", Needs::OwnNode, slow_pull),
    ]
}

fn install_before_database(bundle: &Bundle<'_>) -> Result<()> {
    let database = Database::create(bundle, 0)?;
    let commit = bundle.commit(&Release::of(&database.client(GOOD)).with_crash_grace(CRASH_GRACE_SECS))?;
    bundle.wait_explained(&["container app", "exit code 1"])?;
    bundle.ensure_pending(&commit, PATIENCE_SECS)?;
    database.scale(1)?;
    succeeds(bundle, &commit, GOOD)
}

fn wait_for_a_node(bundle: &Bundle<'_>) -> Result<()> {
    bundle.deploy(&Release::of(&bundle.app(GOOD)))?;
    let mut next = bundle.app(NEXT);
    next.pod()["nodeSelector"] = json!({"example.com/pool": "new"});
    let commit = bundle.commit(&Release::of(&next).with_crash_grace(CRASH_GRACE_SECS))?;
    bundle.wait_explained(&["Unschedulable"])?;
    bundle.ensure_pending(&commit, PATIENCE_SECS)?;
    bundle.site.cluster.run(&["label", "nodes", "--all", "example.com/pool=new"])?;
    succeeds(bundle, &commit, NEXT)
}

fn slow_pull(bundle: &Bundle<'_>) -> Result<()> {
    let cluster = &bundle.site.cluster;
    bundle.deploy(&Release::of(&bundle.app(GOOD)))?;
    push_large_image(cluster, "large:1")?;
    let is_throttled = Arc::new(AtomicBool::new(true));
    let registry = SocketAddr::new(cluster.node_address.context("this needs the node of `testkube node`")?, 443);
    let port = start_proxy(registry, Arc::clone(&is_throttled))?;

    let mut next = bundle.app(NEXT);
    next.container()["image"] = format!("{}:{port}/large:1", cluster.registry).into();
    let commit = bundle.commit(&Release::of(&next).with_crash_grace(CRASH_GRACE_SECS))?;
    let ensure_pulling = || {
        let events = cluster.run(&["get", "events", "--namespace", bundle.name, "--no-headers"])?;
        let about_image: Vec<&str> = events.lines().filter(|event| event.contains("/large:1")).collect();
        ensure!(matches!(about_image[..], [event] if event.contains("Pulling image")), "{events}");
        Ok(())
    };
    eventually("the pull to start", ensure_pulling)?;
    bundle.ensure_pending(&commit, PATIENCE_SECS)?;
    ensure_pulling()?;
    is_throttled.store(false, Ordering::Relaxed);
    succeeds(bundle, &commit, NEXT)
}

fn succeeds(bundle: &Bundle<'_>, commit: &str, release: &str) -> Result<()> {
    bundle.wait_succeeded(commit)?;
    bundle.ensure_never_failed()?;
    bundle.wait_serving(release, 1)
}

/// Pushes BusyBox with another layer that does not compress.
fn push_large_image(cluster: &Cluster, name: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    io::copy(&mut fs::File::open("/dev/urandom")?.take(LAYER_BYTES), &mut fs::File::create(dir.path().join("data"))?)?;
    let mut tar = Command::new("tar");
    tar.current_dir(&dir).args(["-cf", "layer.tar", "data"]);
    fleet::run(tar)?;
    let mut crane = Command::new(tools::program(Program::Crane)?);
    crane.current_dir(&dir).args(["append", "--new_layer=layer.tar"]);
    crane.args(["--base", &cluster.image("busybox:1"), "--new_tag", &cluster.image(name)]);
    fleet::run(crane).map(drop)
}

/// Forwards connections from a free port of the same address, and returns that port.
pub(super) fn start_proxy(server: SocketAddr, is_throttled: Arc<AtomicBool>) -> Result<u16> {
    let listener = TcpListener::bind((server.ip(), 0))?;
    let port = listener.local_addr()?.port();
    let serve = move |client: TcpStream| {
        let server = TcpStream::connect(server)?;
        for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
            let is_throttled = Arc::clone(&is_throttled);
            thread::spawn(move || forward(from, to, &is_throttled));
        }
        io::Result::Ok(())
    };
    // A connection that fails shows up as a failed pull.
    thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(serve(client))));
    Ok(port)
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_throttled: &AtomicBool) -> io::Result<()> {
    let mut chunk = [0; THROTTLED_CHUNK_BYTES];
    loop {
        let length = from.read(&mut chunk)?;
        if length == 0 {
            return to.shutdown(Shutdown::Write);
        }
        to.write_all(&chunk[..length])?;
        if is_throttled.load(Ordering::Relaxed) {
            thread::sleep(THROTTLED_PAUSE);
        }
    }
}
