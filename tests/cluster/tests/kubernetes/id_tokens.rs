//! Signs a CI job in with a service account token, for which a real API server is the OpenID Connect issuer.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet, process};

fn token(site: &Site, account: &str, audience: &str) -> Result<String> {
    let audience = ["--audience", audience].into_iter().filter(|_| !audience.is_empty());
    site.kubectl(&["create", "token", account, "-n", "default"].into_iter().chain(audience).collect::<Vec<_>>())
}

/// Runs the CLI as a job does, and returns whether it has this exit code and output.
fn job(site: &Site, token: &str, line: &str, code: i32, part: &str) -> Result<bool> {
    let mut command = site.fleet.command("drover");
    command.args(line.split(' ')).current_dir(site.fleet.repo.dir());
    command.env("DROVER_CONTEXT", site.fleet.dir().join("ci.json")).env("DROVER_ID_TOKEN", token);
    let output = process::output(command)?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    eprintln!("drover {line}: {}\n{text}", output.status);
    ensure!(!text.contains(token.trim()), "the output has the token");
    Ok(output.status.code() == Some(code) && text.contains(part))
}

fn start() -> Result<Site> {
    let mut site = Site::start(Options::bare("issuer"))?;
    for line in ["create namespace drover-system", "create sa ci -n default", "create sa hub -n default"] {
        site.cluster.kubectl_text(line.split(' '), "")?;
    }
    let credentials = site.fleet.dir().join("credentials");
    fs::create_dir_all(credentials.join("issuer"))?;
    fs::copy(site.cluster.dir().join("apiserver.crt"), credentials.join("issuer/ca.crt"))?;
    fs::write(credentials.join("issuer/token"), token(&site, "hub", "")?)?;
    fs::set_permissions(credentials.join("issuer/token"), fs::Permissions::from_mode(0o600))?;
    site.fleet.kill_hub();
    site.fleet.hub_args(&["--credentials-dir", &credentials.to_string_lossy()]);
    site.fleet.start_hub()?;
    site.bundle("web", "")?;
    site.write("web/map.yaml", &config_map("map", "1"))?;
    site.fleet.repo.commit("Add a bundle")?;
    site.fleet.spoke_args(&["--ask", "plan"]);
    site.join(site.cluster.kubeconfig())?;
    site.wait_sync("main/web", "Applied")?;
    site.fleet.drover(&["token", "context", &site.fleet.dir().join("ci.json").to_string_lossy()])?;
    Ok(site)
}

#[test]
#[ignore = "needs an API server"]
fn a_service_account_token_plans_and_cannot_approve() -> Result<()> {
    let site = start()?;
    let ci = token(&site, "ci", "drover")?;
    ensure!(job(&site, &ci, "status", 4, "no RoleBinding has a Workload with the issuer")?);

    let discovery: Json = site.kubectl(&["get", "--raw", "/.well-known/openid-configuration"])?.parse()?;
    let binding = format!(
        "{{apiVersion: drover.dev/v1alpha1, kind: RoleBinding, metadata: {{name: ci}}, spec: {{role: planner, subjects: [\
         {{kind: Workload, name: pull-requests, issuer: {}, audience: drover, credentials: issuer, \
         claims: {{sub: 'system:serviceaccount:default:ci'}}}}]}}}}",
        discovery["issuer"]
    );
    site.write("ci.drover.yaml", &binding)?;
    site.settle("Let CI plan")?;
    ensure!(job(&site, &ci, "whoami", 0, "pull-requests")?);

    site.write("web/map.yaml", &config_map("map", "2"))?;
    ensure!(job(&site, &ci, "plan --live --against main", 0, "live check: passed")?);
    site.write("rollout.drover.yaml", &fleet::AT_ONCE.replace("[{}]", "[{approval: required}]"))?;
    site.fleet.repo.commit("Release behind an approval")?;
    fleet::wait_for("the approval to be due", || job(&site, &ci, "rollout list", 0, "awaiting approval"))?;
    for line in
        ["rollout hotfix web --commit 0123456 --reason urgent", "suspend issuer --for 1h", "rollout approve web"]
    {
        ensure!(job(&site, &ci, line, 4, "has the role planner; this command requires operator")?);
    }
    assert_eq!(site.object("configmap", "map", "default")?["data"]["key"], "1");

    ensure!(job(&site, &token(&site, "ci", "other")?, "status", 4, "has the audience [\"other\"]")?);
    let other = token(&site, "hub", "drover")?;
    ensure!(job(&site, &other, "status", 4, "its claim `sub` is \"system:serviceaccount:default:hub\"")?);
    let forged =
        format!("{}.{}", ci.rsplit_once('.').context("no JWT")?.0, other.rsplit_once('.').context("no JWT")?.1);
    ensure!(job(&site, &forged, "status", 4, "no valid signature")?);
    ensure!(job(&site, "no-token", "status", 4, "the ID token is malformed")?);
    ensure!(!site.fleet.hub_log().contains(ci.trim()));

    site.remove("ci.drover.yaml")?;
    site.fleet.repo.commit("End the access")?;
    fleet::wait_for("the end of the access", || job(&site, &ci, "status", 4, "no RoleBinding"))
}
