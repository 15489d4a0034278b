//! Promotes commits through the three stages of `examples/promotion`, with real processes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::browser;
use tests_tools::fleet::{Fleet, wait_for_value};
use tests_wire::access::{Cli, binding, create_operator};
use tests_wire::receiver::{OK, Receiver};
use tests_wire::replicas::Replicas;
use tests_wire::up::Workspace;

use super::notifications::{credentials, document};

const CLUSTERS: [&str; 4] = ["dev", "staging", "prod-eu", "prod-us"];

fn example() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/promotion")
}

fn edit(fleet: &Fleet, path: &str, old: &str, new: &str) -> Result<()> {
    let text = fs::read_to_string(fleet.repo.dir().join(path))?;
    ensure!(text.contains(old), "{path} lacks {old:?}");
    fleet.repo.write(path, &text.replace(old, new))
}

/// The example without its soak times, not committed yet.
fn fleet() -> Result<Fleet> {
    let fleet = Fleet::new()?;
    fleet.repo.copy(&example())?;
    edit(&fleet, "fleet/rollouts.drover.yaml", "soak: 10s", "soak: 0s")?;
    Ok(fleet)
}

fn commit(fleet: &Fleet, version: u32) -> Result<String> {
    edit(fleet, "web/config.yaml", &format!("v{} on", version - 1), &format!("v{version} on"))?;
    fleet.repo.commit(&format!("Release <b>v{version}</b>"))
}

fn expect(fleet: &Fleet, line: &str, code: i32, text: &str) -> Result<String> {
    Ok(Cli::new(fleet, "context").expect(line, code, text)?.0)
}

fn wait(fleet: &Fleet, stage: &str, commit: &str) -> Result<()> {
    expect(fleet, &format!("wait --commit {commit} --bundle web-{stage} --timeout 2m"), 0, "succeeded").map(drop)
}

fn wait_for_production(fleet: &Fleet, condition: impl Fn(&Json) -> bool) -> Result<Json> {
    let read = || Ok(serde_json::from_str::<Json>(&fleet.drover(&["get", "stages", "-o", "json"])?)?);
    Ok(wait_for_value("production", read, |found| condition(&found["stages"][2]))?["stages"][2].take())
}

fn wait_for_approval(fleet: &Fleet, commit: &str) -> Result<Json> {
    wait_for_production(fleet, |stage| stage["commit"] == commit && stage["status"] == "awaiting_approval")
}

fn ship(fleet: &Fleet, commit: &str) -> Result<()> {
    expect(fleet, &format!("rollout approve web-prod --commit {commit:.8} --reason ship-{commit}"), 0, "web-prod")?;
    wait(fleet, "prod", commit)
}

/// Reads the live object from each cluster.
fn check_banners(fleet: &Fleet, [dev, staging, prod]: [&str; 3]) -> Result<()> {
    for (cluster, banner) in CLUSTERS.into_iter().zip([dev, staging, prod, prod]) {
        let stage = cluster.split('-').next().unwrap_or_default();
        expect(fleet, &format!("get objects {cluster} web-{stage} cm/web --manifest"), 0, banner)?;
    }
    Ok(())
}

/// Ships v1, and returns v2, which is eligible for production, and v3, which awaits its approval.
fn release_three_versions(fleet: &mut Fleet) -> Result<[String; 2]> {
    let head = fleet.repo.git(&["rev-parse", "HEAD"])?;
    fleet.join_all(&CLUSTERS)?;
    wait_for_approval(fleet, head.trim())?;
    ship(fleet, head.trim())?;
    let v2 = commit(fleet, 2)?;
    wait_for_approval(fleet, &v2)?;
    let v3 = commit(fleet, 3)?;
    let stage = wait_for_approval(fleet, &v3)?;
    ensure!(stage["candidates"][0]["commit"] == *v2 && stage["candidates"][0]["changed_clusters"] == 2, "{stage}");
    Ok([v2, v3])
}

