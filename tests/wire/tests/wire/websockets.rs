//! Tests spokes and the CLI over `wss://`, through nginx that terminates TLS and through a proxy that inspects it.
//!
//! The replicas' direct addresses are under `direct.test`, which only they and the admin can resolve.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_model::token::JoinToken;
use serde_json::{Value as Json, json};
use tests_tools::cluster::free_port;
use tests_tools::fleet::{Fleet, run, wait_for};
use tests_tools::nginx::Nginx;
use tests_tools::process::{self, Process};
use tests_tools::web_client::WebClient;
use tests_wire::faults::hosts;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::logs;
use tests_wire::replicas::Replicas;

const LOOPBACK: &str = "hub.test=127.0.0.1";

struct Edge {
    hub: Replicas,
    nginx: Nginx,
    port: u16,
    /// The environment of a client that is outside.
    outside: Vec<(String, String)>,
}

impl Edge {
    fn start(replicas: usize) -> Result<Self> {
        let (mut fleet, port) = (Fleet::new()?, free_port()?);
        fleet.env(hosts("direct.test=127.0.0.1")?);
        fleet.repo.write("drover.yaml", DECLARATIONS)?;
        fleet.repo.write("web/pod.yaml", &logs::pod("web"))?;
        let advertise = format!("--advertise=wss://hub.test:{port},direct.test:0");
        let args = ["--websocket=127.0.0.1:0", "--web=127.0.0.1:0", "--hooks=127.0.0.1:0", &advertise];
        let hub = Replicas::start_in(fleet, replicas, &args)?;
        let backend = |number| {
            let log = hub.log(number);
            let ready: Json =
                serde_json::from_str(log.lines().find(|line| line.contains("\"ready\"")).context("not ready")?)?;
            ready["websocket"].as_str().map(str::to_owned).context("no WebSocket address")
        };
        let nginx = Nginx::for_websockets(port, &(1..=replicas).map(backend).collect::<Result<Vec<_>>>()?)?;
        let mut edge = Self { hub, nginx, port, outside: hosts(LOOPBACK)?.into() };
        fs::write(edge.file("outer.pem"), edge.nginx.ca())?;
        edge.outside.push(("DROVER_WEBSOCKET_CA".into(), edge.file("outer.pem").display().to_string()));
        Ok(edge)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.hub.fleet.dir().join(name)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = self.hub.fleet.command(program);
        command.envs(self.outside.iter().cloned());
        command
    }

    /// The CLI with the admin's certificate, and with only this host's `wss://` address.
    fn cli(&self, host: &str, line: &str) -> Result<Command> {
        let mut context: Json = serde_json::from_slice(&fs::read(self.hub.fleet.context())?)?;
        context["addresses"] = json!([format!("wss://{host}:{}", self.port)]);
        let path = self.file(&format!("{host}.json"));
        fs::copy(self.hub.fleet.context(), &path)?;
        fs::write(&path, context.to_string())?;
        let mut command = self.command("drover");
        command.args(line.split(' ')).env("DROVER_CONTEXT", path).env("XDG_CACHE_HOME", self.file(host));
        Ok(command)
    }

    fn deploy(&self, value: &str) -> Result<()> {
        let fleet = &self.hub.fleet;
        // More than the flow-control window, and hard to compress.
        let filler: String = (0..4_000)
            .map(|number| proto_model::Digest::of(format!("{value}{number}").as_bytes()).to_string())
            .collect();
        fleet.repo.write("web/web.yaml", &config_map("web", &format!("{value}{filler}")))?;
        let commit = fleet.repo.commit(value)?;
        let has_it = |status: &Json| {
            tests_tools::fleet::bundle(status, "a", "main/web")
                .is_some_and(|web| web["commit"] == *commit && web["sync"] == "Applied")
        };
        wait_for("the spoke applies the commit", || Ok(fleet.status().is_ok_and(|status| has_it(&status))))
    }

