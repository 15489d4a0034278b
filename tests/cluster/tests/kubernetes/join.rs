//! Tests `drover cluster join`, the spoke's chart, and upgrading spokes as a bundle.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use proto_model::Digest;
use proto_model::token::JoinToken;
use serde_json::Value as Json;
use tests_cluster::site::{admin_config, connected, kubeconfig_of};
use tests_cluster::spoke_pods::{SpokePods, TokenEdit};
use tests_tools::fleet::{self, Fleet};
use tests_tools::{Cluster, Options, Program, process, tools};

const EXAMPLE: &str = include_str!("../../../../examples/spoke-upgrade/drover.yaml");
const BUNDLE: &str = "main/drover-spoke";
const IMAGE: &str = "registry.example.com/drover-spoke";
/// The tag that the chart and the example install, and the one that spokes are upgraded to.
const VERSION: &str = env!("CARGO_PKG_VERSION");
pub(crate) const NEXT: &str = "99.0.0";
const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: drover-system\n  labels:
    {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/warn: restricted}\n";

pub(crate) fn chart() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/charts/drover-spoke")
}

fn helm(fleet: &Fleet, verb: &str, values: &str) -> Result<Command> {
    let mut command = Command::new(tools::program(Program::Helm)?);
    command.env_clear().env("HOME", fleet.dir()).args([verb, "drover-spoke"]).arg(chart());
    command.args(["--namespace", "drover-system", "--set", &format!("image.repository={IMAGE},{values}")]);
    Ok(command)
}

pub(crate) fn start_hub() -> Result<Fleet> {
    let mut fleet = Fleet::new()?;
    fleet.repo.commit("an empty fleet")?;
    fleet.use_renderers()?;
    fleet.start_hub()?;
    Ok(fleet)
}

/// A cluster whose namespace for the spoke enforces the restricted Pod Security profile.
pub(crate) fn start_cluster(name: &str) -> Result<(Cluster, SpokePods)> {
    let mut cluster = Cluster::start(Options::bare(name))?;
    cluster.start_controllers()?;
    cluster.kubectl_text(["create", "-f", "-"], NAMESPACE)?;
    let kubelet = SpokePods::start(&cluster)?;
    Ok((cluster, kubelet))
}

/// Runs `drover cluster join` with the kubeconfig in $KUBECONFIG. Returns the exit code and all output.
fn join(fleet: &Fleet, kubeconfig: &Path, args: &str) -> Result<(i32, String)> {
    let mut command = fleet.command("drover");
    command.args(["cluster", "join"]).args(args.split_whitespace());
    command.env("DROVER_CONTEXT", fleet.context()).env("KUBECONFIG", kubeconfig).env("DROVER_SPOKE_IMAGE", IMAGE);
    let output = process::output(command)?;
    let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    Ok((output.status.code().context("drover was killed")?, text))
}

fn expect_failure(fleet: &Fleet, kubeconfig: &Path, args: &str, step: &str, part: &str) -> Result<String> {
    let (code, text) = join(fleet, kubeconfig, args)?;
    let failure = text.split_once(&format!("join failed at step \"{step}\": "));
    ensure!(code == 1 && failure.is_some_and(|(_, rest)| rest.contains(part)), "expected {step}, got {code}: {text}");
    Ok(text)
}

fn expect_success(fleet: &Fleet, kubeconfig: &Path, args: &str, part: &str) -> Result<()> {
    let (code, text) = join(fleet, kubeconfig, args)?;
    ensure!(code == 0 && text.contains(part), "exit code {code}: {text}");
    Ok(())
}

fn get(cluster: &Cluster, object: &str, path: &str) -> Result<String> {
    cluster.kubectl_text(["-n", "drover-system", "get", object, "-o", &format!("jsonpath={path}")], "")
}

fn key(cluster: &Cluster) -> Result<String> {
    get(cluster, "secret/drover-identity", r"{.data.key\.pem}")
}

fn token_count(fleet: &Fleet) -> Result<usize> {
    let tokens: Json = serde_json::from_str(&fleet.drover(&["get", "tokens", "-o", "json"])?)?;
    Ok(tokens["tokens"].as_array().context("no list of tokens")?.len())
}

