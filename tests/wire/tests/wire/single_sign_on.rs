//! Tests single sign-on and `drover login` against a real OpenID Connect provider.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, run, wait_for};
use tests_tools::oidc::{Provider, group_binding};
use tests_tools::process::{self, Process};
use tests_tools::web_client::{Page, WebClient};
use tests_wire::replicas::Replicas;
use tests_wire::web::{csrf_token, session, sign_in};

/// The URL of a proxy that does not exist. The test rewrites it to the address of a replica.
const PUBLIC: &str = "https://drover.example";

#[test]
#[ignore = "needs Gitea"]
fn users_sign_in_from_browser_and_cli_and_links_outlast_the_provider() -> Result<()> {
    let mut provider = Provider::start(&[("ann", &["ops"]), ("guest", &["visitors"])])?;
    let mut fleet = Fleet::new()?;
    fleet.repo.write("roles.drover.yaml", &group_binding("ops", "operator"))?;
    let head = fleet.repo.commit("bind a role")?;
    let url = provider.start_hub(&mut fleet)?;
    fleet.wait("the commit is published", |status| status["sources"][0]["commit"] == *head)?;

    let mut ann = check_browser_flow(&provider, &url)?;
    let page = provider.sign_in(&url, "guest")?.get(&url)?;
    ensure!(page.status == 403 && page.text.contains("You have no role"), "{page:?}");
    ensure!(page.text.contains("guest@example.com") && page.text.contains("visitors"), "{page:?}");
    let context = fleet.dir().join("config/ann.json");
    check_login(&fleet, &url, &mut ann, &context)?;
    ensure!(!fleet.hub_log().contains("drover_"), "a secret is in the log: {}", fleet.hub_log());

    provider.gitea.stop();
    fleet.kill_hub();
    fleet.start_hub()?;
    let mut visitor = WebClient::new(&[])?;
    wait_for("the sign-in page names the outage", || {
        Ok(visitor.get(&format!("{url}/login"))?.text.contains("Single sign-on is unavailable"))
    })?;
    ensure!(visitor.get(&format!("{url}/login/oidc"))?.status == 503);
    ensure!(fleet.hub_log().contains("OpenID Connect discovery failed"), "{}", fleet.hub_log());
    ensure!(sign_in(&fleet.drover(&["ui", "--print"])?)?.get(&url)?.status == 200 && ann.get(&url)?.status == 200);

    provider.gitea.restart_with_new_signing_key()?;
    wait_for("the provider is back", || Ok(visitor.get(&format!("{url}/login/oidc"))?.status == 303))?;
    ensure!(provider.sign_in(&url, "ann")?.get(&url)?.status == 200);

    fleet.drover(&["operator", "revoke", "--user", "ann@example.com"])?;
    ensure!(ann.get(&url)?.header("location") == "/login");
    ensure!(process::output(drover(&fleet, &context, &["status"]))?.status.code() == Some(4));
    Ok(())
}

/// Signs `ann` in, starting at a page of the console.
fn check_browser_flow(provider: &Provider, url: &str) -> Result<WebClient> {
    let mut client = WebClient::new(&[provider.gitea.ca()])?;
    let login = client.open(&format!("{url}/?by=region"))?;
    let start = format!("{url}/login/oidc?next=%2F%3Fby%3Dregion");
    ensure!(login.text.contains(&start), "{login:?}");
    let request = client.get(&start)?;
    for parameter in ["code_challenge_method=S256", "nonce=", "scope=openid+email+profile+groups"] {
        ensure!(request.header("location").contains(parameter), "{request:?}");
    }
    let callback = provider.authorize(&mut client, &start, "ann")?;
    let in_other_browser = WebClient::new(&[])?.get(&callback)?;
    let with_other_state = client.get(&callback.replace("state=", "state=x"))?;
    ensure!(in_other_browser.status == 400 && with_other_state.status == 400, "{with_other_state:?}");
    let mut replay = client.clone();
    let home = client.open(&callback)?;
    ensure!(home.status == 200 && home.url.as_str() == format!("{url}/?by=region"), "{home:?}");
    let replayed = replay.get(&callback)?;
    ensure!(replayed.status == 403 && session(&replay).is_err(), "{replayed:?}");

    let elsewhere = provider.authorize(&mut client, &format!("{url}/login/oidc?next=//other.example"), "ann")?;
    ensure!(client.get(&elsewhere)?.header("location") == "/");
    Ok(client)
}

fn drover(fleet: &Fleet, context: &Path, args: &[&str]) -> std::process::Command {
    let mut command = fleet.command("drover");
    command.args(args).arg("--context").arg(context);
    command
}

/// Starts `drover login` and answers its confirmation page. Returns the redirect to the CLI's port.
fn start_login(fleet: &Fleet, url: &str, browser: &mut WebClient, to: &Path, answer: &str) -> Result<(Process, Page)> {
    let log = fleet.dir().join("login.log");
    fs::write(&log, "")?;
    let cli = Process::start("drover login", drover(fleet, to, &["login", url, "--no-browser"]), &log)?;
    let link = || fs::read_to_string(&log).ok()?.lines().nth(1).map(|line| line.trim().to_owned());
    wait_for("the link is printed", || Ok(link().is_some() && fs::read_to_string(&log)?.ends_with('\n')))?;
    let link = link().context("no link")?;
    let question = browser.get(&link)?;
    ensure!(question.status == 200 && question.text.contains("ann@example.com"), "{question:?}");
    ensure!(browser.post(&link, &[("decision", answer)])?.status == 403, "the form needs its CSRF token");
    Ok((cli, browser.post(&link, &[("csrf", &csrf_token(&question)?), ("decision", answer)])?))
}

