//! Tests image policies with a real hub: the requests that a registry gets, its failures, signatures and leader changes.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tests_tools::fleet::{Fleet, Repo, bundle, program, run, wait_for, wait_for_value};
use tests_tools::process;
use tests_tools::registry::{Registry, SignatureFormat, write_credentials};
use tests_wire::access::{Cli, binding, create_operator};
use tests_wire::registry::{Answer, MockRegistry, PASSWORD, TOKEN, USER, digest};
use tests_wire::replicas::Replicas;
use tests_wire::webhook::{connect, post};

const SECRET: &str = "registry+secret";
const BUNDLE: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\n\
                      spec: {path: web, namespace: shop, targets: [{selector: {}}]}\n";

fn policy(name: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: ImagePolicy\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// Only a webhook causes another poll.
fn mock_policy(name: &str, registry: &MockRegistry, rule: &str) -> String {
    let host = registry.host();
    policy(
        name,
        &format!("repository: '{host}/acme/web', plainHttp: true, credentials: registry, interval: 24h, {rule}"),
    )
}

fn marked(policies: &[&str]) -> String {
    let lines = policies.iter().map(|name| format!("  {name}: web:0.0.1 # {{\"$imagepolicy\": \"{name}\"}}\n"));
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: web}}\ndata:\n{}", lines.collect::<String>())
}

/// A fleet that is not started, the arguments of its hub, and its credentials directory.
fn prepare(policies: &str, names: &[&str]) -> Result<(Fleet, Vec<String>, TempDir)> {
    let (fleet, dir) = (Fleet::new()?, tempfile::tempdir()?);
    write_credentials(&dir.path().join("registry"), &[("username", USER), ("password", PASSWORD)])?;
    write_credentials(dir.path(), &[("webhook", SECRET)])?;
    fleet.repo.write("drover.yaml", &format!("{BUNDLE}{policies}"))?;
    fleet.repo.write("web/web.yaml", &marked(names))?;
    let path = dir.path().display();
    let args = format!("--hooks=127.0.0.1:0\n--credentials-dir={path}\n--hook-secret-file={path}/webhook");
    Ok((fleet, args.lines().map(str::to_owned).collect(), dir))
}

fn start(fleet: &mut Fleet, args: &[String]) -> Result<()> {
    fleet.hub_args(&args.iter().map(String::as_str).chain(["--metrics=127.0.0.1:0"]).collect::<Vec<_>>());
    fleet.repo.commit("first")?;
    fleet.start_hub()
}

pub(crate) fn wait_policy(fleet: &Fleet, name: &str, state: &str, text: &str) -> Result<Json> {
    let read = || {
        let all = fleet.drover(&["get", "images", "-o", "json"]).unwrap_or_default();
        let all: Json = serde_json::from_str(&all).unwrap_or_default();
        Ok(all["images"]
            .as_array()
            .into_iter()
            .flatten()
            .find(|one| one["policy"] == name)
            .cloned()
            .unwrap_or_default())
    };
    let is_reached = |one: &Json| one["state"] == state && one.to_string().contains(text);
    wait_for_value(&format!("{name} to be {state} with {text}"), read, is_reached).with_context(|| fleet.hub_log())
}

fn hook(fleet: &Fleet, query: &str, body: &Json) -> Result<(u16, Json)> {
    let mut stream = connect(fleet.hooks()?.trim_start_matches("http://").parse()?)?;
    post(&mut stream, &format!("/hooks/registry?{query}"), "", &body.to_string())
}

/// Sends Docker Hub's webhook until a leader accepts it.
fn notify(fleet: &Fleet) -> Result<()> {
    let send = || hook(fleet, &format!("token={SECRET}"), &json!({"repository": {"repo_name": "acme/web"}}));
    wait_for_value("a triggered poll", send, |(_, reply)| reply["sources"] == json!(["main"])).map(drop)
}

fn head(fleet: &Fleet) -> Result<String> {
    Ok(fleet.repo.git(&["rev-parse", "main"])?.trim().to_owned())
}

fn commits(fleet: &Fleet) -> Result<usize> {
    Ok(fleet.repo.git(&["rev-list", "main"])?.lines().count())
}