/// Starts a proxy that tunnels to a port of this machine for the credentials `site:right`. Returns its address.
fn start_proxy() -> Result<String> {
    fn serve(mut client: TcpStream) -> Result<()> {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        if !head.iter().any(|line| line.ends_with("Basic c2l0ZTpyaWdodA==")) {
            return Ok(client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")?);
        }
        let port = head[0].split([':', ' ']).nth(2).context("no port")?.parse::<u16>()?;
        let mut hub = TcpStream::connect(("127.0.0.1", port))?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let (mut from, mut to) = (client.try_clone()?, hub.try_clone()?);
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(std::net::Shutdown::Both)));
        io::copy(&mut hub, &mut client)?;
        Ok(())
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(thread::spawn(|| serve(client)))));
    Ok(address)
}

/// Loopback is never proxied, so the hub gets a name that only the proxy knows. The resolver rejects a label of this
/// length without a query.
fn behind_proxy(token: &mut JoinToken) {
    token.addresses = vec![token.addresses[0].replace("127.0.0.1", &format!("{}.test", "x".repeat(64)))];
}

fn check_refusals_before_any_change(fleet: &mut Fleet, cluster: &Cluster) -> Result<()> {
    fleet.join_all(&["taken"])?;
    let other = fleet.dir().join("other.kubeconfig");
    expect_failure(fleet, &other, "edge", "kubeconfig", "other.kubeconfig")?;
    expect_failure(fleet, &cluster.kubeconfig(), "edge --kube-context nowhere", "kubeconfig", "nowhere")?;

    let mut config = admin_config(cluster)?;
    config["clusters"][0]["cluster"]["server"] = format!("https://{}", hanging_up()?).into();
    std::fs::write(&other, config.to_string())?;
    expect_failure(fleet, &other, "edge", "API server", "cannot reach https://127.0.0.1")?;

    // An admin of the namespace may read everything there, but not bind cluster-admin.
    for line in [
        "serviceaccount intern",
        "rolebinding intern --clusterrole=cluster-admin --serviceaccount=drover-system:intern",
    ] {
        cluster.kubectl_text(["-n", "drover-system", "create"].into_iter().chain(line.split(' ')), "")?;
    }
    kubeconfig_of(cluster, "intern", &other)?;
    expect_failure(fleet, &other, "edge", "RBAC", "use the kubeconfig of a cluster-admin")?;

    expect_failure(fleet, &cluster.kubeconfig(), "taken", "preflight", "in use by another cluster")?;
    ensure!(token_count(fleet)? == 1, "a refused join created a token");
    ensure!(cluster.get_raw("/api/v1/namespaces/drover-system/serviceaccounts/drover-spoke")?.is_none());
    Ok(())
}

/// The address of a server that closes every connection.
fn hanging_up() -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    thread::spawn(move || listener.incoming().for_each(drop));
    Ok(address)
}

#[test]
#[ignore = "needs an API server and Helm"]
fn join_names_the_failed_step_and_can_be_repeated() -> Result<()> {
    let (mut fleet, (cluster, kubelet)) = (start_hub()?, start_cluster("edge")?);
    check_refusals_before_any_change(&mut fleet, &cluster)?;
    let (admin, proxy) = (cluster.kubeconfig(), start_proxy()?);
    expect_failure(&fleet, &admin, &format!("edge --image {IMAGE}:missing"), "image", "--image-pull-secret")?;

    let wrong_password = format!("edge --proxy http://site:mistyped@{proxy}");
    let faults: [(TokenEdit, &str, &str, &str); 4] = [
        (behind_proxy, &wrong_password, "proxy", "check the user and password"),
        (behind_proxy, "edge", "DNS", "DNS lookup failed"),
        (|token| token.ca = Digest::of(b"another hub"), "edge", "TLS", "TLS handshake failed"),
        (|token| token.secret = "wrong".into(), "edge", "token", "unknown or expired"),
    ];
    for (edit, args, step, part) in faults {
        kubelet.edit_token(Some(edit));
        let text = expect_failure(&fleet, &admin, args, step, part)?;
        ensure!(!text.contains("mistyped") && !text.contains("drv1."), "a secret was printed: {text}");
    }
    let first_key = key(&cluster)?;

    kubelet.edit_token(Some(behind_proxy));
    let args = format!("edge --proxy http://site:right@{proxy} --restricted --impersonate deployer --label tier=edge");
    let args = format!("{args} --variable role=arn:a=b --variable zone=a");
    expect_success(&fleet, &admin, &args, "cluster edge is connected")?;
    ensure!(fleet.cluster("edge")?["labels"]["tier"] == "edge");
    ensure!(!first_key.is_empty() && key(&cluster)? == first_key, "a repeated join changed the key");
    ensure!(cluster.get_raw("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/drover-spoke")?.is_none());
    ensure!(cluster.get_raw("/api/v1/namespaces/drover-system/secrets/drover-join")?.is_none(), "the token was kept");

    let state =
        || anyhow::Ok((get(&cluster, "deployment/drover-spoke", "{.metadata.generation}")?, token_count(&fleet)?));
    let before = state()?;
    expect_success(&fleet, &admin, &format!("edge --image {IMAGE}:other"), "nothing was changed")?;
    expect_success(&fleet, &admin, &format!("edge --image {IMAGE}:other"), "the spoke keeps its image")?;
    expect_success(&fleet, &admin, "edge --variable zone=b", "only its variables were set")?;
    ensure!(get(&cluster, "configmap/drover-variables", "{.data.role} {.data.zone}")? == "arn:a=b b");
    expect_failure(&fleet, &admin, "core", "preflight", "has the spoke of \"edge\"")?;
    expect_failure(&start_hub()?, &admin, "edge", "preflight", "belongs to another hub")?;
    ensure!(state()? == before, "a repeat changed the Deployment or created a token");
    check_observe_switch(&fleet, &cluster)
}

