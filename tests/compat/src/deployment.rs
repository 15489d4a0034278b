//! A stopped fleet: hub directory, spoke directory, CLI context, backup and Git repository, written by the real programs.
//!
//! The check starts the current programs on those files, with their wall clock set back to the time of the recording so
//! that no certificate expires.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use hub_core::state::Fleet as State;
use hub_desired::removals::Identities;
use hub_raft::Machine as _;
use hub_server::storage::data_dir::DataDir;
use hub_server::storage::state_machine::FleetMachine;
use hub_store::{Kind, SealingKey, Store};
use proto_model::annotations::Prune;
use proto_model::{Digest, object};
use serde_json::{Value as Json, json};
use spoke_core::status::local::{self, AdminRequest, RequestEnvelope};
use tests_tools::fleet::{self, Backend, Fleet};
use tests_wire::faults::{FaultConfig, Faults};

use crate::records::{Format, Sample};

const ARCHIVE: &str = "deployment.tar.zst";
const EXPECTED: &str = "deployment.json";
const JSON_FIELDS: &str = "json-fields.txt";
const METRICS: &str = "metrics.txt";
const HUB_ARGS: [&str; 4] = ["--metrics", "127.0.0.1:0", "--hooks", "127.0.0.1:0"];
const TOKEN_CONTEXT: &str = "token-context.json";
/// A valid API token and a revoked one, on a line each.
const TOKENS: &str = "api-tokens";
const CLUSTER: &str = "edge";
const COMMANDS: [&str; 16] = [
    "status",
    "get clusters",
    "get bundles",
    "get sources",
    "get tokens",
    "get audit",
    "explain edge web --variables",
    "explain offline",
    "rollout list",
    "rollout describe web",
    "history web",
    "hub status",
    "hub rotate-ca --status",
    "whoami",
    "operator list",
    "token list",
];

/// Runs a fleet and writes the fixtures. Returns samples of the individual records that it produced.
pub fn record(folder: &Path) -> Result<Vec<Sample>> {
    let mut fleet = Fleet::new()?;
    fleet.hub_args(&HUB_ARGS);
    fleet.repo.copy(&crate::checkout().join("tests/compat/repository"))?;
    let first = fleet.repo.commit("first")?;
    fleet.start_hub()?;
    fleet.join_all(&[CLUSTER])?;
    fleet.wait_settled(&first)?;
    // A recovery writes a snapshot, which otherwise takes 5,000 entries.
    fleet.kill_hub();
    hub_command(&fleet, &["recover", "--dir", "hub"])?;
    fleet.start_hub()?;
    fleet.drover(&["hub", "resume"])?;
    fleet.repo.write("web/more.yaml", &tests_wire::hub::config_map("more", "one"))?;
    fleet.wait_settled(&fleet.repo.commit("second")?)?;
    fleet::wait_for("the rollout to end", || Ok(drover_json(&fleet, "rollout describe web")?["state"] == "done"))?;
    rotate_ca(&fleet)?;
    let mut samples = vec![
        (Format::JoinToken, fleet.drover(&["cluster", "join-token", "--cluster", "offline"])?.trim().into()),
        (Format::ReplicaToken, fleet.drover(&["hub", "add"])?.trim().into()),
        (Format::LockFile, fs::read(fleet.repo.dir().join("drover.lock"))?),
        crate::records::encrypted_file()?,
    ];
    samples.extend(admin_messages(&fleet)?);
    issue_api_tokens(&fleet)?;
    fleet.drover(&["hub", "backup", "--unencrypted", &fleet.dir().join("backup").to_string_lossy()])?;
    fleet.kill_spoke(CLUSTER);
    fleet.kill_hub();
    samples.extend(bodies(&fleet.hub_dir())?);

    let expected = json!({"recordedAtUnixMillis": unix_millis()?, "stored": stored(&fleet)?});
    fs::write(folder.join(EXPECTED), format!("{expected:#}\n"))?;
    fs::remove_file(fleet.spoke_dir(CLUSTER).join("spoke.sock"))?;
    fs::remove_dir_all(fleet.repo.dir().join(".git/hooks"))?;
    let mut archive = tar::Builder::new(zstd::Encoder::new(File::create(folder.join(ARCHIVE))?, 19)?);
    for name in ["hub", "spokes", "source"] {
        archive.append_dir_all(name, fleet.dir().join(name))?;
    }
    for name in ["context.json", "backup", TOKEN_CONTEXT, TOKENS] {
        archive.append_path_with_name(fleet.dir().join(name), name)?;
    }
    archive.into_inner()?.finish()?;

    let mut fleet = resume(folder)?.0;
    crate::save_list(&folder.join(METRICS), &metrics(&fleet)?)?;
    crate::save_list(&folder.join(JSON_FIELDS), &json_fields(&mut fleet)?)?;
    Ok(samples)
}

