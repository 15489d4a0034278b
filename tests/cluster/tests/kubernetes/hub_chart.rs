//! Tests that a real API server accepts the hub's chart, and the examples of both charts, in a namespace that enforces
//! the restricted Pod Security profile.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::Fleet;
use tests_tools::sops::AgeKey;
use tests_tools::{Client, Cluster, Options, Program, fleet, tools};

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/charts/drover-hub");
const SPOKE_CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/charts/drover-spoke");
const SPOKE_REQUIRED: &str = "--set=image.repository=drover-spoke,cluster=edge";
const REQUIRED: &str = "--set=image.repository=drover-hub,source.url=https://git.example.com/fleet.git";

pub(crate) fn helm(cluster: &Client, arguments: &[&str]) -> Result<String> {
    let mut helm = Command::new(tools::program(Program::Helm)?);
    helm.env("HOME", cluster.dir()).arg("--kubeconfig").arg(cluster.kubeconfig()).args(arguments);
    fleet::run(helm)
}

pub(crate) fn restricted_namespace(cluster: &Client, name: &str) -> Result<()> {
    let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}});
    cluster.kubectl_text(["create", "-f", "-"], &namespace.to_string()).map(drop)
}

#[test]
#[ignore = "needs an API server and Helm"]
fn installs_and_upgrades_under_the_restricted_profile() -> Result<()> {
    let cluster = Cluster::start(Options::bare("hub-chart"))?;
    restricted_namespace(&cluster, "hub")?;
    let get = |path: &str| anyhow::Ok(serde_json::from_str::<Json>(&cluster.get_raw(path)?.unwrap_or("null".into()))?);
    let install =
        |values: &str| helm(&cluster, &["upgrade", "--install", "drover-hub", CHART, "-n=hub", REQUIRED, values]);
    let secret = || anyhow::Ok(get("/api/v1/namespaces/hub/secrets/drover-hub-bootstrap")?["data"]["secret"].take());
    let budget = "/apis/policy/v1/namespaces/hub/poddisruptionbudgets/drover-hub";

    install("--set=replicas=1")?;
    let generated = secret()?;
    ensure!(generated.is_string() && get(budget)?.is_null());
    let notes = install(
        "--set=antiAffinity=required,passthrough.host=hub.example.com,credentials.git=token,source.credentials=git,\
         webhooks.secret=hook,web.host=drover.example.com,web.ingress.enabled=true,web.oidc.secret=oidc,\
         web.oidc.issuer=https://id.example.com,web.oidc.clientId=drover,service.type=NodePort,\
         credentials.sops=sops-age,source.decryptionKey=sops,websocket.enabled=true,websocket.tlsSecret=outer,\
         websocket.host=ws.example.com,websocket.ingress.enabled=true,service.externalTrafficPolicy=Local",
    )?;
    ensure!(notes.contains("hub.example.com:443,wss://ws.example.com"), "{notes}");
    assert_eq!(secret()?, generated, "an upgrade keeps the bootstrap secret");
    assert_eq!(get(budget)?["spec"]["maxUnavailable"], 1);

    let sidecar = format!("--values={CHART}/examples/ecr.yaml");
    helm(&cluster, &["upgrade", "drover-hub", CHART, "-n=hub", "--reuse-values", &sidecar])?;
    let account = get("/api/v1/namespaces/hub/serviceaccounts/drover-hub")?;
    ensure!(account["metadata"]["annotations"]["eks.amazonaws.com/role-arn"].is_string(), "{account}");

    // Pod Security checks only Pods, and no controller runs here to create them.
    let mut spec = get("/apis/apps/v1/namespaces/hub/statefulsets/drover-hub")?["spec"]["template"]["spec"].take();
    assert_eq!(spec["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"], 5);
    assert_eq!(spec["containers"][1]["volumeMounts"][0]["name"], "credentials-ecr");
    let mount = json!({"name": "credentials-ecr", "mountPath": "/run/drover-hub/credentials/ecr", "readOnly": true});
    ensure!(spec["containers"][0]["volumeMounts"].as_array().unwrap().contains(&mount), "{spec}");
    spec["volumes"].as_array_mut().unwrap().push(json!({"name": "data", "persistentVolumeClaim": {"claimName": "a"}}));
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": "hub"}, "spec": spec});
    cluster.kubectl_text(["create", "--dry-run=server", "-f", "-"], &pod.to_string())?;

    // The program accepts every flag that the chart passes.
    for container in [&spec["initContainers"][0], &spec["containers"][0]] {
        let arguments = container["args"].as_array().unwrap().iter().filter_map(Json::as_str);
        let mut hub = Command::new(fleet::program("drover-hub")?);
        hub.arg(container["command"][1].as_str().unwrap());
        hub.args(arguments.map(|one| one.replace("$(POD_NAME)", "a").replace("$(POD_INDEX)", "0"))).arg("--help");
        fleet::run(hub)?;
    }

    for (values, expected) in [
        ("--set=replicas=2", "replicas"),
        ("--set=source.url=", "set source.url"),
        ("--set=source.credentials=git", "also set credentials.git"),
        ("--set=source.decryptionKey=sops", "also set credentials.sops"),
        ("--set=advertise={https://hub.example.com}", "advertise"),
        ("--set=passthrough.host=hub.example.com,passthrough.kind=TLSRoute", "parentRefs"),
        ("--set=advertise={wss://hub.example.com}", "also set websocket.enabled"),
        ("--set=websocket.enabled=true,advertise={wss://hub.example.com/websocket}", "does not match pattern"),
        ("--set=websocket.enabled=true,websocket.ingress.enabled=true", "needs websocket.host"),
        ("--set=service.externalTrafficPolicy=Local", "NodePort or LoadBalancer"),
    ] {
        let error = install(values).unwrap_err().to_string();
        ensure!(error.split_once("exited with").is_some_and(|(_, output)| output.contains(expected)), "{error}");
    }
    Ok(())
}