fn check_observe_switch(fleet: &Fleet, cluster: &Cluster) -> Result<()> {
    let arguments = || get(cluster, "deployment/drover-spoke", "{.spec.template.spec.containers[0].args[*]}");
    let (admin, before) = (cluster.kubeconfig(), (arguments()?, key(cluster)?, token_count(fleet)?));
    fleet.repo.write(
        "web/drover.yaml",
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\nspec: {targets: [{selector: {}}]}\n",
    )?;
    fleet.repo.write("web/map.yaml", &tests_cluster::site::config_map("map", "1"))?;
    fleet.repo.commit("Add a bundle")?;
    expect_success(fleet, &admin, "edge --observe", "only observes")?;
    ensure!(arguments()? == format!("{} --observe", before.0));
    fleet.wait("the spoke observes", |status| status.to_string().contains("\"observing\""))?;
    expect_success(fleet, &admin, "edge", "nothing was changed")?;
    expect_success(fleet, &admin, "edge --observe=false", "applies its bundles")?;
    ensure!((arguments()?, key(cluster)?, token_count(fleet)?) == before, "switching changed more than the flag");
    Ok(())
}

/// The objects of a YAML stream by kind and name, without the namespace, which Helm creates itself.
fn objects(yaml: &str) -> Result<BTreeMap<String, Json>> {
    let objects: Vec<Json> = serde_saphyr::from_multiple(yaml)?;
    let objects = objects.into_iter().filter(|object| object["kind"] != "Namespace");
    Ok(objects.map(|object| (format!("{}/{}", object["kind"], object["metadata"]["name"]), object)).collect())
}