    fn live_a_spokes_life(&mut self) -> Result<()> {
        let token = run(self.cli("hub.test", "cluster join-token --cluster a")?)?;
        ensure!(JoinToken::parse(&token)?.addresses.contains(&format!("wss://hub.test:{}", self.port)));
        let mut spoke = self.command("drover-spoke");
        spoke.args(["--memory", "--ask=logs", "--cluster=a", "--dir"]).arg(self.hub.fleet.spoke_dir("a"));
        spoke.env("DROVER_TOKEN", token.trim());
        let spoke = Process::start("a", spoke, &self.file("spoke-a.log"))?;
        self.deploy("one")?;

        logs::append(&self.hub.fleet, "a", "shop_web_app", logs::numbered(3_000))?;
        let follower = Process::start(
            "logs",
            self.cli("hub.test", "logs a web -c app --tail 3000 -f")?,
            &self.file("follow.log"),
        )?;
        let has_line = |line: &str| Ok(fs::read_to_string(follower.log())?.contains(line));
        wait_for("the end of the log", || has_line("0002999\n"))?;
        logs::append(&self.hub.fleet, "a", "shop_web_app", "a later line\n")?;
        wait_for("a followed line", || has_line("a later line"))?;

        // A rotation can finish only once the spoke has renewed its certificate and connected with it.
        self.hub.fleet.drover(&["hub", "rotate-ca"])?;
        wait_for("the renewal", || Ok(self.hub.fleet.drover(&["hub", "rotate-ca", "--finish"]).is_ok()))?;

        let leader = self.hub.leader()?;
        self.hub.kill(leader);
        self.deploy("two")?;

        run(self.cli("hub.test", "cluster revoke a")?)?;
        wait_for("the revocation", || Ok(fs::read_to_string(spoke.log())?.contains("revoked")))?;
        wait_for("the end of its stream", || Ok(self.hub.fleet.cluster("a")?["connected"] == false))
    }
}

#[test]
#[ignore = "needs nginx"]
fn a_spoke_lives_behind_nginx() -> Result<()> {
    Edge::start(3)?.live_a_spokes_life()
}

#[test]
#[ignore = "needs mitmproxy's mitmdump on PATH"]
fn a_spoke_lives_behind_mitmproxy() -> Result<()> {
    let (mut edge, port) = (Edge::start(3)?, free_port()?);
    let mut mitmdump = Command::new("mitmdump");
    mitmdump.args(["--listen-host", "127.0.0.1", "--listen-port", &port.to_string()]).envs(hosts(LOOPBACK)?);
    mitmdump.arg(format!("--set=confdir={}", edge.file("mitm").display())).env("PYTHONUNBUFFERED", "1");
    mitmdump.arg(format!("--set=ssl_verify_upstream_trusted_ca={}", edge.file("outer.pem").display()));
    let proxy = Process::start("mitmdump", mitmdump, &edge.file("mitm.log"))?;
    wait_for("mitmproxy to listen", || Ok(String::from_utf8_lossy(&fs::read(proxy.log())?).contains("listening")))?;
    // Only the proxy resolves the hub's name, and only its CA is trusted.
    edge.outside = hosts("other.test=127.0.0.1")?.into();
    edge.outside.push(("HTTPS_PROXY".into(), format!("http://127.0.0.1:{port}")));
    edge.outside.push(("DROVER_WEBSOCKET_CA".into(), edge.file("mitm/mitmproxy-ca-cert.pem").display().to_string()));
    edge.live_a_spokes_life()?;
    ensure!(String::from_utf8_lossy(&fs::read(proxy.log())?).contains("WebSocket binary message"));
    Ok(())
}

#[test]
#[ignore = "needs nginx"]
fn each_failure_names_the_next_step_and_each_port_answers_health_checks() -> Result<()> {
    let mut edge = Edge::start(1)?;
    for listener in ["websocket", "web", "hooks"] {
        let mut client = WebClient::new(&[])?;
        let request = client.request("GET", &format!("{}/healthz", edge.hub.fleet.endpoint(listener)?))?;
        assert_eq!(client.send(request.header("host", "10.1.2.3:8080"))?.status, 200, "{listener}");
    }
    let join = process::output(edge.cli("hub.test", "cluster join a --print --image registry.example/spoke:1")?)?;
    ensure!(String::from_utf8_lossy(&join.stderr).contains("pass --websocket-ca"), "{join:?}");
    let fails = |mut cli: Command, host: &str, parts: [&str; 2]| {
        cli.envs(hosts(&format!("{host}=127.0.0.1"))?);
        let output = process::output(cli)?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(output.status.code() == Some(3) && parts.iter().all(|part| text.contains(part)), "{parts:?}: {text}");
        ensure!(!text.contains("rotated"), "{text}");
        anyhow::Ok(())
    };
    let mut wrong_ca = edge.cli("hub.test", "status")?;
    let context: Json = serde_json::from_slice(&fs::read(edge.hub.fleet.context())?)?;
    wrong_ca.env("DROVER_WEBSOCKET_CA", context["ca"].as_str().context("no CA")?);
    fails(wrong_ca, "hub.test", ["TLS handshake failed: outer connection", "set DROVER_WEBSOCKET_CA"])?;
    fails(edge.cli("other.test", "status")?, "other.test", ["outer connection", "use a host name that"])?;
    fails(
        edge.cli("stripped.test", "status")?,
        "stripped.test",
        ["upgrade failed: the server answered 426", "Upgrade"],
    )?;
    edge.hub.kill(1);
    fails(edge.cli("hub.test", "status")?, "hub.test", ["answered 502", "running with --websocket"])
}
