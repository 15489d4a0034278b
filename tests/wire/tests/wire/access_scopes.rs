//! Tests that callers with scoped role bindings can work in their scope, and learn nothing about the rest of the fleet.

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::Context;
use prost::Message as _;
use proto_wire::access::{GetCallerRequest, GetCallerResponse, Role};
use proto_wire::status as wire;
use serde_json::Value as Json;
use tests_tools::fleet::{AT_ONCE, Repo, bundle};
use tests_wire::access::{Caller, Cli, binding, create_operator, final_error};
use tests_wire::hub::{Hub, config_map};
use tests_wire::status_client::{self, Watch};
use tonic::Code;

use super::policies::SERVER;

/// Ann operates Europe. `shop` runs only there, `vault` only in Asia, and `agent` everywhere, starting in Asia.
const DECLARATIONS: &str = "apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: paris, labels: {region: europe}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: tokyo, labels: {region: asia}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: gated}
spec: {waves: [{name: all, approval: required}]}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: westward}
spec: {waves: [{name: asia, selector: {matchLabels: {region: asia}}}, {name: rest}], onFailure: rollback}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: shop}
spec: {path: shop, namespace: shop, rollout: gated, targets: [{selector: {matchLabels: {region: europe}}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: vault}
spec: {path: vault, namespace: vault, targets: [{selector: {matchLabels: {region: asia}}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: agent}
spec: {path: agent, namespace: common, rollout: westward, targets: [{selector: {}}]}
";

/// Tom operates the source `team`.
const APP: &str = "apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec: {path: app, namespace: common, targets: [{selector: {}}]}
";

const EUROPE: &str = "clusters: {selector: {matchLabels: {region: europe}}}";
const HIDDEN_FROM_ANN: &[&str] = &["tokyo", "asia", "vault", "join token"];
const HIDDEN_FROM_TOM: &[&str] = &["main/", "shop", "vault", "join token"];

struct Fixture {
    hub: Hub,
    team: Repo,
    ann: Context,
    tom: Context,
}

fn bindings(ann_scope: &str) -> String {
    binding("europe", "operator", "Operator ann", ann_scope)
        + &binding("team", "operator", "Operator tom", "sources: [team]")
}

impl Fixture {
    fn start() -> Result<Self> {
        let maps = ["shop", "vault", "agent"].map(|name| (format!("{name}/map.yaml"), config_map(name, "one")));
        let mut files: Vec<(&str, &str)> = maps.iter().map(|(path, text)| (&**path, &**text)).collect();
        files.push(("drover.yaml", DECLARATIONS));
        let mut hub = Hub::start_with(&files)?;
        let team = Repo::new(hub.fleet.dir().join("team"))?;
        team.write("drover.yaml", &format!("{APP}---\n{AT_ONCE}"))?;
        team.write("app/map.yaml", &config_map("app", "one"))?;
        let own = team.commit("first")?;
        let source = "apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {name: team}\n\
                      spec: {url: URL, may: {namespaces: ['*'], declare: [Bundle, RolloutPolicy]}}\n";
        hub.commit("team.drover.yaml", &source.replace("URL", &team.dir().to_string_lossy()))?;
        let head = hub.commit("roles.drover.yaml", &bindings(EUROPE))?;
        hub.fleet.join_all(&["paris", "tokyo"])?;
        let (ann, tom) = (create_operator(&hub.fleet, "ann", "none")?, create_operator(&hub.fleet, "tom", "none")?);
        tests_tools::fleet::wait_for("the binding", || {
            Ok(Cli::new(&hub.fleet, "ann").expect("whoami", 0, "")?.0.contains("region=europe"))
        })?;
        let fixture = Self { hub, team, ann, tom };
        fixture.approve_shop(&head)?;
        Cli::new(&fixture.hub.fleet, "tom").expect(&format!("wait --commit {own} --timeout 3m"), 0, "2 of 2")?;
        fixture.hub.fleet.drover(&["wait", "--commit", &head, "--timeout", "3m"])?;
        Ok(fixture)
    }

    fn approve_shop(&self, commit: &str) -> Result<()> {
        self.hub.fleet.wait("the approval", |status| {
            bundle(status, "paris", "main/shop").is_some_and(|shop| shop["hold"]["kind"] == "approval")
        })?;
        let ann = Cli::new(&self.hub.fleet, "ann");
        ann.expect("rollout approve shop --reason reviewed", 0, "approving commit")?;
        ann.expect(&format!("wait --commit {commit} --bundle shop --timeout 3m"), 0, "1 of 1").map(drop)
    }

    /// The text of everything that a caller can read without naming a hidden resource.
    async fn everything(&self, name: &str, context: &Context, bundle: &str, commits: &[&str]) -> Result<String> {
        let (cli, mut text) = (Cli::new(&self.hub.fleet, name), String::new());
        let own = ["rollout describe BUNDLE", "history BUNDLE", "explain paris BUNDLE", "get objects paris BUNDLE"];
        let lists = ["clusters", "bundles", "sources", "rollouts", "events", "assignments paris"]
            .map(|one| format!("get {one}"));
        let lines = own.into_iter().chain(lists.iter().map(String::as_str)).chain([
            "status",
            "status --unhealthy",
            "explain paris --variables",
            "hub status",
        ]);
        for line in lines {
            let (stdout, stderr) = cli.expect(&format!("{} -o json", line.replace("BUNDLE", bundle)), 0, "")?;
            text.extend([stdout, stderr]);
        }
        let caller = Caller::operator(context, self.hub.address()?)?;
        let by_label = Some(wire::get_summary_request::GroupBy::ByLabel("region".into()));
        let mut calls =
            vec![("GetSummary", wire::GetSummaryRequest { group_by: by_label, ..Default::default() }.encode_to_vec())];
        calls.extend(
            [
                "ListClusters",
                "ListBundles",
                "ListBundleDeployments",
                "ListRollouts",
                "Watch",
                "GetFleetStatus",
                "ListSources",
                "ListBundleDetails",
                "ListRolloutDetails",
            ]
            .map(|rpc| (rpc, Vec::new())),
        );
        calls.extend(commits.iter().map(|commit| {
            (
                "GetCommitStatus",
                wire::GetCommitStatusRequest { commit: (*commit).into(), ..Default::default() }.encode_to_vec(),
            )
        }));
        for (rpc, request) in calls {
            text += &String::from_utf8_lossy(
                &caller.first(&format!("drover.status.v1.StatusService/{rpc}"), request).await?,
            );
        }
        Ok(text)
    }

    async fn check_hidden(&self, commits: &[&str]) -> Result<()> {
        let all = self.everything("context", &self.hub.context, "main/agent", commits).await?;
        for (name, context, bundle, hidden) in
            [("ann", &self.ann, "main/agent", HIDDEN_FROM_ANN), ("tom", &self.tom, "team/app", HIDDEN_FROM_TOM)]
        {
            let text = self.everything(name, context, bundle, commits).await?;
            for word in hidden {
                ensure!(all.contains(word), "even the admin does not see {word:?}");
                let found = text.lines().find(|line| line.contains(word));
                ensure!(found.is_none(), "{name} sees {word:?} in {found:?}");
            }
        }
        Ok(())
    }
}

/// Ann names hidden resources in the detailed reads of both services, and pages through her bundles.
async fn check_details(fixture: &Fixture) -> Result<()> {
    let mut client = status_client::client(&fixture.ann, fixture.hub.address()?)?;
    let mut request = wire::ListBundleDetailsRequest { page_size: 2, ..Default::default() };
    for expected in [&["main/agent", "main/shop"][..], &["team/app"]] {
        let page = client.list_bundle_details(request.clone()).await?.into_inner();
        assert_eq!(page.bundles.iter().map(|bundle| &*bundle.name).collect::<Vec<_>>(), expected);
        request.page_token = page.next_page_token;
    }
    ensure!(request.page_token.is_empty());
    request.bundles = vec!["main/vault".into()];
    ensure!(client.list_bundle_details(request).await.is_err_and(|error| error.code() == Code::NotFound));
    ensure!(client.list_replicas(wire::ListReplicasRequest::default()).await?.get_ref().replicas[0].clusters == 0);
    for request in [
        wire::GetFleetStatusRequest { selector: "region=asia".into(), ..Default::default() },
        wire::GetFleetStatusRequest {
            clusters: vec!["tokyo".into()],
            allow_missing: true,
            follow: true,
            ..Default::default()
        },
    ] {
        let first = client.get_fleet_status(request).await?.into_inner().message().await?.context("no snapshot")?;
        ensure!(first.complete && first.part.as_ref().is_some_and(|part| part.clusters.is_empty()), "{first:?}");
    }

    let mut client = status_client::client(&fixture.ann, fixture.hub.address()?)?;
    let (cluster, bundle) = (|| "tokyo".to_owned(), || "main/vault".to_owned());
    let hidden = wire::GetFleetStatusRequest {
        clusters: vec![cluster()],
        bundles: vec![bundle()],
        allow_missing: true,
        ..Default::default()
    };
    assert_eq!(status_client::fleet_status(&mut client, hidden).await?.clusters, []);
    let rollout = client.get_rollout(wire::GetRolloutRequest { bundle: bundle() }).await;
    ensure!(rollout.is_err_and(|error| error.code() == Code::NotFound));
    let explained = client.get_cluster(wire::GetClusterRequest { cluster: cluster(), ..Default::default() }).await;
    ensure!(explained.is_err_and(|error| error.code() == Code::NotFound));
    let compared = client.get_live_diff(wire::GetLiveDiffRequest { cluster: cluster(), bundle: bundle() }).await;
    ensure!(compared.is_err_and(|error| error.code() == Code::NotFound));
    Ok(())
}

fn broken(name: &str) -> String {
    config_map(name, "two") + "---\n" + &SERVER.replace("${size|json}", "many")
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn scoped_operators_work_in_their_scope_and_see_nothing_else() -> Result<()> {
    let fixture = Fixture::start()?;
    let (hub, address) = (&fixture.hub, fixture.hub.address()?);
    let (ann, tom) = (Cli::new(&hub.fleet, "ann"), Cli::new(&hub.fleet, "tom"));
    let mut client = status_client::client(&fixture.tom, address)?;
    let mut watch = Watch::synced(&mut client, wire::WatchRequest::default()).await?;

    // Tokyo fails on two bundles, which rolls `agent` back everywhere. One file has a defect.
    hub.fleet.repo.write("vault/map.yaml", &broken("vault"))?;
    let failing = hub.commit("agent/map.yaml", &broken("agent"))?;
    hub.fleet.wait("the rollback", |status| {
        bundle(status, "paris", "main/agent").is_some_and(|agent| agent["hold"].to_string().contains("(tokyo)"))
            && bundle(status, "tokyo", "main/vault").is_some_and(|vault| vault["sync"] == "Failed")
    })?;
    let defective = hub.commit("vault/map.yaml", "kind: [")?;
    hub.fleet.wait("the defect", |status| status["sources"][0]["defects"].to_string().contains("vault"))?;
    let clusters = client.list_clusters(wire::ListClustersRequest::default()).await?.into_inner().clusters;
    ensure!(clusters.iter().all(|one| one.deployments == 1 && one.health() == wire::Health::Healthy), "{clusters:?}");
    ann.expect(&format!("wait --commit {defective} --bundle shop --timeout 3m"), 0, "1 of 1")?;
    ann.expect(&format!("wait --commit {failing} --bundle agent --timeout 3m"), 1, "outside your scope")?;
    tom.expect(&format!("wait --commit {failing} --timeout 1s"), 9, "")?;

    // `app` claims an object of `agent`. Tom's watch has heard nothing of the failures before that.
    fixture.team.write("app/taken.yaml", &config_map("agent", "mine"))?;
    let claiming = fixture.team.commit("claim")?;
    let mut changed = watch.read().await?;
    while status_client::is_keepalive(&changed) {
        changed = watch.read().await?;
    }
    ensure!(!changed.deployments.is_empty() || !changed.rollouts.is_empty(), "{changed:?}");
    let is_refused = |one: &wire::BundleDeployment| one.problem.contains("belongs to bundle <hidden>");
    watch
        .read_until(|seen| {
            seen.deployments.values().all(is_refused)
                && seen.clusters.values().all(|one| one.unhealthy_deployments == 1)
        })
        .await?;
    fixture.check_hidden(&[&failing, &defective, &claiming]).await?;

    check_counts(&fixture).await?;
    check_details(&fixture).await?;
    for line in [
        "explain tokyo",
        "status --cluster tokyo",
        "diff tokyo vault",
        "get events --cluster tokyo",
        "suspend tokyo --for 1m --reason r",
    ] {
        let absent = ann.expect(&line.replace("tokyo", "kyoto"), 5, "")?.1;
        ensure!(ann.expect(line, 5, "")?.1 == absent.replace("kyoto", "tokyo"), "{line} tells that the cluster exists");
    }
    for line in ["rollout pause vault", "rollout describe vault", "diff paris vault", "get events --bundle vault"] {
        let absent = ann.expect(&line.replace("vault", "tluav"), 5, "")?.1;
        ensure!(ann.expect(line, 5, "")?.1 == absent.replace("tluav", "vault"), "{line} tells that the bundle exists");
    }
    ann.expect("explain pariss", 5, "did you mean \"paris\"")?;
    ensure!(!ann.expect("status --cluster tokio", 5, "")?.1.contains("tokyo"));
    ann.expect("diff paris shop", 0, "")?;
    ann.expect("rollout retry agent", 4, "needs the role operator for all clusters of main/agent")?;
    ann.expect("suspend paris agent --for 1m --reason r", 0, "suspended")?;
    ann.expect("cluster revoke paris", 4, "requires admin")?;
    ann.expect("get audit", 4, "the whole fleet")?;
    tom.expect("suspend paris --for 1m --reason r", 4, "all sources in cluster paris")?;
    tom.expect("suspend tokyo team/app --for 1m --reason r", 0, "suspended")?;
    check_resume(&tom)?;
    check_changes_of_scope(&fixture).await
}

async fn check_counts(fixture: &Fixture) -> Result<()> {
    let caller = Caller::operator(&fixture.ann, fixture.hub.address()?)?;
    let mut client = status_client::client(&fixture.ann, fixture.hub.address()?)?;
    let total = client.get_summary(wire::GetSummaryRequest::default()).await?.into_inner().total.context("no total")?;
    ensure!((total.clusters, total.deployments) == (1, 3), "{total:?}");
    let rollouts = client.list_rollouts(wire::ListRolloutsRequest::default()).await?.into_inner().rollouts;
    ensure!(rollouts.len() == 3 && rollouts.iter().all(|one| one.clusters == 1), "{rollouts:?}");
    let probe = wire::ListRolloutsRequest { selector: "region=asia".into(), ..Default::default() };
    ensure!(client.list_rollouts(probe).await?.into_inner().total_size == 0);
    for list in ["bundles", "rollouts"] {
        let json = Cli::new(&fixture.hub.fleet, "ann").expect(&format!("get {list} -o json"), 0, "")?.0;
        let json: Json = serde_json::from_str(&json)?;
        let items = json[list].as_array().context("no list")?;
        ensure!(items.len() == 3 && items.iter().all(|one| one["clusters"] == 1), "{json}");
    }
    let request = GetCallerRequest { bundles: ["main/shop", "main/agent", "main/vault"].map(Into::into).into() };
    let roles =
        caller.call::<GetCallerResponse>("drover.access.v1.AccessService/GetCaller", request).await?.bundle_roles;
    let operable = roles.iter().filter(|(_, role)| **role == i32::from(Role::Operator)).map(|(name, _)| name);
    ensure!(operable.eq(["main/shop"]), "{roles:?}");
    Ok(())
}

/// Relabelling a cluster, changing a binding and breaking a binding all affect open watches.
async fn check_changes_of_scope(fixture: &Fixture) -> Result<()> {
    let (hub, address) = (&fixture.hub, fixture.hub.address()?);
    let mut client = status_client::client(&fixture.ann, address)?;
    let mut watch = Watch::synced(&mut client, wire::WatchRequest::default()).await?;
    hub.commit(
        "drover.yaml",
        &DECLARATIONS.replace("paris, labels: {region: europe}", "paris, labels: {region: west}"),
    )?;
    watch.read_until(|seen| *seen == status_client::Resources::default()).await?;

    let caller = Caller::operator(&fixture.ann, address)?;
    let west = "clusters: {selector: {matchLabels: {region: west}}}";
    let mistyped = west.replace("clusters", "cluster");
    for (scope, code) in [(west, Code::Unavailable), (&mistyped, Code::PermissionDenied)] {
        let follow = wire::GetFleetStatusRequest { follow: true, ..Default::default() }.encode_to_vec();
        let mut streams = vec![caller.open("drover.status.v1.StatusService/GetFleetStatus", follow).await?];
        streams.push(caller.open("drover.status.v1.StatusService/Watch", Vec::new()).await?);
        hub.commit("roles.drover.yaml", &bindings(scope))?;
        for stream in streams {
            let error = final_error(stream).await?;
            ensure!(error.code() == code, "{error}");
        }
    }
    Cli::new(&hub.fleet, "ann").expect("status", 4, "operator ann has no role")?;
    Cli::new(&hub.fleet, "tom").expect("get bundles", 0, "team/app").map(drop)
}

/// `main/agent` is suspended in Paris.
fn check_resume(tom: &Cli<'_>) -> Result<()> {
    tom.expect("suspend paris team/app --for 1m --reason r", 0, "suspended")?;
    tom.expect("resume paris team/app", 0, "resumed team/app in paris; still suspended: <hidden> in paris")?;
    tom.expect("resume paris team/app", 1, "for this cluster: <hidden> in paris").map(drop)
}