/// Resumes the released fleet with the current programs, and restores its backup.
///
/// # Errors
/// Stored data is unreadable or changes, or a JSON field or metric is gone.
pub fn check(folder: &Path) -> Result<()> {
    let (mut fleet, expected) = resume(folder)?;
    let has_new_setting = has_new_setting(&fleet)?;
    fleet.kill_spoke(CLUSTER);
    fleet.kill_hub();
    let mut after = stored(&fleet)?;
    if has_new_setting {
        after["goals"]["main/web"] = expected["goals"]["main/web"].clone();
    }
    for key in ["goals", "assignmentRoot", "objects"] {
        ensure!(after[key] == expected[key], "{key} changed from {:#} to {:#}", expected[key], after[key]);
    }

    fleet.start_hub()?;
    fleet.start_spoke(CLUSTER)?;
    if has_new_setting {
        release_again(&fleet)?;
    }
    let check_metrics = || crate::check_list(&folder.join(METRICS), &metrics(&fleet)?);
    // Some metrics appear only once a background task has run. After a timeout, the error names the missing ones.
    fleet::wait_for("the released metrics", || Ok(check_metrics().is_ok())).or_else(|_| check_metrics())?;
    check_api_tokens(&fleet)?;
    crate::check_list(&folder.join(JSON_FIELDS), &json_fields(&mut fleet)?)?;
    fleet.kill_hub();
    hub_command(&fleet, &["restore", "backup", "--dir", "restored", "--advertise", "127.0.0.1:0"])?;
    let restored = read_state(&fleet.dir().join("restored"))?;
    ensure!(goals(&restored) == expected["goals"], "the backup restores to other goals");
    Ok(())
}

fn awaits_approval(fleet: &Fleet) -> Result<bool> {
    Ok(fleet.drover(&["rollout", "list"])?.contains("awaiting approval"))
}

/// Up to 0.5.0, `restartOnChange` had another default. Fails if anything but that setting waits for an approval.
fn has_new_setting(fleet: &Fleet) -> Result<bool> {
    if !awaits_approval(fleet)? {
        return Ok(false);
    }
    let diff = fleet.drover(&["rollout", "diff", "web"])?;
    let own = diff.lines().skip_while(|line| !line.ends_with(&format!("cluster: {CLUSTER}"))).skip(1);
    let is_apply_rules = |line: &&str| line.starts_with("/apply_rules");
    let changes = own.map(str::trim).take_while(|line| !line.is_empty()).filter(|line| !is_apply_rules(line));
    ensure!(changes.eq(["! bundle settings", "+ /restarts_on_any_change: true"]), "{diff}");
    Ok(true)
}

/// Approves the new setting, and ends a rollout like the last one of the recording.
fn release_again(fleet: &Fleet) -> Result<()> {
    fleet.drover(&["rollout", "approve", "web"])?;
    fleet.wait("the approved rendering", |status| {
        status["sources"][0]["commit"].as_str().is_some_and(|head| fleet::is_settled(status, head))
    })?;
    fleet.repo.write("web/more.yaml", &tests_wire::hub::config_map("more", "two"))?;
    fleet.wait_settled(&fleet.repo.commit("third")?)?;
    fleet::wait_for("the rollout to end", || Ok(drover_json(fleet, "rollout describe web")?["state"] == "done"))
}

