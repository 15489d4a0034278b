//! Suspensions by selector, the filters that find them, and `drover source refresh`.

use anyhow::{Context as _, Result, ensure};
use proto_wire::control::{RefreshOutcome, RefreshSourceRequest, RefreshSourceResponse};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Fleet, wait_for, wait_for_value};
use tests_wire::access::{Caller, Cli, binding, create_operator};
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::web::WebHub;

/// `eve` operates paris, views paris and rome, and cannot see tokyo. No bundle targets `spare`.
fn declarations() -> String {
    let head = "---\napiVersion: drover.dev/v1alpha1\n";
    let clusters =
        [("paris", "eu", "store"), ("rome", "eu", "store"), ("tokyo", "asia", "store"), ("spare", "asia", "lab")];
    let clusters = clusters.map(|(name, region, tier)| {
        let labels = format!("{{site: {name}, region: {region}, tier: {tier}}}");
        format!("{head}kind: Cluster\nmetadata: {{name: {name}, labels: {labels}}}\n")
    });
    clusters.concat()
        + head
        + "kind: Bundle\nmetadata: {name: web}\n"
        + "spec: {path: web, namespace: shop, targets: [{selector: {matchLabels: {tier: store}}}]}\n"
        + &binding("operate", "operator", "Operator eve", "clusters: {selector: {matchLabels: {site: paris}}}")
        + &binding("view", "viewer", "Operator eve", "clusters: {selector: {matchLabels: {region: eu}}}")
}

fn release(fleet: &Fleet, version: &str) -> Result<String> {
    fleet.repo.write("web/web.yaml", &config_map("web", version))?;
    fleet.repo.commit(version)
}

