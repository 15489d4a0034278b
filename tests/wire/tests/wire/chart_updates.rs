//! Tests chart updates end to end: a real registry, a repository that Helm indexes, and Gitea with pull requests.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use proto_model::Digest;
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, run, wait_for_value};
use tests_tools::gitea::{Gitea, USER};
use tests_tools::registry::{Registry, SignatureFormat, write_credentials};
use tests_tools::{Program, tools};

use crate::images::wait_policy;

const HEADER: &str = "---\napiVersion: drover.dev/v1alpha1";

/// Serves a folder until the test process exits.
fn serve(folder: PathBuf) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(respond(stream, &folder))));
    Ok(url)
}

fn respond(mut stream: TcpStream, folder: &Path) -> Result<()> {
    let head: Vec<String> =
        BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let path = head.first().and_then(|line| line.split(' ').nth(1)).context("no request")?;
    let (status, body) = fs::read(folder.join(&path[1..])).map_or((404, Vec::new()), |body| (200, body));
    write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len())?;
    Ok(stream.write_all(&body)?)
}

fn helm(dir: &Path, args: &[&str]) -> Result<()> {
    let mut command = Command::new(tools::program(Program::Helm)?);
    command.args(args).current_dir(dir);
    run(command).map(drop)
}

/// Packages a chart into the fleet's folder `published`, and indexes that.
fn publish(fleet: &Fleet, name: &str, version: &str, value: &str) -> Result<PathBuf> {
    let chart = fleet.dir().join("chart");
    fs::create_dir_all(chart.join("templates"))?;
    fs::write(chart.join("Chart.yaml"), format!("apiVersion: v2\nname: {name}\nversion: {version}\n"))?;
    let object = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{a: {value}}}\n");
    fs::write(chart.join("templates/a.yaml"), object)?;
    helm(fleet.dir(), &["package", "chart", "-d", "published"])?;
    helm(fleet.dir(), &["repo", "index", "published"])?;
    Ok(fleet.dir().join(format!("published/{name}-{version}.tgz")))
}

fn version_line(policy: &str) -> String {
    format!("version: 1.0.0 # {{\"$imagepolicy\": \"{policy}\"}}")
}

fn declare_bundle(fleet: &Fleet, name: &str, rest: &str) -> Result<()> {
    let spec = format!("spec:\n  namespace: {name}\n  targets: [{{selector: {{}}}}]\n{rest}\n");
    fleet
        .repo
        .write(&format!("{name}/drover.yaml"), &format!("{HEADER}\nkind: Bundle\nmetadata: {{name: {name}}}\n{spec}"))
}

/// A bundle of the chart and a policy for it.
fn declare(fleet: &Fleet, name: &str, field: &str, mut policy: Json) -> Result<()> {
    let lines = [
        format!("{field}: {}", policy["repository"]),
        format!("chart: {name}"),
        format!("credentials: {}", policy["credentials"]),
        version_line(name),
    ];
    declare_bundle(fleet, name, &format!("  render:\n    helm:\n      {}", lines.join("\n      ")))?;
    (policy["chart"], policy["semver"], policy["interval"]) = (name.into(), "1.x".into(), "1s".into());
    let text = format!("{HEADER}\nkind: ImagePolicy\nmetadata: {{name: {name}}}\nspec: {policy}\n");
    fleet.repo.write(&format!("{name}.drover.yaml"), &text)
}

fn logins_flag(fleet: &Fleet) -> String {
    format!("--credentials-dir={}/logins", fleet.dir().display())
}

fn fleet() -> Result<Fleet> {
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    fleet.hub_args(&[&logins_flag(&fleet)]);
    fleet.repo.write("drover.yaml", &format!("{HEADER}\nkind: Cluster\nmetadata: {{name: a}}\n"))?;
    Ok(fleet)
}

/// Downloads every chart again, and returns the changes to the lock.
fn relock(fleet: &Fleet) -> Result<String> {
    let mut command = fleet.command("drover");
    command.args(["lock", "--update"]).arg(fleet.repo.dir()).arg("--helm").arg(tools::program(Program::Helm)?);
    command.arg(logins_flag(fleet)).env("XDG_CACHE_HOME", fleet.dir().join("cache"));
    run(command)
}