/// Finishes one rotation and leaves a second one running, so that the files have every part of their format.
fn rotate_ca(fleet: &Fleet) -> Result<()> {
    let rotate = || {
        fleet.drover(&["hub", "rotate-ca"])?;
        let has_moved = || Ok(drover_json(fleet, "hub rotate-ca --status")?["old_clusters"] == json!([]));
        fleet::wait_for("the spoke to move to the new CA", has_moved)
    };
    rotate()?;
    fleet.drover(&["hub", "rotate-ca", "--finish"])?;
    rotate()
}

fn issue_api_tokens(fleet: &Fleet) -> Result<()> {
    let context = fleet.dir().join(TOKEN_CONTEXT);
    let valid = fleet.drover(&["token", "create", "ci", "--role", "none", "--file", &context.to_string_lossy()])?;
    let revoked = fleet.drover(&["token", "create", "former"])?;
    fleet.drover(&["token", "revoke", "former", "--reason", "fixture"])?;
    Ok(fs::write(fleet.dir().join(TOKENS), format!("{}\n{}\n", valid.trim(), revoked.trim()))?)
}

/// The valid token has only the role of its binding. Releases before level 5 had no API tokens.
fn check_api_tokens(fleet: &Fleet) -> Result<()> {
    let Ok(tokens) = fs::read_to_string(fleet.dir().join(TOKENS)) else { return Ok(()) };
    let (valid, revoked) = tokens.trim().split_once('\n').context("expected two tokens")?;
    let status = |token: &str| {
        let mut command = fleet.command("drover");
        command.arg("status").env("DROVER_CONTEXT", fleet.dir().join(TOKEN_CONTEXT)).env("DROVER_API_TOKEN", token);
        fleet::run(command)
    };
    ensure!(status(valid)?.contains("main/web"), "the API token no longer sees its bundle");
    ensure!(status(revoked).is_err_and(|error| format!("{error:#}").contains("revoked")), "a revocation was lost");
    Ok(())
}

/// Unpacks the fleet, checks what it stored, starts it and waits until it has settled or needs an approval.
fn resume(folder: &Path) -> Result<(Fleet, Json)> {
    let mut fleet = Fleet::new()?;
    fs::remove_dir_all(fleet.hub_dir())?;
    fs::remove_dir_all(fleet.repo.dir())?;
    tar::Archive::new(zstd::Decoder::new(File::open(folder.join(ARCHIVE))?)?).unpack(fleet.dir())?;
    let mut expected: Json = serde_json::from_slice(&fs::read(folder.join(EXPECTED))?)?;
    let found = stored(&fleet)?;
    ensure!(found == expected["stored"], "the stored files no longer read as {EXPECTED} says, but as {found:#}");

    let clock = Faults::new(fleet.dir().join("clock"))?;
    let recorded_at = expected["recordedAtUnixMillis"].as_i64().context("no time of recording")?;
    clock.set(FaultConfig { clock_millis: recorded_at - unix_millis()?, ..FaultConfig::default() })?;
    fleet.env(clock.environment()?);
    move_to_free_port(&fleet)?;
    fleet.hub_args(&HUB_ARGS);
    // A new commit with the same files shows that they still render to the same variants.
    let head = fleet.repo.commit("no change")?;
    fleet.start_hub()?;
    fleet.adopt_spoke(CLUSTER, Backend::Memory)?;
    fleet::wait_for("the commit", || Ok(fleet::is_settled(&fleet.status()?, &head) || awaits_approval(&fleet)?))?;
    fleet::wait_for("the spoke to report", || {
        let status = fleet.status()?;
        Ok(fleet::bundle(&status, CLUSTER, "main/web").is_some_and(|bundle| bundle["objects"].as_u64() > Some(0)))
    })?;
    Ok((fleet, expected["stored"].take()))
}

