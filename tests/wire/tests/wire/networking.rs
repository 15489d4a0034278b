//! Tests spokes and the CLI behind a real HTTP proxy and a real SNI router, and with a slow clock.
//!
//! Each process resolves only the names under `.test` that the test gives it.

use std::net::TcpStream;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use proto_model::token::JoinToken;
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, Fleet, wait_for};
use tests_tools::process::{self, Process};
use tests_tools::proxies::Proxy;
use tests_wire::faults::{FaultConfig, Faults, hosts};
use tests_wire::hub::{DECLARATIONS, config_map};

/// The password `swordfish`, partly percent-encoded.
const CREDENTIALS: &str = "ann:%73wordfish";

/// Starts a hub that advertises `host`, and returns its port.
fn start_hub(host: &str, env: impl IntoIterator<Item = (String, String)>) -> Result<(Fleet, u16)> {
    let mut fleet = Fleet::with_address(|_| Ok(format!("{host}:0")))?;
    fleet.repo.write("drover.yaml", DECLARATIONS)?;
    commit(&fleet, "one")?;
    fleet.hub_env(env);
    fleet.start_hub()?;
    let port = fs::read_to_string(fleet.hub_dir().join("port"))?.trim().parse()?;
    Ok((fleet, port))
}

fn commit(fleet: &Fleet, value: &str) -> Result<String> {
    fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    fleet.repo.commit("a change")
}

/// Starts a spoke whose token names `address`.
fn spoke_at(fleet: &Fleet, cluster: &str, address: &str, env: &[(&str, &str)]) -> Result<Process> {
    let token = JoinToken::parse(&fleet.drover(&["cluster", "join-token", "--cluster", cluster])?)?;
    let token = JoinToken { addresses: vec![address.into()], ..token };
    let mut command = fleet.command("drover-spoke");
    command.args(["--memory", "--cluster", cluster, "--dir"]).arg(fleet.spoke_dir(cluster));
    command.env("DROVER_TOKEN", token.encode()).envs(env.iter().copied());
    Process::start(cluster, command, &fleet.dir().join(format!("spoke-{cluster}.log")))
}

/// Starts `drover status` with a context that names only `address`.
fn status_at(fleet: &Fleet, name: &str, address: &str, env: &[(&str, &str)]) -> Result<Process> {
    let mut context: Json = serde_json::from_slice(&fs::read(fleet.context())?)?;
    context["addresses"] = vec![address].into();
    let path = fleet.dir().join(format!("{name}.json"));
    fs::copy(fleet.context(), &path)?;
    fs::write(&path, context.to_string())?;
    let mut command = fleet.command("drover");
    command.arg("status").arg("--context").arg(path).envs(env.iter().copied());
    Process::start("drover", command, &fleet.dir().join(format!("{name}.log")))
}

/// The exit code and the output.
fn finish(mut cli: Process) -> Result<(Option<i32>, String)> {
    wait_for("the CLI exits", || Ok(cli.exit_status()?.is_some()))?;
    Ok((cli.exit_status()?.and_then(|status| status.code()), fs::read_to_string(cli.log())?))
}

/// An address, a value for `HTTPS_PROXY`, and the parts of the expected error.
type Failure<'a> = (String, String, [&'a str; 2]);

/// Checks that the CLI and a spoke both report each failure.
fn check_failures(fleet: &Fleet, failures: &[Failure<'_>]) -> Result<()> {
    let check = |number: usize, (address, proxy, [step, detail]): &Failure<'_>| {
        let (name, env) = (format!("failing-{number}"), [("HTTPS_PROXY", proxy.as_str())]);
        let expected = format!("{address}: {step} failed: ");
        let is_reported = |text: &str| text.contains(&expected) && text.contains(detail);
        let (spoke, mut output) = (spoke_at(fleet, &name, address, &env)?, String::new());
        // On a busy machine the CLI can time out before it meets the failure.
        let reported = wait_for(&expected, || {
            let code;
            (code, output) = finish(status_at(fleet, &name, address, &env)?)?;
            ensure!(code == Some(3), "{output}");
            Ok(is_reported(&output))
        });
        reported.with_context(|| output.clone())?;
        wait_for(&expected, || Ok(is_reported(&fs::read_to_string(spoke.log())?)))?;
        let all = output + &fs::read_to_string(spoke.log())?;
        ensure!(!all.contains("fish") && !all.contains("ann:"), "credentials are shown: {all}");
        Ok(())
    };
    // Each run of the CLI retries for five seconds.
    thread::scope(|scope| {
        let start = |(number, failure)| scope.spawn(move || check(number, failure));
        let threads: Vec<_> = failures.iter().enumerate().map(start).collect();
        threads.into_iter().try_for_each(|thread| thread.join().unwrap())
    })
}