#[test]
#[ignore = "slow end-to-end test"]
fn dev_runs_v3_while_production_is_given_v2_by_a_new_leader() -> Result<()> {
    let fleet = fleet()?;
    let scope = |env: &str| format!("clusters: {{selector: {{matchLabels: {{env: {env}}}}}}}");
    fleet.repo.write("roles.drover.yaml", &binding("dev", "operator", "Operator dana", &scope("dev")))?;
    let mut hub = Replicas::start_in(fleet, 3, &[])?;
    let [v2, v3] = release_three_versions(&mut hub.fleet)?;
    check_scope(&hub.fleet, &v3)?;
    let leader = hub.leader()?;
    hub.kill(leader);
    wait_for_value("a new leader", || hub.leader(), |new| *new != leader)?;
    ship(&hub.fleet, &v2)?;
    hub.start_replica(leader)?;
    hub.wait_on_each("all spokes to be connected", |status| {
        (0..4).all(|at| status["clusters"][at]["connected"] == true)
    })?;
    let fleet = &hub.fleet;
    wait_for_approval(fleet, &v3)?;
    check_banners(fleet, ["v3 on dev.", "v3 on staging.", "v2 on www."])?;

    // The stage takes the newest commit that has arrived. The one before stays eligible.
    let v4 = commit(fleet, 4)?;
    wait_for_approval(fleet, &v4)?;
    expect(fleet, "get stages web-dev", 0, "eligible")?;
    let diff = expect(fleet, &format!("rollout diff web-prod --commit {v4:.7}"), 0, "v2 on ${host} → v4 on ${host}")?;
    ensure!(diff.contains("<b>v3") && !diff.contains("<b>v2"), "{diff}");
    ship(fleet, &v4)?;
    check_banners(fleet, ["v4 on dev.", "v4 on staging.", "v4 on www."])?;

    edit(fleet, "web/drover.yaml", "www.", "shop.")?;
    let own = fleet.repo.commit("Change only production")?;
    wait_for_approval(fleet, &own)?;
    ship(fleet, &own)?;
    check_banners(fleet, ["v4 on dev.", "v4 on staging.", "v4 on shop."])?;
    withdraw_and_hotfix(fleet)?;
    hub.check_consistency(&[format!("ship-{v2}"), format!("ship-{v4}"), "INC-412".into()], &CLUSTERS, &[])
}

fn check_scope(fleet: &Fleet, eligible: &str) -> Result<()> {
    create_operator(fleet, "dana", "none")?;
    let dana = Cli::new(fleet, "dana");
    let (listed, _) = dana.expect("get stages -o json", 0, "main/web-dev")?;
    ensure!(!listed.contains("web-staging") && !listed.contains("web-prod"), "{listed}");
    for command in ["diff", "approve", "hotfix --reason mine"] {
        dana.expect(&format!("rollout {command} web-prod --commit {eligible}"), 5, "not found")?;
    }
    Ok(())
}

fn withdraw_and_hotfix(fleet: &Fleet) -> Result<()> {
    let v5 = commit(fleet, 5)?;
    wait_for_approval(fleet, &v5)?;
    expect(fleet, "rollback web-staging", 0, "")?;
    expect(fleet, &format!("rollout approve web-prod --commit {v5}"), 1, "rolled back")?;
    expect(fleet, &format!("wait --commit {v5} --bundle web-prod --timeout 2m"), 1, "main/web-staging")?;

    // Staging is stopped, and this commit does not revert what it has rolled back.
    let v6 = commit(fleet, 6)?;
    wait(fleet, "dev", &v6)?;
    let (stages, _) = Cli::new(fleet, "context").expect("get stages web-prod -o json", 0, &v6)?;
    ensure!(stages.contains("`drover rollout approve main/web-staging --commit"), "{stages}");
    expect(fleet, &format!("rollout approve web-prod --commit {v6}"), 1, "main/web-staging")?;
    expect(fleet, &format!("rollout hotfix web-prod --commit {v6}"), 2, "--reason")?;
    expect(fleet, &format!("rollout hotfix web-dev --commit {v6} --reason no"), 1, "promotedFrom")?;
    expect(fleet, "rollout hotfix web-prod --commit 0000000 --reason no", 1, "0000000")?;
    expect(fleet, &format!("rollout hotfix web-prod --commit {v6} --reason INC-412 -o json"), 0, "HotfixStarted")?;
    let stage = wait_for_approval(fleet, &v6)?;
    ensure!(stage["hotfix"]["reason"] == "INC-412", "{stage}");
    ship(fleet, &v6)?;
    expect(fleet, "get audit -o wide", 0, "hotfix")?;
    let read = || fleet.drover(&["rollout", "list", "web-staging", "-o", "json"]);
    wait_for_value("the rollback", read, |found| found.contains("\"rolled_back\""))?;
    check_banners(fleet, ["v6 on dev.", "v4 on staging.", "v6 on shop."])
}