fn render(chart: &str, values: &[&str]) -> Result<Vec<Json>> {
    let home = tempfile::tempdir()?;
    let mut helm = Command::new(tools::program(Program::Helm)?);
    helm.env_clear().env("HOME", home.path());
    helm.args(["template", "drover-hub", chart, "--namespace=drover-system"]).args(values);
    Ok(serde_saphyr::from_multiple(&fleet::run(helm)?)?)
}

fn find<'a>(objects: &'a [Json], kind: &str, name: &str) -> Result<&'a Json> {
    let found = objects.iter().find(|object| object["kind"] == kind && object["metadata"]["name"] == name);
    found.with_context(|| format!("the chart has no {kind} {name}"))
}

fn pod_spec(objects: &[Json]) -> Result<Json> {
    let workload =
        find(objects, "StatefulSet", "drover-hub").or_else(|_| find(objects, "Deployment", "drover-spoke"))?;
    Ok(workload["spec"]["template"]["spec"].clone())
}

fn has(list: &Json, item: &Json) -> bool {
    list.as_array().is_some_and(|items| items.contains(item))
}

#[test]
#[ignore = "needs an API server and Helm"]
fn every_example_is_accepted_under_the_restricted_profile() -> Result<()> {
    let cluster = Cluster::start(Options::bare("chart-examples"))?;
    restricted_namespace(&cluster, "drover-system")?;
    for account in ["drover-hub", "drover-spoke"] {
        cluster.kubectl_text(["create", "serviceaccount", account, "--namespace=drover-system"], "")?;
    }
    for (chart, required) in [(CHART, REQUIRED), (SPOKE_CHART, SPOKE_REQUIRED)] {
        let plain = pod_spec(&render(chart, &[required])?)?;
        for entry in fs::read_dir(Path::new(chart).join("examples"))? {
            let example = format!("--values={}", entry?.path().display());
            let mut objects = render(chart, &[required, &example])?;
            let mut spec = pod_spec(&objects)?;
            ensure!(spec != plain, "{example} does not change the Pod");
            spec["volumes"].as_array_mut().unwrap().push(json!({"name": "data", "emptyDir": {}}));
            // The service accounts exist already, and only GKE has the BackendConfig CRD.
            objects.retain(|object| object["kind"] != "ServiceAccount" && object["kind"] != "BackendConfig");
            let metadata = json!({"name": "a", "namespace": "drover-system"});
            objects.push(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}));
            let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
            cluster.kubectl_text(["create", "--dry-run=server", "-f", "-"], &list.to_string()).context(example)?;
        }
    }
    Ok(())
}

