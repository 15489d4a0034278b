//! Tests `ListObjects`, `ListObjectTree`, `GetObject` and `drover get objects` with real hubs and spokes.

use anyhow::{Result, bail, ensure};
use proto_model::delta::{ToHub, ToSpoke};
use proto_model::query::{Answer, Capabilities, Query, Question};
use proto_model::{GroupKind, Health, Identity, limits};
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{ListObjectsRequest, ListObjectsResponse};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, bundle, wait_for};
use tests_tools::process::{self, Process};
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::spoke::Spoke;
use tests_wire::web::WebHub;
use tonic::{Code, Status};

const SECRET: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: hunter2}\n";

const CHECK: &str = "\
apiVersion: drover.dev/v1alpha1
kind: HealthCheck
metadata: {name: config}
spec:
  apiVersion: v1
  kind: ConfigMap
  healthy: object.data.key == 'good'
  degraded: object.data.key == 'broken'
";

/// Runs `drover get objects` and returns its exit code and all its output.
fn get_objects(fleet: &Fleet, args: &[&str]) -> Result<(Option<i32>, String)> {
    let mut command = fleet.command("drover");
    command.args(["get", "objects"]).args(args).env("DROVER_CONTEXT", fleet.context());
    let output = process::output(command)?;
    Ok((output.status.code(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn expect_failure(fleet: &Fleet, args: &[&str], code: i32, cause: &str) -> Result<()> {
    let (actual, text) = get_objects(fleet, args)?;
    ensure!(actual == Some(code) && text.contains(cause), "{args:?} exited with {actual:?}: {text}");
    Ok(())
}

async fn list(hub: &Hub, bundle: &str, page_size: i32, page_token: &str) -> Result<ListObjectsResponse, Status> {
    let request =
        ListObjectsRequest { cluster: "a".into(), bundle: bundle.into(), page_size, page_token: page_token.into() };
    let mut client = StatusServiceClient::new(hub.channel(Some(&hub.admin())).unwrap());
    Ok(client.list_objects(request).await?.into_inner())
}

#[test]
#[ignore = "slow end-to-end test"]
fn lists_objects_worst_first_without_content() -> Result<()> {
    let maps =
        [("a", "good"), ("b", "slow"), ("c", "broken")].map(|(name, value)| config_map(name, value)).join("---\n");
    let declarations = format!("{DECLARATIONS}---\n{CHECK}");
    let mut hub =
        Hub::start_with(&[("drover.yaml", &declarations), ("web/maps.yaml", &maps), ("web/secret.yaml", SECRET)])?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait("the bundle is applied and Degraded", |status| {
        bundle(status, "a", "main/web").is_some_and(|web| web["sync"] == "Applied" && web["health"] == "Degraded")
    })?;

    let table = hub.fleet.drover(&["get", "objects", "a", "web"])?;
    let rows: Vec<String> =
        table.lines().map(|line| line.split_whitespace().take(4).collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "KIND NAMESPACE NAME HEALTH",
        "ConfigMap shop c Degraded",
        "ConfigMap shop b Progressing",
        "ConfigMap shop a Healthy",
        "Secret shop login Healthy",
    ];
    ensure!(rows == expected && table.contains("degraded because `object.data.key == 'broken'`"), "{table}");
    ensure!(!table.contains("hunter2") && !table.contains("aHVudGVyMg"), "{table}");
    let unhealthy: Json =
        serde_json::from_str(&hub.fleet.drover(&["get", "objects", "a", "web", "--unhealthy", "-o", "json"])?)?;
    let names: Vec<_> = unhealthy["objects"].as_array().into_iter().flatten().map(|object| &object["name"]).collect();
    ensure!(names == ["c", "b"] && unhealthy["total"] == 4, "{unhealthy}");

    check_details(&hub.fleet)?;
    expect_failure(&hub.fleet, &["z"], 5, "not found")?;
    expect_failure(&hub.fleet, &["z", "web"], 5, "not found")?;
    expect_failure(&hub.fleet, &["a", "wbe"], 5, "does not run bundle")?;
    hub.fleet.kill_spoke("a");
    hub.fleet.wait("the spoke disconnects", |status| status["clusters"][0]["connected"] == false)?;
    let questions: [&[&str]; 4] = [&["a", "web"], &["a"], &["a", "web", "--tree"], &["a", "web", "cm/a"]];
    questions.iter().try_for_each(|args| expect_failure(&hub.fleet, args, 8, "is not connected"))?;

    let mut command = hub.fleet.command("drover-spoke");
    command.args(["--cluster", "a", "--memory", "--ask", "none", "--dir"]).arg(hub.fleet.spoke_dir("a"));
    let _spoke = Process::start("a", command, &hub.fleet.dir().join("declining.log"))?;
    hub.fleet.wait("the spoke connects", |status| status["clusters"][0]["connected"] == true)?;
    questions.iter().try_for_each(|args| expect_failure(&hub.fleet, args, 8, "--ask none"))
}

fn check_details(fleet: &Fleet) -> Result<()> {
    let get = |args: &[&str]| fleet.drover(&[&["get", "objects", "a"], args].concat());
    let first_words =
        |text: String| text.lines().filter_map(|line| line.split(' ').next()).collect::<Vec<_>>().join(" ");
    assert_eq!(first_words(get(&["--unhealthy"])?), "BUNDLE main/web main/web");
    assert_eq!(first_words(get(&["--tree", "--unhealthy"])?), "main/web OBJECT ConfigMap/c ConfigMap/b");
    ensure!(get(&["web", "cm/c", "--manifest"])?.contains("\n  key: broken\n"));
    let secret: Json = serde_json::from_str(&get(&["web", "secret/login", "-n", "shop", "-o", "json"])?)?;
    ensure!(secret["manifest"]["data"] == json!({"password": "***"}) && secret["gaps"] == json!([]), "{secret}");
    expect_failure(fleet, &["a", "web", "namespace/kube-system"], 5, "does not belong to main/web")?;
    expect_failure(fleet, &["a", "web", "login"], 2, "expected KIND/NAME")
}

#[test]
#[ignore = "slow end-to-end test"]
fn trees_are_paged_and_stay_within_the_callers_scope() -> Result<()> {
    let mut web = WebHub::start()?;
    let binding = "apiVersion: drover.dev/v1alpha1\nkind: RoleBinding\nmetadata: {name: eve}\n\
                   spec: {role: viewer, subjects: [{kind: Token, name: eve}], clusters: {selector: {matchLabels: {team: eve}}}}\n";
    let fleet = &mut web.hub.fleet;
    fleet.repo.write("drover.yaml", &DECLARATIONS.replace("{name: a}", "{name: a, labels: {team: eve}}"))?;
    fleet.repo.write("eve.drover.yaml", binding)?;
    fleet.repo.write("web/secret.yaml", SECRET)?;
    let commit = fleet.repo.commit("Add a Secret")?;
    fleet.join_all(&["a", "b"])?;
    fleet.drover(&["wait", "--commit", &commit, "--timeout", "3m"])?;
    let token = web.api_token("eve", "ROLE_UNSPECIFIED")?;
    let call = |method: &str, request| web.call(&token, &format!("status.v1.StatusService/{method}"), &request);

    let page = |token: &Json| {
        call("ListObjectTree", json!({"cluster": "a", "bundle": "web", "pageSize": 1, "pageToken": token}))
    };
    let first = page(&json!(""))?.1;
    let second = page(&first["nextPageToken"])?.1;
    ensure!(first["nodes"][0]["object"]["name"] == "web" && first["totalSize"] == 2, "{first}");
    ensure!(second["nodes"][0]["object"]["name"] == "login", "{second}");
    ensure!(call("ListObjectTree", json!({"cluster": "b", "bundle": "web"}))?.0 == 404);
    for (cluster, status) in [("a", 200), ("b", 404)] {
        let request = json!({"cluster": cluster, "bundle": "web", "object": {"kind": "Secret", "name": "login"}});
        ensure!(call("GetObject", request)?.0 == status);
        let path = format!("/clusters/{cluster}/object?bundle=main/web&kind=Secret&name=login");
        let page = web.sign_in_with(&token)?.get(&format!("{}{path}", web.url))?;
        ensure!(page.status == status && page.text.contains("password:") == (status == 200), "{page:?}");
        ensure!(!page.text.contains("aHVudGVyMg"), "{page:?}");
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn every_replica_answers() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a"])?;
    let mut context: Json = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    for replica in hub.members()? {
        context["addresses"] = json!([replica["address"]]);
        std::fs::write(hub.fleet.context(), context.to_string())?;
        // A replica learns of another's streams with a delay.
        wait_for("the replica lists the object", || {
            let (code, text) = get_objects(&hub.fleet, &["a", "web"])?;
            Ok(code == Some(0) && text.contains("ConfigMap") && text.contains("Healthy"))
        })?;
        hub.fleet.drover(&["diff", "a", "web"])?;
        ensure!(get_objects(&hub.fleet, &["a", "web", "cm/web", "--manifest"])?.1.contains("key: one"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn old_spoke_is_not_asked_and_a_new_one_is_paged() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, _old_stream) = Spoke::attached(&hub, "a").await?;
    let error = list(&hub, "web", 0, "").await.unwrap_err();
    ensure!(error.code() == Code::FailedPrecondition && error.message().contains("upgrade it"), "{error}");
    expect_failure(&hub.fleet, &["a", "web", "--tree"], 8, "too old to support object tree")?;

    spoke.hello.queries = Capabilities::all();
    check_paging(&hub, &mut spoke).await
}

async fn check_paging(hub: &Hub, spoke: &mut Spoke) -> Result<()> {
    let mut stream = spoke.connect(hub).await?;
    let Some(ToSpoke::Welcome { session_token, .. }) = stream.next().await? else { bail!("expected a Welcome") };
    spoke.hello.session_token = session_token;
    let identity =
        |n| Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: format!("{n:05}") };
    let objects: Vec<_> = (0..limits::VARIANT_OBJECTS_MAX).map(identity).collect();
    let _answers = tokio::spawn(async move {
        while let Ok(Some(message)) = stream.next().await {
            let ToSpoke::Query { id, query: Query { question: Question::Objects(query), .. } } = message else {
                continue;
            };
            let health = |object: &Identity| if object.name == "09999" { Health::Degraded } else { Health::Healthy };
            let page = query.select(objects.iter().map(|object| (object, health(object), "")));
            stream.send(&ToHub::Answer { id, result: Ok(Answer::Objects(page)) }).await;
        }
    });

    let first = list(hub, "web", 0, "").await?;
    ensure!((first.objects.len(), first.total_size, &*first.objects[0].name) == (100, 10_000, "09999"), "{first:?}");
    let second = list(hub, "web", i32::MAX, &first.next_page_token).await?;
    ensure!((second.objects.len(), &*second.objects[0].name) == (limits::PAGE_ITEMS_MAX, "00099"));
    for (bundle, size, token) in [("", 0, ""), ("web", -1, ""), ("web", 0, "??"), ("other", 0, &*first.next_page_token)]
    {
        let error = list(hub, bundle, size, token).await.unwrap_err();
        ensure!(error.code() == Code::InvalidArgument, "{error}");
    }
    let all: Json = serde_json::from_str(&hub.fleet.drover(&["get", "objects", "a", "web", "-o", "json"])?)?;
    ensure!(all["objects"].as_array().map(Vec::len) == Some(limits::VARIANT_OBJECTS_MAX));
    Ok(())
}
