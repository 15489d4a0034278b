//! Tests `StreamLogs`, `drover logs` and the log page with real hubs and in-memory spokes.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_model::limits;
use proto_model::logs::TRUNCATED;
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::process;
use tests_wire::access::{Cli, binding, create_operator, read_context};
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::logs::{Follower, append, client, numbered, pod};
use tests_wire::poll_until;
use tests_wire::replicas::Replicas;
use tests_wire::spoke::Spoke;
use tests_wire::web::WebHub;

const PAY: &str = "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: pay}\n\
                   spec: {path: pay, namespace: shop, targets: [{selector: {}}]}\n";

fn join_with_logs(fleet: &mut Fleet, clusters: &[&str]) -> Result<()> {
    fleet.spoke_args(&["--ask", "logs"]);
    fleet.join_all(clusters)?;
    fleet.repo.write("web/pod.yaml", &pod("web"))?;
    fleet.wait_settled(&fleet.repo.commit("Add a Pod")?).map(drop)
}

fn ensure_fails<T>(result: Result<T>, cause: &str) -> Result<()> {
    let error = format!("{:#}", result.err().with_context(|| format!("expected an error about {cause:?}"))?);
    ensure!(error.contains(cause), "{error}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn prints_a_bundles_own_logs_as_text_and_audits_each_read() -> Result<()> {
    let mut web = WebHub::start()?;
    let fleet = &mut web.hub.fleet;
    fleet.repo.write("drover.yaml", &format!("{DECLARATIONS}{PAY}"))?;
    fleet.repo.write("pay/pod.yaml", &pod("pay"))?;
    fleet.join_all(&["b"])?;
    join_with_logs(fleet, &["a"])?;
    let long = "x".repeat(limits::LOG_LINE_BYTES_MAX);
    append(fleet, "a", "shop_web_app", format!("{long}{long}\n"))?;
    append(fleet, "a", "shop_web_app", b"\x1b[2J<b>\xff\n\thunter2")?;
    append(fleet, "a", "shop_web_proxy", numbered(300))?;
    append(fleet, "a", "shop_pay_app", "card\n")?;

    let cli = Cli::new(fleet, "context");
    let (all, _) = cli.expect("logs a web", 0, "Pod shop/web, container app: Running")?;
    assert_eq!(all, format!("{long}{TRUNCATED}\n\\x1b[2J<b>\\xff\n\thunter2\n"));
    assert_eq!(cli.expect("logs a web --pod shop/web --tail 1", 0, "")?.0, "\thunter2\n");
    assert_eq!(cli.expect("logs a web -c proxy", 0, "the last 200 lines")?.0, numbered(300)[10_000..]);
    assert_eq!(cli.expect("logs a web -c proxy --tail -1", 0, "")?.0, numbered(300));
    let (audit, _) = cli.expect("get audit -o wide", 0, "")?;
    assert_eq!(audit.matches("opened the log of main/web in cluster a: Pod shop/web, container app").count(), 2);
    cli.expect("logs a pay", 0, "card")?;
    cli.expect("logs a web --pod pay", 5, "has no Pod pay, and a deleted Pod keeps no log; its Pods are shop/web")?;
    cli.expect("logs a web -c typo", 5, "Pod shop/web has app, proxy")?;
    cli.expect("logs a web --previous", 5, "has no previous run")?;
    cli.expect("logs a pay -c proxy", 8, "this cluster is simulated")?;
    cli.expect("logs b web", 8, "--ask logs")?;

    let page = web.admin.get(&format!("{}/clusters/a/logs?bundle=main/web", web.url))?.text;
    ensure!(page.contains("\\x1b[2J&lt;b&gt;\\xff\n\thunter2") && page.contains(TRUNCATED), "{page}");
    ensure!(!page.contains("data-live"), "each update of the page would be another read");
    let mut search = Command::new("grep");
    search.args(["-rq", "hunter2"]).arg(fleet.hub_dir());
    ensure!(process::output(search)?.status.code() == Some(1), "the hub stored the log");
    ensure!(!fleet.hub_log().contains("hunter2") && !fleet.spoke_log("a").contains("hunter2"));

    fleet.kill_spoke("a");
    fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    Cli::new(fleet, "context").expect("logs a web", 8, "is not connected").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn a_log_needs_the_operator_role_in_scope_and_ends_with_it() -> Result<()> {
    let declarations = |site: &str| {
        let scope = "clusters: {selector: {matchLabels: {site: own}}}";
        DECLARATIONS.replace("{name: a}", &format!("{{name: a, labels: {{site: {site}}}}}"))
            + "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: old}\n"
            + &binding("ann", "operator", "Operator ann", scope)
            + &binding("bob", "operator", "Operator bob", scope)
    };
    let mut hub =
        Hub::start_with(&[("drover.yaml", &declarations("own")), ("web/web.yaml", &config_map("web", "one"))])?;
    join_with_logs(&mut hub.fleet, &["a", "b"])?;
    let fleet = &hub.fleet;
    let (ann, bob) = (create_operator(fleet, "ann", "none")?, create_operator(fleet, "bob", "viewer")?);
    create_operator(fleet, "vera", "viewer")?;
    Cli::new(fleet, "vera").expect("logs a web", 4, "requires operator")?;
    Cli::new(fleet, "ann").expect("logs b web", 5, "not found")?;
    Cli::new(fleet, "bob").expect("logs b web", 4, "needs the role operator for main/web in cluster b")?;

    append(fleet, "a", "shop_web_app", "")?;
    let mut anns = Follower::open(client(&ann, hub.address()?)?, "a", "app").await?;
    let mut bobs = Follower::open(client(&bob, hub.address()?)?, "a", "app").await?;
    fleet.drover(&["operator", "revoke", "ann"])?;
    ensure_fails(anns.read().await, "was revoked")?;
    append(fleet, "a", "shop_web_app", "later\n")?;
    assert_eq!(bobs.read().await?, ["later"]);
    hub.commit("drover.yaml", &declarations("sold"))?;
    ensure_fails(bobs.read().await, "needs the role operator")?;

    let _old = Spoke::attached(&hub, "old").await?;
    Cli::new(fleet, "context").expect("logs old web", 8, "too old to support log requests").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn unread_logs_on_any_replica_hold_up_nothing_and_lose_no_line() -> Result<()> {
    // Several times what the windows and buffers on the way can hold.
    const LINES: usize = 6_000;
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    join_with_logs(&mut hub.fleet, &["a", "b"])?;
    let (context, members) = (read_context(&hub.fleet.context())?, hub.members()?);
    let open = async |replica: usize, container: &str| {
        let address = members[replica % 3]["address"].as_str().context("no address")?;
        Follower::open(client(&context, address)?, "a", container).await
    };
    let file = append(&hub.fleet, "a", "shop_web_app", numbered(LINES))?;
    append(&hub.fleet, "a", "shop_web_proxy", "")?;
    let (mut busy, mut quiet) = (Vec::new(), Vec::new());
    for number in 0..limits::LOGS_PER_SPOKE_MAX {
        let (logs, container) = if number < 3 { (&mut busy, "app") } else { (&mut quiet, "proxy") };
        // A replica learns of another's streams with a delay.
        poll_until("the log opens", async || Ok(open(number, container).await.map(|log| logs.push(log)).is_ok()))
            .await?;
    }
    ensure_fails(open(0, "proxy").await, "already sending 24 logs")?;
    quiet.truncate(3);
    wait_for("closed logs to make room", || Ok(hub.fleet.drover(&["logs", "a", "web", "-c", "proxy"]).is_ok()))?;

    std::fs::remove_file(file)?;
    // Logs take turns, so the others have stalled by the end of the first.
    for (round, mut log) in busy.into_iter().enumerate() {
        let mut all = Vec::new();
        while let Some(lines) = Some(log.read().await?).filter(|lines| !lines.is_empty()) {
            all.extend(lines);
        }
        ensure!(all.iter().eq(numbered(LINES).lines()), "got {} lines", all.len());
        hub.fleet.repo.write("web/web.yaml", &config_map("web", &format!("round-{round}")))?;
        hub.fleet.wait_settled(&hub.fleet.repo.commit("Change a field")?)?;
    }
    hub.fleet.kill_spoke("a");
    for mut log in quiet {
        ensure_fails(log.read().await, "the spoke of a disconnected")?;
    }
    Ok(())
}