/// Production's rollout ends by a rollback in staging, by itself or after an operator's abort.
#[test]
#[ignore = "slow end-to-end test"]
fn retry_is_suggested_only_while_the_hub_accepts_it() -> Result<()> {
    const RETRY: &str = "drover rollout retry";
    for operator_aborts in [false, true] {
        let mut fleet = fleet()?;
        let v1 = fleet.repo.commit("first")?;
        fleet.start_hub()?;
        fleet.join_all(&CLUSTERS)?;
        wait_for_approval(&fleet, &v1)?;
        ship(&fleet, &v1)?;
        let v2 = commit(&fleet, 2)?;
        wait_for_approval(&fleet, &v2)?;
        if operator_aborts {
            expect(&fleet, "rollout abort web-prod", 0, "")?;
            expect(&fleet, "rollout describe web-prod", 0, RETRY)?;
        }

        expect(&fleet, "rollback web-staging", 0, "")?;
        expect(&fleet, "rollout retry web-prod", 1, "rolled back in main/web-staging")?;
        let reads = [
            ("rollout list web-prod", "aborted"),
            ("rollout describe web-prod", "aborted"),
            ("explain prod-eu web-prod", "main/web-staging"),
        ];
        let commands = ["approve", "resume", "expedite"].map(|command| (format!("rollout {command} web-prod"), 1, ""));
        for (line, code, text) in reads.map(|(line, text)| (line.to_owned(), 0, text)).into_iter().chain(commands) {
            let (stdout, stderr) = Cli::new(&fleet, "context").expect(&line, code, text)?;
            ensure!(!stdout.contains(RETRY) && !stderr.contains(RETRY), "{line}: {stdout}{stderr}");
        }

        expect(&fleet, "rollout retry web-staging", 0, "")?;
        wait(&fleet, "staging", &v2)?;
        if operator_aborts {
            expect(&fleet, "rollout describe web-prod", 0, RETRY)?;
            expect(&fleet, "rollout retry web-prod", 0, "")?;
        }
        wait_for_approval(&fleet, &v2)?;
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn waiting_commits_are_explained_and_keep_their_pending_status() -> Result<()> {
    let (mut fleet, git, dir) = (fleet()?, Receiver::start(|_| OK)?, credentials(&[("git/token", "token")])?);
    let spec = format!("type: github, address: '{}', credentials: git, repository: acme/fleet", git.url());
    let statuses =
        document("Receiver", "git", &spec) + &document("Notification", "prod", "receiver: git, bundles: [web-prod]");
    fleet.repo.write("statuses.drover.yaml", &statuses)?;
    let v1 = fleet.repo.commit("first")?;
    fleet.hub_args(&["--credentials-dir", &dir.path().to_string_lossy()]);
    fleet.start_hub()?;
    fleet.join_all(&CLUSTERS[1..])?;
    wait_for_production(&fleet, |stage| stage["candidates"][0]["eligibility"] == "waiting")?;
    expect(&fleet, "explain prod-eu web-prod", 0, "main/web-staging")?;
    expect(&fleet, "explain prod-eu web-prod -o json", 0, "\"promotion\"")?;
    expect(&fleet, "rollout describe web-prod", 0, "main/web-staging")?;
    expect(&fleet, "rollout abort web-prod", 1, "until a commit is promoted")?;
    expect(&fleet, &format!("wait --commit {v1} --bundle web-prod --timeout 3s"), 9, "waiting for main/web-dev")?;
    fleet.join_all(&["dev"])?;
    wait_for_approval(&fleet, &v1)?;
    git.wait(&v1, |_| true)?;
    let mut last = String::new();
    for version in (2..).take(hub_views::limits::SUPERSEDED_PENDING_COMMITS_MAX + 1) {
        last = commit(&fleet, version)?;
        git.wait(&last, |_| true)?;
    }
    ship(&fleet, &v1)?;
    git.wait(&v1, |request| request.json["state"] != "pending")?;
    let states =
        |commit: &str| git.about(commit).iter().map(|request| request.json["state"].clone()).collect::<Vec<_>>();
    assert_eq!(states(&v1), ["pending", "success"]);
    assert_eq!(states(&last), ["pending"]);
    Ok(())
}

#[test]
#[ignore = "needs Chromium"]
fn console_promotes_and_hotfixes_in_a_browser() -> Result<()> {
    let mut fleet = fleet()?;
    fleet.repo.commit("first")?;
    fleet.hub_args(&["--web=127.0.0.1:0"]);
    fleet.start_hub()?;
    release_three_versions(&mut fleet)?;
    fleet.kill_spoke("staging");
    let link = fleet.drover(&["ui", "--print"])?;
    browser::run("stages.test.js", &json!({"link": link.trim()}), |request| {
        let version = request["commit"].as_u64().context("unknown request")?;
        Ok(commit(&fleet, version.try_into()?)?.into())
    })?;
    expect(&fleet, "get objects prod-us web-prod cm/web --manifest", 0, "v4 on www.").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn plan_and_simulate_follow_the_stages() -> Result<()> {
    let fleet = fleet()?;
    fleet.repo.commit("first")?;
    let source = fleet.repo.dir().display();
    let plan = format!("plan --against HEAD --source {source}");
    edit(&fleet, "web/drover.yaml", "www.", "shop.")?;
    expect(&fleet, &plan, 0, "promotion: no earlier stage tests this change to main/web-prod")?;
    edit(&fleet, "web/config.yaml", "v1 on", "v2 on")?;
    expect(&fleet, &format!("{plan} -o markdown"), 0, "main/web-prod gets this content after main/web-staging has")?;

    let events = expect(&fleet, &format!("simulate {source}"), 0, "4 of 4 clusters updated")?;
    let mut order: Vec<_> = events
        .lines()
        .filter(|line| line.contains(" starts: "))
        .filter_map(|line| line.split(' ').find(|word| word.starts_with("main/")))
        .collect();
    order.dedup();
    assert_eq!(order, ["main/web-dev", "main/web-staging", "main/web-prod"]);
    expect(&fleet, &format!("simulate {source} --fail staging"), 1, "1 of 4 clusters updated")?;
    expect(&fleet, &format!("simulate {source} --bundle web-prod"), 0, "2 of 2 clusters updated")?;
    edit(&fleet, "web/drover.yaml", "promotedFrom: web-staging", "promotedFrom:  web-dev")?;
    expect(&fleet, &plan, 0, "main/web-prod is no longer promoted from web-staging")?;
    edit(&fleet, "web/drover.yaml", "promotedFrom:  web-dev", "promotedFrom: web-staging")?;
    edit(&fleet, "web/drover.yaml", "promotedFrom: web-dev", "promotedFrom: web-prod")?;
    expect(&fleet, &plan, 1, "cycle").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn up_runs_the_example() -> Result<()> {
    let mut workspace = Workspace::new(&[])?;
    let mut up = workspace.up_from(&example(), &[])?;
    let needs_approval =
        |event: &Json| event["message"].as_str().is_some_and(|text| text.contains("is waiting for approval"));
    up.wait("production to await approval", needs_approval)?;
    let found = workspace.drover(&["get", "stages", "-o", "json"])?;
    assert_eq!([0, 1, 2].map(|at| found["stages"][at]["proven"].clone()), [true, true, false]);
    ensure!(up.events()?.iter().all(|event| event["kind"] != "settled"), "settled without production");
    workspace.drover(&["rollout", "approve", "web-prod", "-o", "json"])?;
    up.wait("all stages to settle", |event| event["kind"] == "settled").map(drop)
}