/// The recorded port may belong to another process by now.
fn move_to_free_port(fleet: &Fleet) -> Result<()> {
    let port_file = fleet.hub_dir().join("port");
    let (old, new) = (fs::read_to_string(&port_file)?, tests_tools::cluster::free_port()?.to_string());
    let files = [fleet.context(), fleet.hub_dir().join("hub.json"), fleet.spoke_dir(CLUSTER).join("enrolment.json")];
    for file in files.into_iter().chain(Some(fleet.dir().join(TOKEN_CONTEXT)).filter(|file| file.exists())) {
        let text = fs::read_to_string(&file)?;
        fs::write(&file, text.replace(&format!("127.0.0.1:{old}"), &format!("127.0.0.1:{new}")))?;
    }
    Ok(fs::write(port_file, new)?)
}

/// The digests and objects that a stopped fleet has on disk.
#[tokio::main]
async fn stored(fleet: &Fleet) -> Result<Json> {
    use spoke_core::port::{Cluster as _, LedgerStorage as _, Op, Outcome};
    let (machine, mut snapshot) = (read_machine(&fleet.hub_dir())?, Vec::new());
    machine.snapshot(&mut snapshot)?;
    let state = machine.converted()?;
    let store = open_store(&fleet.hub_dir())?;
    for digest in store.list(None, usize::MAX)?.iter().chain(&state.referenced()) {
        ensure!(store.get(digest)?.is_some_and(|body| Digest::of(&body) == *digest), "body {digest:?} is unreadable");
    }
    let cluster = spoke_memory::Memory::open(&fleet.spoke_dir(CLUSTER).join("cluster"), CLUSTER)?;
    let records = cluster.load().await?;
    let record = |key: &str| records.get(key).with_context(|| format!("the ledger has no record {key}"));
    let mut objects = Vec::new();
    for (identity, tracked) in
        spoke_core::ledger::inventory::Inventory::decode(record("inventory/main/web")?, "main/web")?.objects
    {
        let Outcome::Got(Some(live)) = cluster.execute(Op::Get { identity, version: tracked.version }).await else {
            anyhow::bail!("an object of the inventory is missing");
        };
        let object = live.object.context("an object without content")?;
        let metadata = ["name", "uid", "labels", "annotations"].map(|key| &object["metadata"][key]);
        objects.push(json!({"metadata": metadata, "podTemplate": object["spec"]["template"]}));
    }
    Ok(json!({
        "stateDigest": Digest::of(&snapshot),
        "goals": goals(state),
        "assignmentRoot": spoke_core::ledger::Ledger::decode(record("ledger")?)?.root(),
        "objects": objects,
    }))
}

fn goals(state: &State) -> Json {
    let pairs = |wanted: &hub_delivery::facts::Pairs| -> Json {
        wanted.clusters().iter().map(|cluster| json!(wanted.get(cluster))).collect()
    };
    state.bundles().map(|(name, bundle)| (name.to_owned(), pairs(&bundle.wanted))).collect()
}

fn read_machine(hub_dir: &Path) -> Result<FleetMachine> {
    Ok(hub_raft::read(&DataDir::new(hub_dir).raft(), FleetMachine::initial(""))?.machine)
}

fn read_state(hub_dir: &Path) -> Result<State> {
    Ok(read_machine(hub_dir)?.converted()?.clone())
}

fn open_store(hub_dir: &Path) -> Result<Store> {
    let dir = DataDir::new(hub_dir);
    Ok(Store::open(&dir.bodies(), SealingKey::load(&dir.sealing_key())?)?)
}

fn bodies(hub_dir: &Path) -> Result<Vec<Sample>> {
    let (state, store) = (read_state(hub_dir)?, open_store(hub_dir)?);
    let head = state.sources().values().find_map(|source| source.head.as_ref()).context("no head")?;
    let (mut samples, mut identities) = (Vec::new(), Identities { orphans: true, ..Identities::default() });
    for digest in store.list(None, usize::MAX)? {
        let body = store.get(&digest)?.context("a listed body is missing")?.to_vec();
        match store.kind(&digest)? {
            _ if digest == head.catalog => samples.push((Format::Catalog, body)),
            _ if digest == head.defects => samples.push((Format::Defects, body)),
            Some(Kind::Variant) => samples.push((Format::Variant, body)),
            Some(Kind::Variables) => samples.push((Format::Variables, body)),
            Some(Kind::Object) => {
                identities.objects.insert(object::identity(&serde_json::from_slice(&body)?)?, Prune::Keep);
            }
            _ => {}
        }
    }
    samples.push((Format::Identities, identities.encode()));
    Ok(samples)
}

