//! Tests how `drover plan --live` chooses clusters, and that the hub enforces scopes and the merged permissions.

use anyhow::{Result, ensure};
use proto_wire::status::{DryRunObjectRequest, DryRunObjectResponse, DryRunVerdict};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Backend, Repo};
use tests_wire::access::{Caller, Cli, binding, create_operator};
use tests_wire::hub::{Hub, config_map};
use tonic::Code;

const PLAN: &str = "plan --live --against main --source team --root stub --as team";
const MAY: &str =
    "{declare: [Bundle, RolloutPolicy], namespaces: [shop], clusters: {selector: {matchLabels: {open: all}}}}";

fn declaration(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
}

fn bundle(name: &str, fields: &str) -> String {
    declaration("Bundle", name, &format!("{{path: app, namespace: shop, targets: [{{selector: {{}}}}], {fields}}}"))
        + &declaration("RolloutPolicy", "default", "{waves: [{name: all}]}")
}

fn source(team: &Repo, may: &str) -> String {
    declaration("Source", "team", &format!("{{url: '{}', may: {may}}}", team.dir().display()))
}

/// No cluster is declared, and the team's copy of its Source allows more than the merged one.
fn start() -> Result<(Hub, Repo)> {
    let mut hub = Hub::start_with(&[("drover.yaml", &bundle("web", "")), ("app/map.yaml", &config_map("web", "one"))])?;
    let team = Repo::new(hub.fleet.dir().join("team"))?;
    team.write("drover.yaml", &bundle("app", "serviceAccount: deployer"))?;
    team.write("app/map.yaml", &config_map("app", "one"))?;
    team.commit("first")?;
    let wide = "{declare: [Bundle, RolloutPolicy], namespaces: ['*']}";
    Repo::new(hub.fleet.dir().join("stub"))?.write("drover.yaml", &source(&team, wide))?;
    let scope = "sources: [team], clusters: {selector: {matchLabels: {region: europe}}}";
    hub.commit("roles.drover.yaml", &binding("team", "operator", "Operator tom", scope))?;
    hub.commit("team.drover.yaml", &source(&team, MAY))?;
    for (name, ask, region, open) in [
        ("berlin", "logs", "region=europe", "open=all"),
        ("paris", "logs,plan", "region=europe", "open=all"),
        ("tokyo", "plan", "region=asia", "open=all"),
        ("vault", "plan", "region=europe", "open=root"),
    ] {
        hub.fleet.spoke_args(&["--ask", ask]);
        hub.fleet.join_with(name, Backend::Memory, &["--label", region, "--label", open])?;
    }
    for (cluster, name) in [("berlin", "team/app"), ("paris", "team/app"), ("tokyo", "main/web"), ("vault", "main/web")]
    {
        hub.fleet
            .wait(cluster, |status| fleet::bundle(status, cluster, name).is_some_and(|one| one["sync"] == "Applied"))?;
    }
    Ok((hub, team))
}

/// Calls the API as a program that makes none of the CLI's checks.
async fn dry_run(caller: &Caller, cluster: &str, bundle: &str, kind: &str) -> Result<(DryRunVerdict, String), Code> {
    let manifest =
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "new", "namespace": "shop"}}).to_string();
    let request = DryRunObjectRequest { cluster: cluster.into(), bundle: bundle.into(), manifest };
    let response = caller.call("drover.status.v1.StatusService/DryRunObject", request).await;
    let response: DryRunObjectResponse = response.map_err(|status| status.code())?;
    Ok((response.verdict(), response.service_account))
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn undeclared_clusters_check_a_plan_within_the_merged_permissions() -> Result<()> {
    let (mut hub, team) = start()?;
    let tom = Caller::operator(&create_operator(&hub.fleet, "tom", "none")?, hub.address()?)?;
    let accepted = Ok((DryRunVerdict::Accepted, "shop/deployer".to_owned()));
    for (cluster, bundle, kind, expected) in [
        ("paris", "team/app", "ConfigMap", accepted.clone()),
        ("paris", "team/app", "Secret", Ok((DryRunVerdict::Unchecked, String::new()))),
        ("paris", "team/app", "Namespace", Ok((DryRunVerdict::NotPermitted, String::new()))),
        ("paris", "team/renamed", "ConfigMap", Ok((DryRunVerdict::Unchecked, String::new()))),
        ("paris", "main/web", "ConfigMap", Err(Code::NotFound)),
        ("tokyo", "team/app", "ConfigMap", Err(Code::NotFound)),
        ("vault", "team/app", "ConfigMap", Err(Code::NotFound)),
        ("berlin", "team/app", "ConfigMap", Err(Code::FailedPrecondition)),
    ] {
        assert_eq!(dry_run(&tom, cluster, bundle, kind).await, expected, "{cluster} {bundle} {kind}");
    }
    hub.commit("team.drover.yaml", &source(&team, &MAY.replacen('{', "{serviceAccount: deployer, ", 1)))?;
    let is_accepted = async || Ok(dry_run(&tom, "paris", "team/renamed", "ConfigMap").await == accepted);
    tests_wire::poll_until("a new bundle gets the required account", is_accepted).await?;

    let cli = Cli::new(&hub.fleet, "tom");
    cli.expect(PLAN, 0, "there was no dry-run")?;
    team.write("app/map.yaml", &config_map("app", "two"))?;
    let (text, _) = cli.expect(&format!("{PLAN} -o json --exit-code"), 6, "")?;
    ensure!(!text.contains("tokyo") && !text.contains("vault"), "{text}");
    let objects = json!([{"object": "ConfigMap shop/app", "verdict": "accepted", "message": null}]);
    let check = json!({"bundle": "team/app", "cluster": "paris", "clusters": ["berlin", "paris"], "objects": objects});
    assert_eq!(
        serde_json::from_str::<Json>(&text)?["live"],
        json!({"result": "passed", "checks": [check], "gaps": []})
    );
    team.write("app/other.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: other, namespace: default}}")?;
    cli.expect(PLAN, 1, "namespace default is not allowed for this source")?;
    create_operator(&hub.fleet, "vic", "viewer")?;
    Cli::new(&hub.fleet, "vic").expect(PLAN, 4, "requires planner")?;

    hub.fleet.kill_spoke("paris");
    fleet::wait_for("paris to disconnect", || Ok(hub.fleet.cluster("paris")?["connected"] == false))?;
    Cli::new(&hub.fleet, "tom").expect(&format!("{PLAN} -o markdown"), 8, "**Live check:** NOTHING CHECKED")?;
    hub.fleet.repo.write("app/map.yaml", &config_map("web", "two"))?;
    let root = hub.fleet.repo.dir().to_string_lossy();
    let text = hub.fleet.drover(&["plan", "--live", "--against", "main", "--source", &root])?;
    ensure!(text.contains("accepted: 1 object of main/web in tokyo (for 4 clusters)"), "{text}");

    let freeze = "{selector: {}, reason: sale, from: '2030-01-01T00:00:00Z', until: '2030-01-02T00:00:00Z'}";
    let copy = declaration("Bundle", "copy", "{path: app, namespace: shop, targets: [{selector: {}}]}");
    hub.fleet.repo.write("more.drover.yaml", &(copy + &declaration("Freeze", "sale", freeze)))?;
    create_operator(&hub.fleet, "ada", "admin")?;
    let command = format!("plan --live --against main --source {root}");
    let (text, _) = Cli::new(&hub.fleet, "ada").expect(&command, 1, "it is also in bundle main/web")?;
    ensure!(text.contains("freeze: sale differs") && !text.contains("transferred"), "{text}");
    Ok(())
}
