//! Commits cut a spoke off from its hub, and the site undoes each: a wrong route, an image that cannot connect, and a lost name.
//!
//! The debug spoke runs in a Pod of its chart. It reaches a hub of its own through cluster DNS, kube-proxy and a Service that a
//! bundle manages.

use std::net::{IpAddr, Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;
use std::{fs, io, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::cluster::free_port;
use tests_tools::fleet::{self, Fleet};
use tests_tools::{Program, tools};

use crate::bundle::{Cause, ensure_names};
use crate::cluster::{Cluster, eventually};
use crate::manifests::{declaration, documents, object};
use crate::site::{CANARY, declare_clusters};

pub(crate) const NAME: &str = "cut-off";
const SPOKE: &str = "drover-spoke";
const UPLINK: &str = "uplink";
const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/charts/drover-spoke");
const IN_SYSTEM: &str = "--namespace=drover-system";
const DNS_CACHE: Duration = Duration::from_secs(30);

struct EdgeSite<'a> {
    cluster: &'a Cluster,
    fleet: Fleet,
    /// Where the node accepts connections for the hub.
    address: IpAddr,
    port: u16,
}

/// Forwards connections to a port on loopback, until the process exits.
pub(crate) fn relay(listener: TcpListener, port: u16) {
    let connect = move |spoke: TcpStream| -> io::Result<()> {
        let hub = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        for (mut from, mut to) in [(spoke.try_clone()?, hub.try_clone()?), (hub, spoke)] {
            thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        }
        Ok(())
    };
    thread::spawn(move || listener.incoming().flatten().map(connect).for_each(drop));
}

/// Pushes the tags `good` and `no-dns`. The resolver of the second one does not ask DNS.
fn push_images(cluster: &Cluster) -> Result<()> {
    let (program, dir) = (fleet::program(SPOKE)?, cluster.dir.path());
    let mut ldd = Command::new("ldd");
    ldd.arg(&program);
    let libraries = fleet::run(ldd)?;
    let (spoke, resolver) = ("usr/local/bin/drover-spoke", "etc/nsswitch.conf");
    ["usr/local/bin", "etc", "lib"].iter().try_for_each(|folder| fs::create_dir_all(dir.join(folder)))?;
    let mut files = vec![spoke, "lib"];
    for line in libraries.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            // The image has no ld.so.cache, so a compiler's own libraries must move to a default folder.
            [name, "=>", path, ..] => std::os::unix::fs::symlink(path, dir.join("lib").join(name))?,
            [loader, ..] if loader.starts_with('/') => files.push(loader),
            _ => {}
        }
    }
    std::os::unix::fs::symlink(&program, dir.join(spoke))?;
    fs::write(dir.join(resolver), "hosts: files\n")?;
    for (base, tag, files) in [("busybox:1", "good", files), ("edge-spoke:good", "no-dns", vec![resolver])] {
        let mut tar = Command::new("tar");
        tar.current_dir(dir).args(["--create", "--dereference", "--mode=a+rX", "--file=layer.tar"]).args(files);
        fleet::run(tar)?;
        let mut crane = Command::new(tools::program(Program::Crane)?);
        crane.current_dir(dir).args(["mutate", &cluster.image(base), "--append=layer.tar", "--user=65532", "--tag"]);
        crane.arg(cluster.image(&format!("edge-spoke:{tag}")));
        fleet::run(crane)?;
    }
    Ok(())
}