/// Renders the chart with the backup values of its README, for another key.
fn render_backup(recipient: &str, values: &str) -> Result<Vec<Json>> {
    let readme = fs::read_to_string(Path::new(CHART).join("README.md"))?;
    let block =
        readme.split("```").find_map(|block| block.strip_prefix("yaml\nbackup:")).context("no backup values")?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, format!("backup:{block}"))?;
    let (example, key) =
        (format!("--values={}", file.path().display()), format!("--set=backup.ageRecipients={{{recipient}}}"));
    render(CHART, &[REQUIRED, &example, &key, values])
}

#[test]
#[ignore = "needs an API server and Helm"]
fn backup_job_is_optional_and_accepted_under_the_restricted_profile() -> Result<()> {
    let plain = render(CHART, &[REQUIRED])?;
    ensure!(plain.iter().all(|object| object["kind"] != "CronJob"));
    // As after `helm upgrade --reuse-values` from a chart without these keys.
    let objects = render_backup("age1key", "--set=backup.schedule=null,backup.keep=null,backup.resources=null")?;
    assert_eq!(pod_spec(&objects)?, pod_spec(&plain)?);
    let job = find(&objects, "CronJob", "drover-hub-backup")?;
    assert_eq!(job, find(&render_backup("age1key", "--set=replicas=3")?, "CronJob", "drover-hub-backup")?);
    let template = &job["spec"]["jobTemplate"]["spec"]["template"];
    assert_ne!(template["metadata"]["labels"], find(&objects, "Service", "drover-hub")?["spec"]["selector"]);

    let cluster = Cluster::start(Options::bare("backup-job"))?;
    restricted_namespace(&cluster, "drover-system")?;
    cluster.kubectl_text(["create", "serviceaccount", "default", "--namespace=drover-system"], "")?;
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": job["metadata"], "spec": template["spec"]});
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [job, pod]});
    cluster.kubectl_text(["create", "--dry-run=server", "-f", "-"], &list.to_string())?;

    for (values, expected) in [
        ("--set=backup.ageRecipients=null", "set backup.ageRecipients"),
        ("--set=backup.ageRecipients={AGE-SECRET-KEY-1}", "does not match pattern"),
        ("--set=backup.volume=null", "set backup.volume"),
        ("--set=backup.contextSecret=", "set backup.contextSecret"),
        ("--set=backup.keep=0", "keep"),
    ] {
        let error = render_backup("age1key", values).unwrap_err().to_string();
        ensure!(error.split_once("exited with").is_some_and(|(_, output)| output.contains(expected)), "{error}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn backup_job_stores_an_encrypted_backup_and_keeps_the_newest() -> Result<()> {
    let (key, mut hub) = (AgeKey::generate()?, Fleet::new()?);
    hub.repo.commit("first")?;
    hub.start_hub()?;
    let objects = render_backup(&key.recipient, "--set=backup.keep=2")?;
    let template = &find(&objects, "CronJob", "drover-hub-backup")?["spec"]["jobTemplate"]["spec"]["template"];
    let container = &template["spec"]["containers"][0];
    let words = ["command", "args"].iter().flat_map(|field| container[field].as_array().unwrap());
    let words = Vec::from_iter(words.filter_map(Json::as_str));
    assert_eq!(words[0], "/usr/local/bin/drover");

    let volume = hub.dir().join("volume");
    let (mount, folder) = (container["volumeMounts"][0]["mountPath"].as_str().unwrap(), volume.to_str().unwrap());
    let arguments = Vec::from_iter(words[1..].iter().map(|word| if *word == mount { folder } else { word }));
    ensure!(hub.drover(&arguments).is_err(), "the volume is not mounted");
    fs::create_dir(&volume)?;
    let older = ["hub-20010101T000000Z.tar.zst.age", "hub-20020101T000000Z.tar.zst.age"];
    older.iter().try_for_each(|name| fs::write(volume.join(name), ""))?;
    hub.drover(&arguments)?;
    let mut files = fs::read_dir(&volume)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    assert_eq!((files.len(), &files[0]), (2, &volume.join(older[1])));
    ensure!(fs::read(&files[1])?.starts_with(b"age-encryption.org/v1"));
    ensure!(hub.drover(&["hub", "status"])?.contains("Last backup: 2"));
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn websocket_host_is_added_to_the_advertised_addresses() -> Result<()> {
    for (values, expected) in [
        ("websocket.enabled=false", "drover-hub.drover-system.svc:7443"),
        ("websocket.enabled=true", "drover-hub.drover-system.svc:7443,wss://ws.example"),
        ("websocket.enabled=true,advertise={a.example:7443}", "a.example:7443,wss://ws.example"),
        ("websocket.enabled=true,advertise={wss://ws.example,a.example:7443}", "wss://ws.example,a.example:7443"),
    ] {
        let values = format!("--set=websocket.host=ws.example,{values}");
        let spec = pod_spec(&render(CHART, &[REQUIRED, &values])?)?;
        let flag = json!(format!("--advertise={expected}"));
        ensure!(has(&spec["initContainers"][0]["args"], &flag), "{values}: {spec}");
    }
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn load_balancer_values_reach_their_objects() -> Result<()> {
    let example = format!("--values={CHART}/examples/gke.yaml");
    let values = "--set=websocket.port=443,websocket.tlsSecret=outer,web.service.type=NodePort,\
                  service.type=LoadBalancer,service.externalTrafficPolicy=Local";
    let objects = render(CHART, &[REQUIRED, &example, values])?;
    assert_eq!(find(&objects, "Service", "drover-hub")?["spec"]["externalTrafficPolicy"], "Local");
    assert_eq!(find(&objects, "Service", "drover-hub-web")?["spec"]["type"], "NodePort");
    assert_eq!(find(&objects, "Service", "drover-hub-websocket")?["spec"]["ports"][0]["port"], 443);
    for name in ["drover-hub-web", "drover-hub-websocket"] {
        let annotation =
            &find(&objects, "Service", name)?["metadata"]["annotations"]["cloud.google.com/backend-config"];
        assert_eq!(annotation, &json!(format!(r#"{{"default": "{name}"}}"#)));
        assert_eq!(find(&objects, "BackendConfig", name)?["metadata"]["namespace"], "drover-system");
    }
    let route = &find(&objects, "Ingress", "drover-hub-websocket")?["spec"]["rules"][0]["http"]["paths"][0];
    assert_eq!(route["path"], "/websocket");
    assert_eq!(route["backend"]["service"], json!({"name": "drover-hub-websocket", "port": {"name": "websocket"}}));

    let spec = pod_spec(&objects)?;
    let hub = &spec["containers"][0];
    let tls = "--websocket-tls=/run/drover-hub/websocket/tls.crt,/run/drover-hub/websocket/tls.key";
    let mount = json!({"name": "websocket", "mountPath": "/run/drover-hub/websocket", "readOnly": true});
    ensure!(has(&hub["args"], &json!("--websocket=0.0.0.0:8082")) && has(&hub["args"], &json!(tls)), "{hub}");
    ensure!(has(&hub["ports"], &json!({"name": "websocket", "containerPort": 8082})), "{hub}");
    ensure!(has(&hub["volumeMounts"], &mount), "{hub}");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn spoke_takes_containers_an_identity_and_a_websocket_ca() -> Result<()> {
    let pem = rcgen::generate_simple_self_signed(["ws.example".to_owned()])?.cert.pem();
    let example = format!("--values={SPOKE_CHART}/examples/age-key-kms.yaml");
    let ca = format!("--set-json=websocketCA={}", json!(pem));
    let sidecar = "--set=extraContainers[0].name=sidecar,extraContainers[0].image=sidecar";
    let objects = render(SPOKE_CHART, &[SPOKE_REQUIRED, &example, &ca, sidecar])?;
    let annotations = &find(&objects, "ServiceAccount", "drover-spoke")?["metadata"]["annotations"];
    assert_eq!(annotations["drover.dev/prune"], "keep");
    ensure!(annotations["eks.amazonaws.com/role-arn"].is_string(), "{annotations}");
    assert_eq!(find(&objects, "ConfigMap", "drover-websocket-ca")?["data"]["ca.crt"], json!(pem));

    let spec = pod_spec(&objects)?;
    assert_eq!(spec["initContainers"][0]["name"], "age-key");
    assert_eq!(spec["containers"][1]["name"], "sidecar");
    let spoke = &spec["containers"][0];
    let variable = json!({"name": "DROVER_WEBSOCKET_CA", "value": "/etc/drover-websocket-ca/ca.crt"});
    ensure!(has(&spoke["env"], &variable), "{spoke}");
    for (name, path) in [("websocket-ca", "/etc/drover-websocket-ca"), ("age-key", "/run/age-key")] {
        ensure!(has(&spoke["volumeMounts"], &json!({"name": name, "mountPath": path, "readOnly": true})), "{spoke}");
    }

    let error = render(SPOKE_CHART, &[SPOKE_REQUIRED, "--set=websocketCA=ca.pem"]).unwrap_err().to_string();
    ensure!(error.contains("has no PEM certificate"), "{error}");
    Ok(())
}

/// `helm upgrade --reuse-values` keeps the defaults of the installed chart, which lack newer keys.
/// A null removes a key.
#[test]
#[ignore = "needs Helm"]
fn values_of_an_earlier_release_render_the_same_pods() -> Result<()> {
    let hub = "--set=websocket=null,web.service=null,service.externalTrafficPolicy=null,extraInitContainers=null,\
               extraObjects=null,backup=null";
    let spoke = "--set=websocketCA=null,serviceAccountAnnotations=null,extraInitContainers=null,extraContainers=null,\
                 extraVolumes=null,extraVolumeMounts=null";
    let console = "--set=web.host=drover.example.com";
    assert_eq!(pod_spec(&render(CHART, &[REQUIRED, console, hub])?)?, pod_spec(&render(CHART, &[REQUIRED, console])?)?);
    assert_eq!(render(SPOKE_CHART, &[SPOKE_REQUIRED, spoke])?, render(SPOKE_CHART, &[SPOKE_REQUIRED])?);

    let enabled = "--set=websocket.enabled=true,websocket.port=null,websocket.service=null,websocket.ingress=null";
    let objects = render(CHART, &[REQUIRED, enabled])?;
    assert_eq!(find(&objects, "Service", "drover-hub-websocket")?["spec"]["ports"][0]["port"], 8082);
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn only_the_init_container_gets_the_ca_secret() -> Result<()> {
    let objects = render(CHART, &[REQUIRED, "--set=bootstrap.caSecret=acme"])?;
    let spec = &find(&objects, "StatefulSet", "drover-hub")?["spec"]["template"]["spec"];
    let volume = json!({"name": "ca", "secret": {"secretName": "acme", "defaultMode": 288, "optional": true}});
    let mount = json!({"name": "ca", "mountPath": "/run/drover-hub/ca", "readOnly": true});
    let bootstrap = &spec["initContainers"][0];
    ensure!(has(&spec["volumes"], &volume) && has(&bootstrap["volumeMounts"], &mount), "{spec}");
    ensure!(!has(&spec["containers"][0]["volumeMounts"], &mount), "{spec}");
    for flag in ["--ca-cert=/run/drover-hub/ca/tls.crt", "--ca-key=/run/drover-hub/ca/tls.key"] {
        ensure!(has(&bootstrap["args"], &json!(flag)), "{bootstrap}");
    }
    Ok(())
}
