//! Rotates the CA of a running hub, with spokes, replicas and operators that are present, late or too late.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::Context;
use proto_wire::access::access_service_client::AccessServiceClient;
use proto_wire::access::{CreateSessionRequest, CreateSignInCodeRequest};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Fleet, run, wait_for};
use tests_tools::process::{self, Process};
use tests_wire::faults::{FaultConfig, Faults};
use tests_wire::hub::{Credentials, channel, config_map};
use tests_wire::replicas::Replicas;

const BUNDLE: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\n\
                      spec: {path: web, namespace: shop, targets: [{selector: {matchLabels: {site: edge}}}]}\n";

/// A context file, and the token to use with it.
const ADMIN: (&str, &str) = ("context.json", "");

fn join_token(fleet: &Fleet, cluster: &str) -> Result<String> {
    fleet.drover(&["cluster", "join-token", "--cluster", cluster, "--label", "site=edge"])
}

/// Like a Pod, the spoke has its token at every start.
fn start_spoke(fleet: &Fleet, cluster: &str, token: &str) -> Result<Process> {
    let mut command = fleet.command("drover-spoke");
    command.args(["--memory", "--cluster", cluster, "--dir"]).arg(fleet.spoke_dir(cluster));
    command.env("DROVER_TOKEN", token.trim());
    Process::start(cluster, command, &fleet.dir().join(format!("spoke-{cluster}.log")))
}

/// Runs `drover` with a context file in the fleet's folder. Returns whether it succeeded, and all its output.
fn drover_as(fleet: &Fleet, context: &str, token: &str, args: &str) -> Result<(bool, String)> {
    let mut command = fleet.command("drover");
    command.current_dir(fleet.dir()).args(args.split(' '));
    command.env("DROVER_CONTEXT", context).env("DROVER_API_TOKEN", token.trim());
    let output = process::output(command)?;
    Ok((output.status.success(), String::from_utf8([output.stdout, output.stderr].concat())?))
}

fn wait_for_output(fleet: &Fleet, (context, token): (&str, &str), args: &str, ok: bool, text: &str) -> Result<()> {
    let mut last = (false, String::new());
    let found = wait_for(text, || {
        last = drover_as(fleet, context, token, args)?;
        Ok(last.0 == ok && last.1.contains(text))
    });
    found.with_context(|| format!("drover {args} as {context}: {last:?}"))
}

fn wait_for_rotation(fleet: &Fleet, field: &str, expected: &Json) -> Result<Json> {
    let mut last = Json::Null;
    let found = wait_for(&format!("{field} to be {expected}"), || {
        let text = fleet.drover(&["hub", "rotate-ca", "--status", "-o", "json"]);
        last = text.map_or_else(|error| Ok(json!(error.to_string())), |text| serde_json::from_str(&text))?;
        Ok(last[field] == *expected)
    });
    found.with_context(|| format!("{last:#}")).map(|()| last)
}

/// During an election a command can fail after it has taken effect, so only the resulting state counts.
fn take_step(fleet: &Fleet, flags: &[&str], state: &str) -> Result<()> {
    let mut last = Ok(String::new());
    let taken = wait_for(state, || {
        last = fleet.drover(&[&["hub", "rotate-ca"], flags].concat());
        let status = fleet.drover(&["hub", "rotate-ca", "--status", "-o", "json"]).unwrap_or_default();
        Ok(serde_json::from_str::<Json>(&status).is_ok_and(|status| status["state"] == state))
    });
    taken.with_context(|| format!("{last:?}"))
}

fn deploy(fleet: &Fleet, value: &str, clusters: &[&str]) -> Result<()> {
    fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    let commit = fleet.repo.commit(value)?;
    let is_applied = |one: &Json| one["commit"] == commit && one["sync"] == "Applied";
    let everywhere =
        |status: &Json| clusters.iter().all(|name| fleet::bundle(status, name, "main/web").is_some_and(is_applied));
    fleet.wait(&format!("{value} in {clusters:?}"), everywhere).map(drop)
}

fn read_json(path: &Path) -> Result<Json> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// The CA certificates that a spoke trusts, without the notes on former ones.
fn trusted_by(fleet: &Fleet, cluster: &str) -> Result<String> {
    let enrollment = read_json(&fleet.spoke_dir(cluster).join("enrolment.json"))?;
    let roots = enrollment["roots"].as_str().context("no roots")?;
    Ok(roots[roots.find("-----BEGIN").context("no certificate")?..].to_owned())
}