#[test]
#[ignore = "slow end-to-end test"]
fn requests_depend_on_the_list_pages_and_not_on_the_clusters() -> Result<()> {
    let registry = MockRegistry::start((0..10_000).map(|patch| format!("1.0.{patch}")))?;
    let policies = mock_policy("web", &registry, "semver: 1.x") + &mock_policy("job", &registry, "semver: '>=1.0.5'");
    let (mut fleet, args, _dir) = prepare(&policies, &["web", "job"])?;
    let clusters = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    let declare = |name| format!("apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n");
    fleet.repo.write("clusters.drover.yaml", &clusters.map(declare).join("---\n"))?;
    start(&mut fleet, &args)?;
    wait_policy(&fleet, "main/web", "upToDate", "1.0.9999")?;
    let first = registry.take_requests();
    let count = |requests: &[String], text: &str| requests.iter().filter(|line| line.contains(text)).count();
    // The first list request is answered with the challenge.
    ensure!((first.len(), count(&first, "/tags/list"), count(&first, "/token")) == (13, 11, 1), "{first:#?}");

    for (tag, joining) in [("1.1.0", 0..1), ("1.2.0", 1..10)] {
        fleet.join_all(&clusters[joining.clone()])?;
        let before = commits(&fleet)?;
        registry.state().tags[5_000] = tag.into();
        notify(&fleet)?;
        wait_policy(&fleet, "main/job", "upToDate", tag)?;
        let head = head(&fleet)?;
        let runs = |status: &Json, name| {
            bundle(status, name, "main/web").is_some_and(|one| one["commit"] == *head && one["sync"] == "Applied")
        };
        fleet.wait("the image on all clusters", |status| {
            clusters[..joining.end].iter().all(|name| runs(status, *name))
        })?;
        let requests = registry.take_requests();
        ensure!(requests.len() == 11 && count(&requests, "GET /v2/acme/web/tags/list") == 10, "{requests:#?}");
        ensure!(requests[10] == format!("HEAD /v2/acme/web/manifests/{tag}"), "{requests:#?}");
        ensure!(commits(&fleet)? == before + 1, "both policies share one commit");
        let image = format!("{}/acme/web:{tag}@{}", registry.host(), digest(tag));
        ensure!(
            fleet.repo.git(&["show", "main:web/web.yaml"])? == marked(&["web", "job"]).replace("web:0.0.1", &image)
        );
    }
    let table = fleet.drover(&["get", "images"])?;
    let row: Vec<&str> = table.lines().last().context("no row")?.split_whitespace().collect();
    ensure!(row[0] == "main/web" && row[2..5] == ["1.2.0", "1.2.0", "UpToDate"], "{table}");

    ensure!(hook(&fleet, "token=wrong", &json!({}))?.0 == 401);
    let other = hook(&fleet, &format!("token={SECRET}"), &json!({"repository": "acme/other"}))?;
    ensure!(other.1["outcome"] == "unmatched", "{other:?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn failing_registry_changes_nothing_and_is_reported() -> Result<()> {
    let (registry, other) = (MockRegistry::start(["1.0.0", "1.1.0"])?, MockRegistry::start(["1.9.0"])?);
    let (mut fleet, args, _dir) = prepare(&mock_policy("web", &registry, "semver: 1.x"), &["web"])?;
    start(&mut fleet, &args)?;
    wait_policy(&fleet, "main/web", "upToDate", "1.1.0")?;
    let (before, elsewhere) = (head(&fleet)?, format!("http://{}/v2/acme/web/tags/list", other.host()));
    let tags = |tags: Json| json!({"tags": tags}).to_string();
    let faults: [(Answer, &str, &str); 9] = [
        ((200, String::new(), tags(Json::Null)), "error", "has no tags"),
        ((200, String::new(), tags(json!(["1.0.0"]))), "ahead", "web/web.yaml:5 has 1.1.0"),
        ((200, String::new(), "<html>".into()), "error", "other than a list of tags"),
        ((200, format!("link: <{elsewhere}>; rel=next\r\n"), tags(json!(["1.2.0"]))), "error", "another host"),
        ((200, "link: <list>; rel=\"next\"\r\n".into(), tags(json!(["1.2.0"]))), "error", "already sent"),
        ((307, format!("location: {elsewhere}\r\n"), String::new()), "error", "denied access"),
        ((500, String::new(), String::new()), "error", "status 500"),
        ((503, "retry-after: 1\r\n".into(), String::new()), "error", "(status 503); the next poll is in 1 s"),
        (
            (
                429,
                "date: Mon, 01 Jun 2026 10:00:00 GMT\r\nretry-after: Mon, 01 Jun 2026 10:00:02 GMT\r\n".into(),
                String::new(),
            ),
            "error",
            "the next poll is in 2 s",
        ),
    ];
    for (answer, state, text) in faults {
        registry.state().fault = Some(("/tags/list", Some(answer)));
        notify(&fleet)?;
        let shown = wait_policy(&fleet, "main/web", state, text)?;
        ensure!(shown["current_tags"] == json!(["1.1.0"]) && head(&fleet)? == before, "{shown:#}");
    }
    let redirected = other.state().requests.clone();
    ensure!(!redirected.is_empty() && redirected.iter().all(|one| one.authorization.is_none()), "{redirected:?}");
    let metrics = format!("{}/metrics", fleet.endpoint("metrics")?);
    let read = || Ok(tests_tools::web_client::WebClient::new(&[])?.get(&metrics)?.text);
    wait_for_value("the metric", read, |text| text.contains("image_policies{source=\"main\",state=\"error\"} 1"))?;

    registry.state().tags.push("1.2.0".into());
    registry.state().fault = None;
    notify(&fleet)?;
    wait_policy(&fleet, "main/web", "upToDate", "1.2.0")?;
    ensure!(commits(&fleet)? == 3 && !fleet.hub_log().contains(PASSWORD) && !fleet.hub_log().contains(TOKEN));
    Ok(())
}

#[test]
#[ignore = "needs a registry"]
fn only_signed_images_are_committed() -> Result<()> {
    let mut registry = Registry::start(None)?;
    let (key, _) = (json!(registry.generate_key("release")?), registry.generate_key("stranger")?);
    let common = format!("repository: '{}/acme/web', credentials: real, interval: 24h", registry.host());
    let policies = policy("web", &format!("{common}, semver: 1.x, cosignKey: {key}"))
        + &policy("latest", &format!("{common}, tag: latest"));
    let (mut fleet, args, dir) = prepare(&policies, &["web", "latest"])?;
    registry.write_credentials(&dir.path().join("real"))?;
    let one = registry.push("acme/web:1.0.0", "one")?;
    registry.sign(&format!("acme/web@{one}"), "release", SignatureFormat::Tag)?;
    registry.tag("acme/web:1.0.0", "latest")?;
    start(&mut fleet, &args)?;
    wait_policy(&fleet, "main/web", "upToDate", &one)?;
    wait_policy(&fleet, "main/latest", "upToDate", &one)?;

    // An index with a stranger's signature, and with a copy of another image's valid one.
    registry.push("acme/web:arm", "two")?;
    let two = registry.push_index("acme/web:latest", &["acme/web:1.0.0", "acme/web:arm"])?;
    registry.sign(&format!("acme/web@{two}"), "stranger", SignatureFormat::Bundle)?;
    let signature_tag = |digest: &str| format!("{}.sig", digest.replace(':', "-"));
    registry.tag(&format!("acme/web:{}", signature_tag(&one)), &signature_tag(&two))?;
    registry.tag("acme/web:latest", "1.1.0")?;
    notify(&fleet)?;
    wait_policy(&fleet, "main/web", "unsigned", &two)?;
    wait_policy(&fleet, "main/latest", "upToDate", &two)?;
    let file = fleet.repo.git(&["show", "main:web/web.yaml"])?;
    ensure!(file.contains(&format!("web:1.0.0@{one}")) && file.contains(&format!("web:latest@{two}")), "{file}");

    registry.sign(&format!("acme/web@{two}"), "release", SignatureFormat::Bundle)?;
    notify(&fleet)?;
    wait_policy(&fleet, "main/web", "upToDate", &two)?;
    ensure!(fleet.repo.git(&["show", "main:web/web.yaml"])?.contains(&format!("web:1.1.0@{two}")));

    write_credentials(&dir.path().join("real"), &[("password", "wrong")])?;
    notify(&fleet)?;
    wait_policy(&fleet, "main/web", "error", "that credentials real may pull")?;
    registry.stop();
    notify(&fleet)?;
    wait_policy(&fleet, "main/web", "error", "cannot reach")?;
    ensure!(commits(&fleet)? == 4);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn leader_change_neither_loses_nor_repeats_a_commit() -> Result<()> {
    let registry = MockRegistry::start(["1.0.0"])?;
    let (fleet, args, _dir) = prepare(&mock_policy("web", &registry, "semver: 1.x"), &["web"])?;
    let mut hub = Replicas::start_in(fleet, 3, &args.iter().map(String::as_str).collect::<Vec<_>>())?;
    wait_policy(&hub.fleet, "main/web", "upToDate", "1.0.0")?;

    // The leader dies after it has seen the tag, and the webhook is not sent again.
    registry.state().fault = Some(("/manifests/1.1.0", None));
    registry.state().tags.push("1.1.0".into());
    notify(&hub.fleet)?;
    wait_for("the request", || Ok(registry.take_requests().iter().any(|line| line.ends_with("1.1.0"))))?;
    let leader = hub.leader()?;
    hub.kill(leader);
    registry.state().fault = None;
    wait_policy(&hub.fleet, "main/web", "upToDate", "1.1.0")?;
    hub.start_replica(leader)?;
    hub.wait_converged()?;

    // A follower forwards webhooks and status queries.
    registry.state().tags.push("1.2.0".into());
    notify(&hub.fleet)?;
    let mut context: Json = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    for member in hub.members()? {
        context["addresses"] = json!([member["address"]]);
        std::fs::write(hub.fleet.context(), context.to_string())?;
        wait_policy(&hub.fleet, "main/web", "upToDate", "1.2.0")?;
    }
    hub.update_context_addresses()?;

    // The next leader finds the commit already made.
    hub.kill(hub.leader()?);
    wait_policy(&hub.fleet, "main/web", "upToDate", "1.2.0")?;
    ensure!(commits(&hub.fleet)? == 4, "{}", hub.fleet.repo.git(&["log", "main"])?);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn team_updates_and_sees_only_its_own_source() -> Result<()> {
    let registry = MockRegistry::start(["1.0.0", "2.0.0"])?;
    let (mut fleet, args, _dir) = prepare(&mock_policy("web", &registry, "semver: 1.x"), &["web"])?;
    let team = Repo::new(fleet.dir().join("team"))?;
    let denied = mock_policy("job", &registry, "semver: 1.x").replace("acme/web", "private/job");
    team.write("drover.yaml", &(mock_policy("web", &registry, "semver: 2.x") + &denied))?;
    team.write("app.yaml", &marked(&["web", "job"]))?;
    team.commit("first")?;
    let allowed = json!({"name": format!("{}/acme/*", registry.host()), "credentials": "registry", "plainHttp": true});
    let source = json!({"url": team.dir(), "may": {"namespaces": [], "images": {"repositories": [allowed]}}});
    let source = format!("apiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: team}}\nspec: {source}\n");
    fleet.repo.write("team.drover.yaml", &(source + &binding("team", "viewer", "Operator tom", "sources: [team]")))?;
    start(&mut fleet, &args)?;
    wait_policy(&fleet, "main/web", "upToDate", "1.0.0")?;
    wait_policy(&fleet, "team/web", "upToDate", "2.0.0")?;
    fleet.wait("the defect", |status| status["sources"].to_string().contains("may not watch"))?;
    let image = format!("web: {}/acme/web:2.0.0@{}", registry.host(), digest("2.0.0"));
    ensure!(team.git(&["show", "main:app.yaml"])? == marked(&["web", "job"]).replace("web: web:0.0.1", &image));
    ensure!(!registry.take_requests().iter().any(|line| line.contains("private")));

    create_operator(&fleet, "tom", "none")?;
    let tom = Cli::new(&fleet, "tom");
    wait_for("the binding", || Ok(tom.expect("whoami", 0, "")?.0.contains("team")))?;
    let (table, _) = tom.expect("get images", 0, "team/web")?;
    ensure!(table.lines().count() == 2, "{table}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn lint_reports_invalid_policies_and_markers() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = Repo::new(dir.path().into())?;
    let policies = policy("web", "repository: nginx, semver: 1.x") + &policy("idle", "repository: nginx, tag: stable");
    repo.write("drover.yaml", &format!("{BUNDLE}{policies}"))?;
    repo.write("web/web.yaml", &marked(&["web", "wbe"]))?;
    let lint = || {
        let mut command = Command::new(program("drover")?);
        command.current_dir(repo.dir()).arg("lint");
        anyhow::Ok(command)
    };
    let notes = run(lint()?)?;
    ensure!(
        notes.contains("ImagePolicy idle updates nothing") && !notes.contains("ImagePolicy web updates"),
        "{notes}"
    );
    ensure!(notes.lines().any(|line| line.contains("web/web.yaml:6") && line.contains("wbe")), "{notes}");
    repo.write("drover.yaml", &format!("{BUNDLE}{}", policy("web", "repository: 'nginx:1', semver: 1.x")))?;
    let output = process::output(lint()?)?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.code() == Some(1) && text.contains("drover.yaml:9") && text.contains("must not have a tag"),
        "{text}"
    );
    Ok(())
}