/// Waits for the one commit after `before`, which must change these files and roll out. Returns it.
fn expect_update(fleet: &Fleet, before: &str, name: &str, version: &str, files: &str) -> Result<String> {
    wait_policy(fleet, &format!("main/{name}"), "upToDate", &format!("[\"{version}\"]"))?;
    let log = fleet.repo.git(&["log", "--format=%s", "--name-only", &format!("{before}..")])?;
    ensure!(log.split_whitespace().eq(format!("Update {name} to {version} {files}").split(' ')), "{log}");
    let commit = fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    fleet.wait_settled(&commit)?;
    let versions = || fleet.drover(&["get", "versions", "-o", "json"]);
    wait_for_value("the new chart to run", versions, |text| text.contains(&format!("{name}-{version}")))?;
    let changes = relock(fleet)?;
    ensure!(changes.is_empty(), "`drover lock` disagrees: {changes}");
    Ok(commit)
}

#[test]
#[ignore = "needs a registry and Helm"]
fn commits_version_and_pin_together_and_ignores_an_overwritten_version() -> Result<()> {
    let (mut fleet, registry) = (fleet()?, Registry::start(None)?);
    let (url, oci) = (serve(fleet.dir().join("published"))?, format!("oci://{}/charts", registry.host()));
    let key = registry.generate_key("release")?;
    let sign = |manifest: String| registry.sign(&format!("charts/api@{manifest}"), "release", SignatureFormat::Tag);
    registry.write_credentials(&fleet.dir().join("logins/registry"))?;
    registry.push_chart("api:1.0.0", &publish(&fleet, "api", "1.0.0", "first")?)?;
    for version in ["1.0.0", "1.9.0-rc.1", "2.0.0"] {
        publish(&fleet, "web", version, "first")?;
    }
    declare(&fleet, "api", "oci", json!({"repository": oci, "credentials": "registry", "cosignKey": key}))?;
    declare(&fleet, "web", "repo", json!({"repository": url}))?;
    let entry = format!("- name: web\n  {}\n  repo", version_line("web"));
    declare_bundle(&fleet, "inflated", "")?;
    fleet.repo.write("inflated/kustomization.yaml", &format!("helmCharts:\n{entry}: {url}\n"))?;
    declare_bundle(&fleet, "parent", "")?;
    let entry = entry.replace("  repo", "  repository");
    fleet.repo.write(
        "parent/Chart.yaml",
        &format!("apiVersion: v2\nname: parent\nversion: 1.0.0\ndependencies:\n{entry}: {url}/\n"),
    )?;
    relock(&fleet)?;
    let first = fleet.repo.commit("first")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&first)?;
    wait_policy(&fleet, "main/web", "upToDate", &format!("{url}/web"))?;

    let manifest = registry.push_chart("api:1.1.0_up2", &publish(&fleet, "api", "1.1.0+up2", "second")?)?;
    wait_policy(&fleet, "main/api", "unsigned", "1.1.0+up2")?;
    publish(&fleet, "web", "1.1.0", "second")?;
    let files = "drover.lock inflated/kustomization.yaml parent/Chart.yaml web/drover.yaml";
    let second = expect_update(&fleet, &first, "web", "1.1.0", files)?;
    sign(manifest)?;
    let third = expect_update(&fleet, &second, "api", "1.1.0+up2", "api/drover.yaml drover.lock")?;

    publish(&fleet, "web", "1.1.0", "overwritten")?;
    sign(registry.push_chart("api:1.1.0_up2", &publish(&fleet, "api", "1.1.0+up2", "overwritten")?)?)?;
    wait_policy(&fleet, "main/web", "error", "1.1.0 was overwritten")?;
    fleet.kill_hub();
    fleet.start_hub()?;
    wait_policy(&fleet, "main/web", "error", "1.1.0 was overwritten")?;
    wait_policy(&fleet, "main/api", "error", "1.1.0+up2 was overwritten")?;
    fleet.wait_settled(&third)?;

    registry.push("charts/api:1.2.0", "an image")?;
    wait_policy(&fleet, "main/api", "error", "something other than a Helm chart")?;
    let index = fleet.dir().join("published/index.yaml");
    fs::write(fleet.dir().join("published/web-1.2.0.tgz"), "<html>Sign in</html>")?;
    fs::write(&index, fs::read_to_string(&index)?.replace("1.9.0-rc.1", "1.2.0"))?;
    wait_policy(&fleet, "main/web", "error", "is not a chart archive")?;
    ensure!(fleet.repo.git(&["rev-parse", "HEAD"])?.trim() == third);
    Ok(())
}