fn finish_login(mut cli: Process, browser: &mut WebClient, redirect: Page) -> Result<(Option<i32>, String)> {
    ensure!(browser.follow(redirect)?.status == 200);
    wait_for("drover login exits", || Ok(cli.exit_status()?.is_some()))?;
    Ok((cli.exit_status()?.and_then(|status| status.code()), fs::read_to_string(cli.log())?))
}

fn check_login(fleet: &Fleet, url: &str, browser: &mut WebClient, context: &Path) -> Result<()> {
    let before = fs::read(fleet.context())?;
    let refused = fleet.drover(&["login", url, "--no-browser"]).unwrap_err().to_string();
    ensure!(refused.contains("is not from `drover login`") && fs::read(fleet.context())? == before, "{refused}");

    let (cli, redirect) = start_login(fleet, url, browser, context, "deny")?;
    let (code, output) = finish_login(cli, browser, redirect)?;
    ensure!(code == Some(1) && output.contains("cancelled") && !context.exists(), "{output}");

    // The second round replaces the session of the first.
    for _ in 0..2 {
        let (cli, redirect) = start_login(fleet, url, browser, context, "allow")?;
        let callback = redirect.header("location");
        let (_, code) = callback.split_once("&code=").context("no code")?;
        let without_verifier = browser.post(&format!("{url}/login/cli/token"), &[("code", code), ("verifier", "x")])?;
        ensure!(without_verifier.status == 400 && !callback.contains(session(browser)?), "{without_verifier:?}");
        ensure!(browser.get(&callback.replace("state=", "state=x"))?.status == 400);
        let (code, output) = finish_login(cli, browser, redirect)?;
        ensure!(code == Some(0) && output.contains("signed in as ann@example.com until "), "{output}");
        ensure!(!output.contains(session(browser)?), "{output}");
    }
    ensure!(fs::metadata(context)?.permissions().mode() & 0o777 == 0o600);
    let status: Json = serde_json::from_str(&run(drover(fleet, context, &["status", "-o", "json"]))?)?;
    ensure!(status["sources"][0]["source"] == "main", "{status}");
    Ok(())
}

#[test]
#[ignore = "needs Gitea"]
fn any_replica_behind_a_proxy_finishes_a_sign_in_and_serves_its_session() -> Result<()> {
    let provider = Provider::start(&[("ann", &["ops"])])?;
    provider.allow(PUBLIC)?;
    let own = ["--web=127.0.0.1:0", "--web-url", PUBLIC, "--oidc-username-claim=preferred_username"];
    let oidc = provider.hub_args();
    let args: Vec<&str> = oidc.iter().map(String::as_str).chain(own).chain(["--oidc-session-lifetime=2h"]).collect();
    let mut hub = Replicas::start_with(2, &[("roles.drover.yaml", &group_binding("ops", "viewer"))], &args)?;
    let url =
        |number| anyhow::Ok(format!("http://127.0.0.1:{}", fs::read_to_string(hub.dir(number).join("web-port"))?));
    let (first, second) = (url(1)?, url(2)?);
    ensure!(hub.fleet.drover(&["ui", "--print"])?.starts_with(&format!("{PUBLIC}/login/link#")));

    let mut client = WebClient::new(&[provider.gitea.ca()])?;
    let callback = provider.authorize(&mut client, &format!("{first}/login/oidc"), "ann")?;
    let signed_in =
        client.get(&format!("{second}{}", callback.strip_prefix(PUBLIC).context("a wrong redirect URI")?))?;
    let cookie = signed_in.header("set-cookie");
    ensure!(cookie.starts_with("__Host-drover-") && cookie.contains("; Secure"), "{signed_in:?}");
    let lifetime: u64 = cookie.rsplit_once("Max-Age=").context("no lifetime")?.1.parse()?;
    ensure!((3_600..=7_200).contains(&lifetime) && !signed_in.header("strict-transport-security").is_empty());
    for url in [&first, &second] {
        wait_for("the binding applies", || Ok(client.get(url)?.status == 200))?;
    }
    let caller = client.request("GET", &format!("{first}/api/drover.access.v1.AccessService/GetCaller"))?;
    let caller: Json = serde_json::from_str(&caller.bearer_auth(session(&client)?).send()?.text()?)?;
    ensure!(caller["caller"]["actor"] == "user:ann" && caller["caller"]["fleetRole"] == "ROLE_VIEWER", "{caller}");

    // Without a majority the hub has no leader, which is no reason to sign anyone out.
    hub.kill(1);
    let page = client.get(&second)?;
    ensure!(matches!(page.status, 200 | 503) && session(&client).is_ok(), "{page:?}");
    Ok(())
}