fn admin_messages(fleet: &Fleet) -> Result<Vec<Sample>> {
    let bundle = || Some("main/web".to_owned());
    let requests = [
        AdminRequest::Suspend { bundle: bundle(), secs: 600, reason: "fixture".into() },
        AdminRequest::Status,
        AdminRequest::Explain { bundle: bundle() },
        AdminRequest::Inventory { bundle: bundle() },
        AdminRequest::Resume { bundle: bundle() },
    ];
    let mut samples = Vec::new();
    for ask in requests {
        let request = serde_json::to_string(&RequestEnvelope { version: local::VERSION, request: ask })?;
        let mut socket = UnixStream::connect(fleet.spoke_dir(CLUSTER).join("spoke.sock"))?;
        writeln!(socket, "{request}")?;
        let mut response = String::new();
        BufReader::new(socket).read_line(&mut response)?;
        samples.extend([(Format::AdminRequest, request.into()), (Format::AdminResponse, response.into())]);
    }
    Ok(samples)
}

fn hub_command(fleet: &Fleet, args: &[&str]) -> Result<()> {
    let mut command: Command = fleet.command("drover-hub");
    command.current_dir(fleet.dir()).args(args);
    fleet::run(command).map(drop)
}

fn drover_json(fleet: &Fleet, arguments: &str) -> Result<Json> {
    let mut command = fleet.command("drover");
    command.args(arguments.split(' ')).args(["-o", "json"]).env("DROVER_CONTEXT", fleet.context());
    let output = command.output()?;
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("drover {arguments}: {}", String::from_utf8_lossy(&output.stderr)))
}

/// Stops the spoke.
fn json_fields(fleet: &mut Fleet) -> Result<BTreeSet<String>> {
    fn walk(path: String, value: &Json, found: &mut BTreeSet<String>) {
        match value {
            Json::Object(fields) => fields.iter().for_each(|(key, value)| walk(format!("{path}.{key}"), value, found)),
            Json::Array(items) => items.iter().for_each(|item| walk(format!("{path}[]"), item, found)),
            _ => {}
        }
        found.insert(path);
    }
    let mut found = BTreeSet::new();
    for command in COMMANDS {
        walk(format!("drover {command}: $"), &drover_json(fleet, command)?, &mut found);
    }
    // A wave lists a cluster under `issues` only while the leader counts it as disconnected.
    fleet.kill_spoke(CLUSTER);
    for command in ["rollout list", "rollout describe web"] {
        let root = format!("drover {command}: $");
        fleet::wait_for("the rollout to list the stopped spoke", || {
            walk(root.clone(), &drover_json(fleet, command)?, &mut found);
            Ok(found.iter().any(|path| path.starts_with(&root) && path.ends_with(".issues[]")))
        })?;
    }
    Ok(found)
}

/// Each metric with its type, and with each of its label names.
fn metrics(fleet: &Fleet) -> Result<BTreeSet<String>> {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let client = reqwest::blocking::Client::builder().no_proxy().build()?;
    // A metric with labels appears only once it has a value.
    client.post(format!("{}/hooks/main", fleet.hooks()?)).body("{}").send()?;
    let text = client.get(format!("{}/metrics", fleet.endpoint("metrics")?)).send()?.text()?;
    let mut found: BTreeSet<String> =
        text.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(str::to_owned).collect();
    for (name, labels) in text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('{')) {
        let labels = labels.split("\",").filter_map(|label| label.split_once('='));
        found.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
    }
    Ok(found)
}

fn unix_millis() -> Result<i64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?)
}