fn wait_for_clusters(fleet: &Fleet, flag: &str, expected: &[&str]) -> Result<()> {
    let list = || {
        let found: Json = serde_json::from_str(&fleet.drover(&["get", "clusters", "-lsite", flag, "-o", "json"])?)?;
        let clusters = found["clusters"].as_array().context("no clusters")?.iter();
        let mut names: Vec<String> = clusters.filter_map(|one| one["cluster"].as_str().map(Into::into)).collect();
        names.sort();
        Ok(names)
    };
    wait_for_value(&format!("{flag} to list {expected:?}"), list, |names| names == expected).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn selector_suspends_and_resumes_within_the_scope() -> Result<()> {
    let mut web = WebHub::start()?;
    web.hub.fleet.repo.write("drover.yaml", &declarations())?;
    let first = release(&web.hub.fleet, "first")?;
    web.hub.fleet.wait("the clusters are declared", |status| status["sources"][0]["commit"] == *first)?;
    web.hub.fleet.join_all(&["paris", "rome", "tokyo"])?;
    let fleet = &web.hub.fleet;
    fleet.drover(&["wait", "--commit", &first, "--timeout", "3m"])?;
    create_operator(fleet, "ann", "operator")?;
    create_operator(fleet, "eve", "none")?;
    let (ann, eve) = (Cli::new(fleet, "ann"), Cli::new(fleet, "eve"));

    ann.expect("suspend -l region=mars --for 1h", 5, "no cluster matches")?;
    ann.expect("suspend --selector= --for 1h", 1, "the selector is empty")?;
    ann.expect("suspend -l tier=store paris --for 1h", 5, "bundle \"main/paris\" not found")?;
    ann.expect("suspend -l tier=lab web --for 1h", 1, "no matching cluster has main/web")?;
    ann.expect("suspend -l tier=store --for 31d", 1, "at most 30 days")?;
    ann.expect("suspend -l tier=store paris web --for 1h", 2, "cannot be used with")?;
    ann.expect("suspend paris --for 1h --dry-run", 2, "--selector")?;
    ann.expect("suspend paris web --for 1h --dry-run", 2, "--dry-run")?;
    ann.expect("resume -l tier=store", 1, "no matching cluster has a suspension")?;
    assert_eq!(ann.expect("suspend -l site web --for 1h --dry-run", 0, "")?.0, "paris\nrome\ntokyo\n");
    eve.expect("suspend -l region=asia --for 1h", 5, "no cluster matches")?;
    eve.expect("suspend -l site=rome --for 1h", 4, "needs the role operator")?;
    ann.expect("status --suspended", 0, "nothing is suspended")?;

    eve.expect("suspend -l tier=store web --for 1h", 0, "Leaves out 1 cluster where")?;
    wait_for_clusters(fleet, "--suspended", &["paris"])?;
    ann.expect("suspend -l region=asia --for 2h --reason quake", 0, "suspended 2 clusters until")?;
    wait_for_clusters(fleet, "--suspended", &["paris", "spare", "tokyo"])?;
    wait_for_clusters(fleet, "--behind", &[])?;
    ann.expect("get audit -o json", 0, "suspended 2 clusters matching region=asia for 2h")?;
    ann.expect("get events --cluster tokyo -o json", 0, "suspended cluster tokyo for 2h")?;
    let (events, _) = eve.expect("get events -o json", 0, "suspended main/web in cluster paris for 1h")?;
    ensure!(!events.contains("quake") && !events.contains("asia"), "{events}");

    let second = release(fleet, "second")?;
    wait_for_clusters(fleet, "--behind", &["paris", "tokyo"])?;
    check_api(&web)?;
    ann.expect("resume -l site", 0, "Other suspensions remain in 1 cluster")?;
    eve.expect("resume -l site web", 0, "resumed main/web in 1 cluster")?;
    fleet.drover(&["wait", "--commit", &second, "--timeout", "3m"])?;
    wait_for_clusters(fleet, "--suspended", &[])
}

/// paris and tokyo are suspended and behind. Ends the suspension of `spare`.
fn check_api(web: &WebHub) -> Result<()> {
    let token = web.api_token("ci", "ROLE_OPERATOR")?;
    let call = |method: &str, request: &Json| web.call(&token, method, request);
    let (healthy, waiting) = ("CLUSTER_STATE_HEALTHY", "CLUSTER_STATE_WAITING");
    let request = json!({"filter": {"selector": "region=eu"}});
    let map = || Ok(call("status.v1.StatusService/GetClusterMap", &request)?.1["groups"][0].take());
    let group = wait_for_value("rome to update", map, |group| group["states"] == json!([waiting, healthy]))?;
    assert_eq!(group["healthStates"], json!([healthy, healthy]));
    assert_eq!([&group["behind"], &group["suspended"]], [&json!([true, false]); 2]);

    let preview = json!({"target": {"selector": "tier=lab"}, "resume": true});
    let (_, shown) = call("control.v1.Control/PreviewSuspension", &preview)?;
    let resume = |selector: &str| {
        let command = json!({"target": {"selector": selector}, "digest": shown["digest"]});
        call("control.v1.Control/Execute", &json!({"requestId": "once", "resumeClusters": command}))
    };
    let (_, refusal) = resume("region=asia")?;
    ensure!(refusal.to_string().contains("changed after they were shown"), "{refusal}");
    for attempt in ["first", "repeated"] {
        assert_eq!(resume("tier=lab")?.1["code"], "Resumed", "{attempt}");
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn any_replica_fetches_a_source_on_request() -> Result<()> {
    let scope = binding("team", "operator", "Operator eve", "sources: [team]");
    let (declarations, map) = (format!("{DECLARATIONS}{scope}"), config_map("web", "one"));
    let hub = Replicas::start_with(3, &[("drover.yaml", &declarations), ("web/web.yaml", &map)], &["--poll", "1h"])?;
    let (fleet, runtime) = (&hub.fleet, tokio::runtime::Runtime::new()?);
    let context = create_operator(fleet, "ann", "operator")?;
    let mut head = String::new();
    for replica in hub.members()? {
        let (address, elections) = (replica["address"].as_str().context("no address")?, hub.elections());
        head = release(fleet, address)?;
        // The CLI would turn to another replica.
        let refresh = async || {
            let request = RefreshSourceRequest { source: "main".into(), wait_secs: 120 };
            let caller = Caller::operator(&context, address)?;
            anyhow::Ok(caller.call::<RefreshSourceResponse>("drover.control.v1.Control/RefreshSource", request).await)
        };
        let found = wait_for_value("a leader to answer", || runtime.block_on(refresh()), Result::is_ok)??;
        assert_eq!(found.commit, head);
        // A new leader fetches by itself.
        ensure!(found.outcome() == RefreshOutcome::NewCommit || hub.elections() > elections, "{found:?}");
    }
    fleet.wait("the commit is accepted", |status| status["sources"][0]["commit"] == *head)?;
    let (ann, refresh) = (Cli::new(fleet, "ann"), "source refresh --request-timeout 3m");
    ann.expect(refresh, 0, &format!("main is still at commit {head}"))?;
    ann.expect("source refresh other", 5, "source \"other\" not found")?;
    create_operator(fleet, "eve", "none")?;
    wait_for("the role binding", || Ok(Cli::new(fleet, "eve").expect("whoami", 0, "team").is_ok()))?;
    Cli::new(fleet, "eve").expect(refresh, 5, "source \"main\" not found")?;

    fleet.repo.git(&["reset", "--hard", "HEAD~1"])?;
    let rewritten = release(fleet, "rewritten")?;
    ann.expect(refresh, 1, &format!("drover source approve main --head {rewritten}"))?;
    std::fs::rename(fleet.repo.dir(), fleet.dir().join("moved"))?;
    let failed: Json =
        serde_json::from_str(&ann.expect(&format!("{refresh} -o json"), 1, "cannot update source main")?.0)?;
    ensure!(failed["outcome"] == "failed" && failed["commit"].is_null() && failed["error"].is_string(), "{failed}");
    Ok(())
}