/// Nothing in a replica's log or configuration, and no program's output, has a key in plain text.
fn ensure_keys_are_hidden(hub: &Replicas) -> Result<()> {
    ensure!(!hub.logs().contains("PRIVATE KEY"));
    for number in 1..=3 {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rl", "PRIVATE KEY"]).arg(hub.dir(number));
        let output = process::output(grep)?;
        ensure!(output.status.code() == Some(1), "{output:?}");
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn fleet_moves_to_a_new_ca_and_the_old_one_is_dropped() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", BUNDLE), ("web/web.yaml", &config_map("web", "zero"))])?;
    let [online, late, missed, fresh] = ["online", "late", "missed", "fresh"].map(|name| join_token(&hub.fleet, name));
    let (online, late, missed, fresh) = (online?, late?, missed?, fresh?);
    let online_spoke = start_spoke(&hub.fleet, "online", &online)?;
    let absent = [start_spoke(&hub.fleet, "late", &late)?, start_spoke(&hub.fleet, "missed", &missed)?];
    deploy(&hub.fleet, "one", &["online", "late", "missed"])?;
    drop(absent);
    wait_for_output(&hub.fleet, ADMIN, "operator create ann", true, "Created")?;
    let ci =
        hub.fleet.drover(&["token", "create", "ci", "--file", &hub.fleet.dir().join("ci.json").to_string_lossy()])?;
    fs::copy(hub.fleet.dir().join("ann.json"), hub.fleet.dir().join("ann-copy.json"))?;
    wait_for_output(&hub.fleet, ("ann.json", ""), "hub rotate-ca", false, "requires admin")?;

    // One replica is down at the start.
    let follower = if hub.leader()? == 3 { 2 } else { 3 };
    hub.kill(follower);
    take_step(&hub.fleet, &["--reason", "yearly"], "overlap")?;
    wait_for_output(&hub.fleet, ADMIN, "hub rotate-ca --status", true, "1 replica on the old CA")?;
    let rotation = wait_for_rotation(&hub.fleet, "old_clusters", &json!(["late", "missed"]))?;
    ensure!(rotation["state"] == "overlap" && rotation["old_operators"] == json!(["ann"]), "{rotation:#}");
    ensure!(trusted_by(&hub.fleet, "online")? == rotation["ca"] && trusted_by(&hub.fleet, "late")? != rotation["ca"]);
    wait_for_output(&hub.fleet, ADMIN, "hub status", false, "2 clusters on the old CA: late, missed")?;
    hub.start_replica(follower)?;
    wait_for_rotation(&hub.fleet, "old_replicas", &json!([]))?;

    // The leader is down from the middle until after the end.
    let leader = hub.leader()?;
    hub.kill(leader);
    let _returned = [start_spoke(&hub.fleet, "late", &late)?, start_spoke(&hub.fleet, "fresh", &fresh)?];
    deploy(&hub.fleet, "two", &["online", "late", "fresh"])?;
    wait_for_rotation(&hub.fleet, "old_clusters", &json!(["missed"]))?;
    for context in [("ann.json", ""), ("ci.json", ci.as_str())] {
        wait_for_output(&hub.fleet, context, "whoami", true, "The hub has rotated its CA. Updated")?;
    }
    wait_for_output(&hub.fleet, ADMIN, "hub rotate-ca --finish", false, "old CA: missed;")?;
    take_step(&hub.fleet, &["--finish", "--force"], "finished")?;
    hub.start_replica(leader)?;
    hub.wait_converged()?;

    for context in [("ann.json", ""), ("ci.json", ci.as_str())] {
        wait_for_output(&hub.fleet, context, "status", true, "main/web")?;
    }
    let has_finished =
        |number| read_json(&hub.dir(number).join("ca.rotated.json")).is_ok_and(|ca| ca["previous"].is_null());
    wait_for("all replicas to drop the old CA", || Ok((1..=3).all(has_finished)))?;
    let cut_off = start_spoke(&hub.fleet, "missed", &missed)?;
    wait_for_output(&hub.fleet, ("ann-copy.json", ""), "whoami", false, "drover operator create")?;
    wait_for("the spoke's hint", || Ok(hub.fleet.spoke_log("missed").contains("drover cluster join-token")))?;
    drop((cut_off, online_spoke));
    // The new token has no labels, and the other spoke starts again with its token of the old CA.
    let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "missed"])?;
    let _again = [start_spoke(&hub.fleet, "missed", &token)?, start_spoke(&hub.fleet, "online", &online)?];
    deploy(&hub.fleet, "three", &["online", "late", "missed", "fresh"])?;
    wait_for_rotation(&hub.fleet, "old_clusters", &json!([]))?;
    ensure!(trusted_by(&hub.fleet, "missed")? == rotation["ca"] && trusted_by(&hub.fleet, "fresh")? == rotation["ca"]);
    hub.check_consistency(&["yearly".into()], &["online", "late", "missed", "fresh"], &[])?;
    ensure_keys_are_hidden(&hub)
}