#[test]
#[ignore = "needs Helm"]
fn printed_manifests_equal_the_chart() -> Result<()> {
    use base64::Engine as _;
    let fleet = start_hub()?;
    let flags = "--restricted --impersonate a,b --image-pull-secret pull --priority-class high --tolerate edge \
                 --age-key-secret keys/age --age-key-sources own=main --age-key-sources shared=a,b --ask logs";
    let values = ",rbac.mode=restricted,rbac.impersonate={a,b},imagePullSecrets={pull},priorityClassName=high,\
                  tolerations[0].key=edge,tolerations[0].operator=Exists,ageKeySecret=keys/age,\
                  ageKeySources.own={main},ageKeySources.shared={a,b},ask=logs";
    let management_flags = "--restricted --impersonate a --cluster-api --cluster-api-image-pull-secret pull \
                            --cluster-api-tolerate edge --cluster-api-host-network";
    let management_values = ",rbac.mode=restricted,rbac.impersonate={a},clusterApi.enabled=true,\
                             clusterApi.imagePullSecrets={pull},clusterApi.tolerate={edge},clusterApi.hostNetwork=true";
    for (flags, values) in
        [("", ""), ("--observe", ",observe=true"), (flags, values), (management_flags, management_values)]
    {
        let line = format!("cluster join edge --print --image {IMAGE} {flags}");
        let printed = objects(&fleet.drover(&line.split_whitespace().collect::<Vec<_>>())?)?;
        let token = printed[r#""Secret"/"drover-join""#]["data"]["token"].as_str().context("no token")?;
        let token = String::from_utf8(base64::engine::general_purpose::STANDARD.decode(token)?)?;
        JoinToken::parse(&token)?;
        let rendered = fleet::run(helm(&fleet, "template", &format!("cluster=edge,token={token}{values}"))?)?;
        assert_eq!(printed, objects(&rendered)?);
    }
    for (values, part) in [
        ("cluster=", "set `cluster`"),
        ("cluster=Edge", "cluster"),
        ("cluster=a,image.repository=", "set `image.repository`"),
        ("cluster=a,rbac.mode=restricted", "set `rbac.impersonate`"),
        ("cluster=a,proxy.url=http://user:password@proxy", "must not have credentials"),
        ("cluster=a,persistance.enabled=true", "persistance"),
        ("cluster=a,keepalive=soon", "keepalive"),
    ] {
        let output = process::output(helm(&fleet, "template", values)?)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && errors.contains(part), "{values}: {errors}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn chart_passes_keepalive_only_if_it_is_set() -> Result<()> {
    let fleet = Fleet::new()?;
    ensure!(fleet::run(helm(&fleet, "template", "cluster=a,keepalive=5m")?)?.contains("--keepalive=5m"));
    ensure!(!fleet::run(helm(&fleet, "template", "cluster=a")?)?.contains("keepalive"));
    Ok(())
}

/// Commits the example with another image tag and further values. An approval replaces the soak times.
pub(crate) fn commit_example(fleet: &Fleet, tag: &str, values: &str) -> Result<String> {
    let example = EXAMPLE.replace(&format!("tag: {VERSION}}}"), &format!("tag: {tag}}}\n        {values}"));
    let example = example.replace("10%, soak: 10m", "10%, approval: required").replace(", soak: 10m", "");
    let example = example.replace("revertIfCutOff: 10m", "revertIfCutOff: 40s");
    fleet.repo.write("spoke/drover.yaml", &example)?;
    fleet.repo.commit(tag)
}

pub(crate) fn wait_hold(fleet: &Fleet, cluster: &str, hold: &str) -> Result<()> {
    let has_hold = |bundle: &Json| bundle["hold"]["kind"] == hold;
    let found = |status: &Json| fleet::bundle(status, cluster, BUNDLE).is_some_and(has_hold);
    fleet.wait(&format!("the hold {hold} in {cluster}"), found).map(drop)
}

fn image_of(cluster: &Cluster) -> Result<String> {
    get(cluster, "deployment/drover-spoke", "{.spec.template.spec.containers[0].image}")
}

fn wait_settled(fleet: &Fleet, commit: &str) -> Result<()> {
    let are_connected = |status: &Json| connected(status, "canary") && connected(status, "store");
    fleet.wait("both spokes report", |status| are_connected(status) && fleet::is_settled(status, commit)).map(drop)
}

/// Follows the guide's recovery from both kinds of bad image.
fn check_bad_images(fleet: &Fleet, canary: &Cluster) -> Result<()> {
    // The old spoke keeps running beside the Pod that cannot start, so it can report that and apply the revert.
    commit_example(fleet, "missing", "minReadySeconds: 0\n        progressDeadlineSeconds: 1")?;
    let is_degraded = |bundle: &Json| bundle["health"] == "Degraded";
    fleet.wait("the canary is Degraded", |status| fleet::bundle(status, "canary", BUNDLE).is_some_and(is_degraded))?;
    wait_hold(fleet, "store", "wave")?;
    wait_settled(fleet, &commit_example(fleet, NEXT, "")?)?;
    fleet::wait_for("the revert is applied", || Ok(image_of(canary)?.ends_with(NEXT)))?;

    commit_example(fleet, "mute", "")?;
    let pods = || get(canary, "pods", "{.items[*].spec.containers[0].image}");
    fleet::wait_for("the old spoke is stopped", || Ok(pods()? == format!("{IMAGE}:mute")))?;
    fleet.wait("the canary is offline", |status| !connected(status, "canary"))?;
    let revert = commit_example(fleet, NEXT, "")?;
    let kubectl = |line: &str| canary.kubectl_text(["-n", "drover-system"].into_iter().chain(line.split(' ')), "");
    kubectl("annotate deployment drover-spoke drover.dev/reconcile=disabled")?;
    kubectl(&format!("set image deployment/drover-spoke spoke={IMAGE}:{NEXT}"))?;
    let is_reverted = |bundle: &Json| bundle["commit"] == revert;
    fleet.wait("the revert is assigned", |status| fleet::bundle(status, "canary", BUNDLE).is_some_and(is_reverted))?;
    let is_stored = |one: &Json| one["connected"] == true && one["acked_generation"] == one["generation"];
    fleet::wait_for_value("the canary has stored the revert", || fleet.cluster("canary"), is_stored)?;
    kubectl("annotate deployment drover-spoke drover.dev/reconcile-")?;
    wait_settled(fleet, &revert)
}

#[test]
#[ignore = "needs an API server and Helm"]
fn bundle_upgrades_spokes_in_waves() -> Result<()> {
    let fleet = start_hub()?;
    let ((canary, canary_node), (store, store_node)) = (start_cluster("canary")?, start_cluster("store")?);
    let token = fleet.drover(&["cluster", "join-token", "--cluster", "store", "--label", "tier=store"])?;
    let mut install = helm(&fleet, "install", &format!("cluster=store,token={}", token.trim()))?;
    install.arg("--kubeconfig").arg(store.kubeconfig());
    fleet::run(install)?;
    let with_volume = fleet::run(helm(&fleet, "template", "cluster=store,persistence.enabled=true")?)?;
    let with_volume = with_volume.replace("name: drover-spoke\n", "name: with-volume\n");
    store.kubectl_text(["create", "--dry-run=server", "--warnings-as-errors", "-f", "-"], &with_volume)?;
    expect_success(&fleet, &canary.kubeconfig(), "canary --label canary=true", "is connected")?;
    fleet.wait("the chart's spoke is connected", |status| connected(status, "store"))?;
    let identities = || {
        let uid = |cluster| get(cluster, "deployment/drover-spoke", "{.metadata.uid}");
        anyhow::Ok([key(&canary)?, key(&store)?, uid(&canary)?, uid(&store)?])
    };
    let before = identities()?;

    fleet::run(copy(&chart(), &fleet.repo.dir().join("spoke/chart"))?)?;
    let commit = commit_example(&fleet, NEXT, "")?;
    canary_node.wait_running(NEXT)?;
    wait_hold(&fleet, "store", "approval")?;
    ensure!(image_of(&store)?.ends_with(VERSION), "the second wave did not wait");
    fleet.drover(&["rollout", "approve", "drover-spoke"])?;
    store_node.wait_running(NEXT)?;
    wait_settled(&fleet, &commit)?;

    check_bad_images(&fleet, &canary)?;
    let images = get(&store, "replicasets", "{.items[*].spec.template.spec.containers[0].image}")?;
    ensure!(!images.contains("missing") && !images.contains("mute"), "a bad image passed the canary: {images}");

    // The spoke of a bundle is given a new token without a change to its Deployment.
    fleet.drover(&["cluster", "revoke", "store"])?;
    fleet.wait("the revoked spoke is disconnected", |status| !connected(status, "store"))?;
    expect_success(&fleet, &store.kubeconfig(), "store --label tier=store", "belongs to a bundle")?;
    ensure!(image_of(&store)?.ends_with(NEXT));

    fleet.repo.git(&["rm", "-rq", "spoke"])?;
    fleet.repo.commit("remove the bundle")?;
    fleet.wait("the canary has dropped the bundle", |status| fleet::bundle(status, "canary", BUNDLE).is_none())?;
    wait_hold(&fleet, "store", "approval")?;
    fleet.drover(&["rollout", "approve", "drover-spoke"])?;
    for cluster in [&canary, &store] {
        let owner = || get(cluster, "deployment/drover-spoke", r"{.metadata.labels.drover\.dev/owner}");
        fleet::wait_for("the Deployment is released", || Ok(owner()?.is_empty()))?;
    }
    let are_connected = |status: &Json| connected(status, "canary") && connected(status, "store");
    let is_gone = |status: &Json, cluster| fleet::bundle(status, cluster, BUNDLE).is_none();
    fleet.wait("the bundle is gone", |status| {
        are_connected(status) && is_gone(status, "canary") && is_gone(status, "store")
    })?;
    ensure!(identities()? == before, "a spoke or its identity was replaced");
    Ok(())
}

pub(crate) fn copy(from: &Path, to: &Path) -> Result<Command> {
    std::fs::create_dir_all(to)?;
    let mut command = Command::new("cp");
    command.arg("-r").arg(from.join(".")).arg(to);
    Ok(command)
}