impl<'a> EdgeSite<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        let address = cluster.node_address.context("this scenario needs the test node")?;
        let fleet = Fleet::with_address(|_| Ok("hub.drover-system.svc.cluster.local:7443".into()))?;
        let listener = TcpListener::bind((address, 0))?;
        let port = listener.local_addr()?.port();
        relay(listener, fleet.connect_admin_directly()?);
        Ok(Self { cluster, fleet, address, port })
    }

    fn service(&self, name: &str, port: u16) -> Vec<Json> {
        let mut service = object("v1", "Service", name);
        service["spec"] = json!({"ports": [{"port": 7443, "protocol": "TCP"}]});
        let mut slice = object("discovery.k8s.io/v1", "EndpointSlice", "hub");
        slice["metadata"]["labels"] = json!({"kubernetes.io/service-name": name});
        slice["addressType"] = "IPv4".into();
        slice["ports"] = json!([{"name": "", "port": port, "protocol": "TCP"}]);
        slice["endpoints"] = json!([{"addresses": [self.address.to_string()]}]);
        vec![service, slice]
    }

    fn values(&self, tag: &str) -> Json {
        json!({"cluster": CANARY, "minReadySeconds": 1, "image": {"repository": self.cluster.image("edge-spoke"), "tag": tag}})
    }

    /// Without a time, the bundle is not reverted.
    fn commit(&self, name: &str, mut spec: Json, revert_after: Option<&str>) -> Result<String> {
        let waves = json!([{"name": "canary", "soak": "0s", "selector": {"matchLabels": {"wave": "canary"}}}, {"name": "later"}]);
        let mut policy = json!({"waves": waves});
        revert_after.into_iter().for_each(|after| policy["revertIfCutOff"] = after.into());
        for (field, value) in [("namespace", "drover-system"), ("adopt", "always"), ("rollout", name)] {
            spec[field] = value.into();
        }
        spec["targets"] = json!([{"selector": {}}]);
        let declarations = [declaration("RolloutPolicy", name, &policy), declaration("Bundle", name, &spec)];
        self.fleet.repo.write(&format!("{name}/drover.yaml"), &documents(&declarations))?;
        self.fleet.repo.commit(&format!("Update {name}"))
    }

    fn commit_uplink(&self, objects: &[Json], revert_after: Option<&str>) -> Result<String> {
        self.fleet.repo.write("uplink/objects.yaml", &documents(objects))?;
        self.commit(UPLINK, json!({}), revert_after)
    }

    fn commit_spoke(&self, tag: &str, revert_after: Option<&str>) -> Result<String> {
        let helm = json!({"chart": "./chart", "values": self.values(tag)});
        self.commit(SPOKE, json!({"takeOverHelmRelease": SPOKE, "render": {"helm": helm}}), revert_after)
    }

    fn wait(&self, bundle: &str, commit: &str) -> Result<String> {
        self.fleet.drover(&["wait", "--commit", commit, "--bundle", bundle, "-l", "wave=canary", "--timeout=3m"])
    }

    fn install(&mut self) -> Result<()> {
        push_images(self.cluster)?;
        self.cluster.run(&["create", "namespace", "drover-system"])?;
        let uplink = self.service("hub", self.port);
        self.cluster.run_with_input(&["apply", "--server-side", IN_SYSTEM, "-f", "-"], &documents(&uplink))?;
        declare_clusters(&self.fleet.repo)?;
        let chart = self.fleet.repo.dir().join(SPOKE).join("chart");
        fs::create_dir_all(&chart)?;
        let mut copy = Command::new("cp");
        copy.arg("-rT").arg(CHART).arg(chart);
        fleet::run(copy)?;
        self.commit_spoke("good", None)?;
        let commit = self.commit_uplink(&uplink, Some("20s"))?;
        self.fleet.use_renderers()?;
        self.fleet.start_hub()?;
        let token = self.fleet.drover(&["cluster", "join-token", "--cluster", CANARY])?;
        let secret = ["create", "secret", "generic", "drover-join", IN_SYSTEM, "--from-file=token=/dev/stdin"];
        self.cluster.run_with_input(&secret, token.trim())?;
        self.cluster.helm(&["install", SPOKE, CHART, IN_SYSTEM, &format!("--set-json={}", self.values("good"))])?;
        [SPOKE, UPLINK].into_iter().try_for_each(|bundle| self.wait(bundle, &commit).map(drop))
    }

    /// The canary must report the revert, and the rollout must stop before its second wave.
    fn expect_revert(&self, bundle: &str, commit: &str, cause: Cause<'_>) -> Result<()> {
        let error = self.wait(bundle, commit).err().context("the commit succeeded")?.to_string();
        ensure_names(&error, &[&["was cut off from the hub", "reverted the change"][..], cause].concat())?;
        eventually("the rollout to stop", || {
            let history: Json = serde_json::from_str(&self.fleet.drover(&["history", bundle, "-o", "json"])?)?;
            let last = history["rollouts"].as_array().into_iter().flatten().find(|one| one["commit"] == commit);
            let is_stopped = |one: &Json| one["state"] == "failed" && one["updated"] == 1 && one["waves"][1].is_null();
            ensure!(last.is_some_and(is_stopped), "{history}");
            Ok(())
        })
    }

    fn expect_live(&self, kinds: &str, path: &str, expected: &str) -> Result<()> {
        eventually(expected, || {
            let live = self.cluster.run(&["get", kinds, IN_SYSTEM, &format!("-o=jsonpath={{.items[*]{path}}}")])?;
            ensure!(live == expected, "found {live}");
            Ok(())
        })
    }

    fn cut_off(&self) -> Result<()> {
        // Connection tracking keeps the stream open.
        let mut objects = self.service("hub", free_port()?);
        let mut claim = object("v1", "PersistentVolumeClaim", "data");
        claim["spec"] = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        objects.extend([claim.clone(), self.service("extra", self.port).swap_remove(0)]);
        self.expect_revert(UPLINK, &self.commit_uplink(&objects, Some("20s"))?, &["TCP connection failed"])?;
        self.expect_live("endpointslices", ".ports[0].port", &self.port.to_string())?;
        self.expect_live("services,persistentvolumeclaims", ".metadata.name", "hub data")?;

        self.expect_revert(SPOKE, &self.commit_spoke("no-dns", Some("24s"))?, &["DNS lookup failed"])?;
        self.expect_live("pods", ".spec.containers[0].image", &self.cluster.image("edge-spoke:good"))?;

        // Pruning the old Service is what cuts the site off. A cached name would fail only at the TCP connection.
        if tests_tools::quick_or_full(false, true) {
            thread::sleep(DNS_CACHE);
            let objects = [self.service("renamed", self.port), vec![claim]].concat();
            self.expect_revert(UPLINK, &self.commit_uplink(&objects, Some("20s"))?, &["DNS lookup failed"])?;
            self.expect_live("services", ".metadata.name", "hub")?;
        }
        Ok(())
    }

    fn diagnosis(&self) -> String {
        let parts = [
            self.fleet.drover(&["explain", CANARY]),
            self.cluster.run(&["get", "pods,events", IN_SYSTEM]),
            self.cluster.run(&["logs", IN_SYSTEM, "--selector=app=drover-spoke", "--tail=30"]),
        ];
        parts.map(|part| part.unwrap_or_else(|error| error.to_string())).join("\n")
    }
}

pub(crate) fn run(cluster: &Cluster) -> Result<()> {
    let mut site = EdgeSite::new(cluster)?;
    let result = site.install().and_then(|()| site.cut_off()).with_context(|| site.diagnosis());
    cluster.run(&["delete", "namespace", "drover-system", "--ignore-not-found"])?;
    cluster.run(&["delete", "clusterrolebinding", SPOKE, "--ignore-not-found"])?;
    result
}