#[tokio::main]
async fn admin_session(fleet: &Fleet) -> Result<String> {
    let context: Context = serde_json::from_value(read_json(&fleet.context())?)?;
    let own = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
    let mut hub = AccessServiceClient::new(channel(&context, &context.addresses[0], Some(&own))?);
    let code = hub.create_sign_in_code(CreateSignInCodeRequest::default()).await?.into_inner().code;
    Ok(hub.create_session(CreateSessionRequest { code }).await?.into_inner().token)
}

/// Replaces the hub with one that is restored from a new backup, at the same address.
fn back_up_and_restore(fleet: &mut Fleet) -> Result<()> {
    fleet.drover(&["hub", "backup", "--unencrypted", &fleet.dir().join("backup").to_string_lossy()])?;
    let port = fs::read(fleet.hub_dir().join("port"))?;
    fleet.kill_hub();
    fs::remove_dir_all(fleet.hub_dir())?;
    let mut restore = fleet.command("drover-hub");
    restore.current_dir(fleet.dir()).args(["restore", "backup", "--dir", "hub", "--advertise", "127.0.0.1:0"]);
    run(restore)?;
    fs::write(fleet.hub_dir().join("port"), port)?;
    fleet.start_hub()?;
    fleet.drover(&["hub", "resume"]).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn rotation_survives_restores_and_its_overlap_ends_on_time() -> Result<()> {
    let mut fleet = Fleet::new()?;
    let clock = Faults::new(fleet.dir().join("clock"))?;
    fleet.hub_env(clock.environment()?);
    fleet.repo.write("drover.yaml", BUNDLE)?;
    fleet.repo.write("web/web.yaml", &config_map("web", "zero"))?;
    let mut hub = Replicas::start_in(fleet, 1, &[])?;
    let fleet = &mut hub.fleet;
    let token = join_token(fleet, "late")?;
    let spoke = start_spoke(fleet, "late", &token)?;
    deploy(fleet, "one", &["late"])?;
    drop(spoke);
    let before = read_json(&fleet.context())?;
    wait_for_output(fleet, ADMIN, "hub rotate-ca --overlap 400d", false, "limit of 365d")?;
    wait_for_output(fleet, ADMIN, "hub rotate-ca --overlap 1h", true, "1 cluster on the old CA: late")?;
    wait_for_output(fleet, ADMIN, "hub rotate-ca", false, "already running")?;
    wait_for_output(fleet, ADMIN, "hub rotate-ca --extend 2h", true, "CA rotation: running")?;
    wait_for_rotation(fleet, "state", &json!("overlap"))?;

    back_up_and_restore(fleet)?;
    let _spoke = start_spoke(fleet, "late", &token)?;
    let rotation = wait_for_rotation(fleet, "old_clusters", &json!([]))?;
    // This context trusts the new CA, but presents a certificate of the old one.
    let mut mixed = before;
    mixed["ca"] = rotation["ca"].clone();
    fs::write(fleet.dir().join("mixed.json"), mixed.to_string())?;
    wait_for_output(fleet, ("mixed.json", ""), "hub rotate-ca --finish", false, "would lock you out")?;
    let session = admin_session(fleet)?;
    wait_for_output(fleet, ("context.json", &session), "whoami", true, "admin")?;

    clock.set(FaultConfig { clock_millis: 3 * 3_600_000, ..FaultConfig::default() })?;
    wait_for_rotation(fleet, "state", &json!("finished"))?;
    wait_for_output(fleet, ("mixed.json", ""), "whoami", false, "drover operator create")?;
    wait_for_output(fleet, ("context.json", &session), "whoami", false, "Sessions end with the overlap")?;
    wait_for_output(fleet, ADMIN, "get audit -o wide", true, "ended the CA overlap")?;

    back_up_and_restore(fleet)?;
    let mut operator = fleet.command("drover-hub");
    operator.current_dir(fleet.dir()).args(["operator", "--dir", "hub", "--name", "bob", "--context", "bob.json"]);
    run(operator)?;
    ensure!(read_json(&fleet.dir().join("bob.json"))?["ca"] == rotation["ca"]);
    deploy(fleet, "two", &["late"])?;
    // A new replica replays the log, but must not go back to an earlier CA.
    hub.join(2)?;
    hub.wait_for("two voters", |all| all.len() == 2 && all.iter().all(|one| one["role"] != "learner"))?;
    wait_for_rotation(&hub.fleet, "old_replicas", &json!([])).map(drop)
}