#[test]
#[ignore = "needs Gitea and Helm"]
fn opens_one_pull_request_for_a_private_chart_repository() -> Result<()> {
    let (mut fleet, gitea) = (fleet()?, Gitea::start()?);
    let (remote, login) = (gitea.https("fleet"), fleet.dir().join("logins/gitea"));
    gitea.api("PATCH", &format!("admin/users/{USER}"), &json!({"login_name": USER, "visibility": "private"}))?;
    gitea.create("fleet")?;
    write_credentials(&login, &[("username", USER), ("token", gitea.token()), ("ca.pem", gitea.ca())])?;
    let upload = |fleet: &Fleet, version: &str, value: &str| -> Result<String> {
        let archive = fs::read(publish(fleet, "web", version, value)?)?;
        let digest = Digest::of(&archive).to_string();
        gitea.upload(&format!("api/packages/{USER}/helm/api/charts"), archive).map(|()| digest)
    };
    upload(&fleet, "1.0.0", "first")?;
    let url = format!("https://{}/api/packages/{USER}/helm", gitea.host());
    let git = json!({"branch": "charts", "pullRequest": true, "forge": "gitea"});
    declare(&fleet, "web", "repo", json!({"repository": url, "credentials": "gitea", "git": git}))?;
    relock(&fleet)?;
    fleet.repo.commit("first")?;
    gitea.git(fleet.repo.dir(), &["push", "-q", &remote, "main"])?;
    fleet.follow(&remote);
    fleet.hub_args(&[&logins_flag(&fleet), "--credentials=gitea"]);
    upload(&fleet, "1.1.0", "second")?;
    fleet.start_hub()?;
    wait_policy(&fleet, "main/web", "pullRequestOpen", "pulls/1 to deploy 1.1.0")?;

    let pulls = format!("repos/{USER}/fleet/pulls");
    gitea.api("PATCH", &format!("{pulls}/1"), &json!({"state": "closed"}))?;
    wait_policy(&fleet, "main/web", "declined", "pulls/1")?;
    gitea.api("DELETE", &format!("packages/{USER}/helm/web/1.1.0"), &Json::Null)?;
    wait_policy(&fleet, "main/web", "declined", &upload(&fleet, "1.1.0", "overwritten")?)?;

    let digest = upload(&fleet, "1.2.0", "third")?;
    wait_policy(&fleet, "main/web", "pullRequestOpen", "pulls/2 to deploy 1.2.0")?;
    // Gitea checks a pull request in the background.
    let merge = || Ok(gitea.api("POST", &format!("{pulls}/2/merge"), &json!({"Do": "squash"})));
    wait_for_value("the merge", merge, Result::is_ok)??;
    wait_policy(&fleet, "main/web", "upToDate", "[\"1.2.0\"]")?;
    gitea.git(fleet.repo.dir(), &["pull", "-q", &remote, "main"])?;
    let diff = fleet.repo.git(&["show"])?;
    ensure!(diff.contains(&format!("{digest}\"}}")) && diff.contains("+      version: 1.2.0 #"), "{diff}");
    ensure!(relock(&fleet)?.is_empty() && !fleet.hub_log().contains(gitea.token()));
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn a_policy_updates_only_the_version_of_a_marked_override() -> Result<()> {
    let mut fleet = fleet()?;
    let url = serve(fleet.dir().join("published"))?;
    for version in ["0.9.0", "1.0.0"] {
        publish(&fleet, "web", version, "first")?;
    }
    declare(&fleet, "web", "repo", json!({"repository": url}))?;
    let own = format!("  render: {{helm: {{repo: '{url}', chart: web, version: 0.9.0}}}}");
    declare_bundle(
        &fleet,
        "web",
        &format!("{own}\n  overrides:\n  - selector: {{}}\n    helm:\n      {}", version_line("web")),
    )?;
    relock(&fleet)?;
    let first = fleet.repo.commit("first")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&first)?;
    publish(&fleet, "web", "1.1.0", "second")?;
    expect_update(&fleet, &first, "web", "1.1.0", "drover.lock web/drover.yaml")?;
    let lock = fs::read_to_string(fleet.repo.dir().join("drover.lock"))?;
    ensure!(lock.contains("0.9.0") && !lock.contains("1.0.0"), "{lock}");
    Ok(())
}