#[test]
#[ignore = "slow end-to-end test"]
fn spoke_and_cli_work_through_a_connect_proxy() -> Result<()> {
    let (mut fleet, port) = start_hub("hub.test", [])?;
    let proxy = Proxy::connect(&[port], &hosts("hub.test=127.0.0.1")?)?;
    let (url, wrong) = (proxy.url(CREDENTIALS), proxy.url("ann:catfish"));
    // Only the proxy resolves the hub's name.
    fleet.env(hosts("inside.test=127.0.0.1")?);
    fleet.env([("https_proxy".into(), url.clone())]);
    fleet.join_all(&["a"])?;
    fleet.wait_settled(&commit(&fleet, "two")?)?;

    let (hub, inside) = (format!("hub.test:{port}"), format!("inside.test:{port}"));
    let unproxied = [("HTTPS_PROXY", wrong.as_str()), ("NO_PROXY", "localhost,.test")];
    let (code, output) = finish(status_at(&fleet, "unproxied", &inside, &unproxied)?)?;
    ensure!(code == Some(0) && !output.contains("warning"), "{output}");
    wait_for("the proxy logs the tunnel", || Ok(proxy.log().contains(&format!("CONNECT {hub}"))))?;
    ensure!(!proxy.log().contains("inside.test"), "{}", proxy.log());

    // The proxy cannot reach this name, but the spoke and the CLI can.
    let (code, output) = finish(status_at(&fleet, "bypass", &inside, &[])?)?;
    ensure!(code == Some(0) && output.contains("warning: connected to the hub without the proxy"), "{output}");
    let _spoke = spoke_at(&fleet, "b", &inside, &[])?;
    wait_for("the spoke connects directly", || Ok(fleet.cluster("b")?["connected"] == true))?;
    wait_for("the spoke warns", || Ok(fleet.spoke_log("b").contains("connected to the hub without the proxy")))?;

    let mut login = fleet.command("drover");
    login.args(["login", "--no-browser", "https://hub.test:1", "--context"]).arg(fleet.dir().join("login.json"));
    let output = String::from_utf8(process::output(login)?.stderr)?;
    ensure!(output.contains("(through proxy http://127.0.0.1:") && !output.contains("fish"), "{output}");

    let step = "proxy connection";
    check_failures(
        &fleet,
        &[
            (hub.clone(), wrong, [step, "check the user and password"]),
            ("hub.test:1".into(), url.clone(), [step, "403 Forbidden"]),
            (format!("unknown.test:{port}"), url.clone(), [step, "check that the proxy can resolve"]),
            (hub, url.replace("http:", "socks5:"), [step, "socks5:// proxies are not supported"]),
        ],
    )
}

#[test]
#[ignore = "slow end-to-end test"]
fn two_hubs_share_the_port_of_an_sni_router() -> Result<()> {
    let ((mut east, east_port), (mut west, west_port)) = (start_hub("127.0.0.1", [])?, start_hub("127.0.0.1", [])?);
    let router = Proxy::sni_router(&[("east.test", east_port), ("west.test", west_port)])?;
    let at = |host: &str| format!("{host}:{}", router.port);
    // Linux drops the packets for a listener whose queue is full, and a backlog of 0 holds one connection.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _context = runtime.enter();
    let dropping = tokio::net::TcpSocket::new_v4()?;
    dropping.bind(at("127.0.0.2").parse()?)?;
    let _dropping = (dropping.listen(0)?, TcpStream::connect(at("127.0.0.2"))?);
    let names = "east.test=127.0.0.2 east.test=127.0.0.1 west.test=127.0.0.1 terminated.test=127.0.0.1 \
                 unrouted.test=127.0.0.1";

    for (fleet, host) in [(&mut east, "east.test"), (&mut west, "west.test")] {
        fleet.env(hosts(names)?);
        let _spoke = spoke_at(fleet, "a", &at(host), &[])?;
        let head = commit(fleet, host)?;
        fleet.wait_settled(&head)?;
        let (code, output) = finish(status_at(fleet, "routed", &at(host), &[])?)?;
        ensure!(code == Some(0) && output.contains(&head[..8]), "{output}");
    }

    let tls = "TLS handshake";
    let failures = [
        ("unknown.test", ["DNS lookup", "check the host name"]),
        ("terminated.test", [tls, "pass TLS through instead of terminating it"]),
        ("west.test", [tls, "the server is not this hub"]),
        ("unrouted.test", [tls, "for this host name (SNI)"]),
    ];
    check_failures(&east, &failures.map(|(host, parts)| (at(host), String::new(), parts)))
}

#[test]
#[ignore = "slow end-to-end test"]
fn spoke_whose_clock_is_a_month_behind_joins() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let clock = Faults::new(dir.path().join("clock"))?;
    // The CA is created today, and the hub starts a month later.
    clock.set(FaultConfig { clock_millis: 30 * 24 * 3_600_000, ..FaultConfig::default() })?;
    let (mut fleet, _) = start_hub("127.0.0.1", clock.environment()?)?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&commit(&fleet, "two")?).map(drop)
}
