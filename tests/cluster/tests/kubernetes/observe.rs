//! Tests `drover-spoke --observe` and `drover compare`: each verdict, the audit log, and the takeover that follows.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, Program, fleet, process, tools};

/// More than one page of the comparison.
const RETIRED: usize = 520;

pub(crate) fn object(api_version: &str, kind: &str, name: &str, mut fields: Json) -> Json {
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    fields["metadata"]["name"] = name.into();
    fields
}

pub(crate) fn deployment(name: &str, variables: &[&str]) -> Json {
    let env: Vec<_> = variables.iter().map(|name| json!({"name": name, "value": "1"})).collect();
    let container = json!({"name": "app", "image": "app:1", "env": env, "ports": [{"containerPort": 80}]});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": {"serviceAccountName": "app", "containers": [container]}});
    object(
        "apps/v1",
        "Deployment",
        name,
        json!({"spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}),
    )
}

fn service() -> Json {
    object("v1", "Service", "web", json!({"spec": {"type": "NodePort", "ports": [{"port": 80}]}}))
}

fn secret(value: &str) -> Json {
    object("v1", "Secret", "login", json!({"data": {"password": value}}))
}

/// With `create`, the manager also owns the defaults, as with Helm 3 and Argo CD.
pub(crate) fn send(site: &Site, verb: &str, manager: &str, items: &[Json]) -> Result<()> {
    let (line, list) = (
        format!("{verb} --field-manager={manager} -n default -f -"),
        json!({"apiVersion": "v1", "kind": "List", "items": items}),
    );
    site.cluster.kubectl_text(line.split(' '), &list.to_string()).map(drop)
}

pub(crate) fn crd(group: &str, kind: &str) -> Json {
    let plural = format!("{}s", kind.to_lowercase());
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let spec = json!({"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
        "versions": [{"name": if group == "argoproj.io" { "v1alpha1" } else { "v1" }, "served": true, "storage": true, "schema": schema}]});
    object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &format!("{plural}.{group}"), json!({"spec": spec}))
}

fn deploy_with_old_tools(site: &Site) -> Result<()> {
    let (flux, helm) = ("kustomize.toolkit.fluxcd.io", "helm.toolkit.fluxcd.io");
    send(
        site,
        "create",
        "test",
        &[crd(flux, "Kustomization"), crd(helm, "HelmRelease"), crd("argoproj.io", "Application")],
    )?;
    site.kubectl(&["wait", "--for=condition=Established", "crd", "--all"])?;
    let ids = [
        "default_loses_apps_Deployment",
        "_app__read_rbac.authorization.k8s.io_ClusterRole",
        "default_repo_source.toolkit.fluxcd.io_GitRepository",
    ];
    let inventory = json!({"status": {"inventory": {"entries": ids.map(|id| json!({"id": id, "v": "v1"}))}}});
    let application = |name: &str, cluster: &str| {
        let resource =
            |index| json!({"version": "v1", "kind": "Secret", "namespace": name, "name": format!("s{index}")});
        let resources: Vec<_> = (0..RETIRED).map(resource).collect();
        let fields = json!({"spec": {"destination": {"name": cluster}}, "status": {"resources": resources}});
        object("argoproj.io/v1alpha1", "Application", name, fields)
    };
    let tracked =
        json!({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "afar:/ConfigMap:default/tracked"}}});
    let records = [
        object(&format!("{flux}/v1"), "Kustomization", "apps", inventory),
        object(&format!("{helm}/v1"), "HelmRelease", "pending", json!({})),
        application("retired", "in-cluster"),
        application("elsewhere", "other"),
        object("v1", "ConfigMap", "tracked", tracked.clone()),
        object("v1", "ConfigMap", "copied", tracked),
    ];
    send(site, "create", "test", &records)?;
    send(site, "apply --server-side", "kustomize-controller", &[deployment("loses", &["A", "B"]), secret("b2xk")])?;
    let mut labelled = deployment("same", &["A"]);
    labelled["metadata"]["labels"] = json!({"app.kubernetes.io/instance": "afar"});
    let mut scaled = deployment("shrinks", &["A"]);
    scaled["spec"]["replicas"] = 3.into();
    send(site, "create", "argocd-controller", &[labelled, scaled, service()])?;

    site.write("chart/Chart.yaml", "apiVersion: v2\nname: chart\nversion: 1.0.0\n")?;
    site.write(
        "chart/templates/role.yaml",
        &object("rbac.authorization.k8s.io/v1", "ClusterRole", "charted", json!({})).to_string(),
    )?;
    let mut command = Command::new(tools::program(Program::Helm)?);
    command.args(["install", "fleet-app"]).arg(site.fleet.repo.dir().join("chart")).env("HOME", site.fleet.dir());
    command.arg("--kubeconfig").arg(site.cluster.kubeconfig());
    fleet::run(command).map(drop)
}

fn commit_bundles(site: &Site) -> Result<()> {
    site.bundle("web", "  namespace: default\n  adopt: always\n")?;
    let deployments = ["same", "loses", "shrinks"].map(|name| deployment(name, &["A"]));
    for (index, manifest) in deployments.into_iter().chain([service(), secret("bmV3")]).enumerate() {
        site.write(&format!("web/{index}.yaml"), &manifest.to_string())?;
    }
    site.bundle("new", "  namespace: new\n")?;
    site.write("new/map.yaml", &config_map("map", "1"))?;
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "app", "image": "app:1"}]});
    let hook = json!({"metadata": {"annotations": {"drover.dev/hook": "pre"}}, "spec": {"template": {"spec": pod}}});
    site.write("new/hook.yaml", &object("batch/v1", "Job", "migrate", hook).to_string())?;
    site.fleet.repo.commit("Add bundles").map(drop)
}

/// The output of a comparison that exits 1.
fn compare(site: &Site, arguments: &[&str]) -> Result<String> {
    let mut command = site.fleet.command("drover");
    command.arg("compare").args(arguments).env("DROVER_CONTEXT", site.fleet.context());
    let output = process::output(command)?;
    let warning = "warning: no cluster has the label \"absent\"; `drover get clusters` lists the labels\n";
    let expected = if arguments.contains(&"!absent") { warning } else { "" };
    ensure!(output.status.code() == Some(1) && output.stderr == expected.as_bytes(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

const EXPECTED: &str = r#"observed is NOT equal
unreadable: 1
  HelmRelease.helm.toolkit.fluxcd.io default/pending (HelmRelease/default/pending): it has no readable inventory; let its tool reconcile it
different: 3
  Deployment.apps default/loses (main/web), restarts its Pods
    /spec/template/spec/containers/0/env/1: {"name":"B","value":"1"} → (none)
  Deployment.apps default/shrinks (main/web)
    /spec/replicas: 3 → 1
  Secret default/login (main/web)
    /data/password: *** → ***
only in the old tool: 3
  ClusterRole.rbac.authorization.k8s.io app:read (Kustomization/default/apps)
  ClusterRole.rbac.authorization.k8s.io charted (Helm/default/fleet-app)
  ConfigMap default/tracked (Application/afar)
only in Drover: 1
  ConfigMap new/map (main/new): it would be created
equal: 2
hooks: 1
  Job.batch new/migrate (main/new): a takeover runs it, as an upgrade does
the tools' own: 1
ignored: 520
hand-over: make it equal first. Then pause the old tool in observed and protect its objects, in this order, and compare again:
  kubectl -n default patch kustomizations.kustomize.toolkit.fluxcd.io apps --type merge --field-manager flux-client-side-apply -p '{"spec":{"suspend":true}}'
  kubectl -n default patch helmreleases.helm.toolkit.fluxcd.io pending --type merge --field-manager flux-client-side-apply -p '{"spec":{"suspend":true}}'
cannot see: objects have the marks of Application/afar, not found in this cluster; unless you have deleted them, Argo CD runs elsewhere: pass its kubeconfig context with --argocd-context
"#;

/// Returns the number of dry-runs.
fn ensure_no_writes(site: &Site, audit_offset: usize) -> Result<usize> {
    let mut requests = site.cluster.audit()?.split_off(audit_offset);
    requests.retain(|request| {
        let is_read = ["get", "list", "watch"].contains(&request.verb.as_str());
        request.user_agent.starts_with("drover-spoke/") && !is_read && request.namespace != "drover-system"
    });
    ensure!(requests.iter().all(|request| request.uri.contains("dryRun=All")), "{requests:#?}");
    Ok(requests.len())
}

pub(crate) fn wait_observing(site: &Site, bundle: &str) -> Result<()> {
    let is_observing = |status: &Json| {
        let found = fleet::bundle(status, site.name(), bundle);
        found.is_some_and(|found| {
            found["sync"] == "Waiting" && found["health"] == "Unknown" && found["hold"]["kind"] == "observing"
        })
    };
    site.fleet.wait("the hold `observing`", is_observing).map(drop)
}

fn restart(site: &mut Site, arguments: &[&str]) -> Result<usize> {
    site.kill_spoke()?;
    let gap = compare(site, &["-l", "!absent"])?;
    ensure!(gap.contains("incomplete: ") && gap.contains("is not connected"), "{gap}");
    let audit_offset = site.cluster.audit()?.len();
    site.fleet.spoke_args(arguments);
    site.start_spoke()?;
    Ok(audit_offset)
}

#[test]
#[ignore = "needs an API server and Helm"]
fn observer_writes_nothing_and_predicts_the_takeover() -> Result<()> {
    let mut site = Site::start(Options::bare("observed"))?;
    site.kubectl(&["create", "namespace", "drover-system"])?;
    deploy_with_old_tools(&site)?;
    commit_bundles(&site)?;
    site.fleet.spoke_args(&["--observe"]);
    site.join(site.cluster.kubeconfig())?;
    ["main/web", "main/new"].iter().try_for_each(|bundle| wait_observing(&site, bundle))?;
    assert_eq!(compare(&site, &["observed", "--ignore=Application/default/retired"])?, EXPECTED);
    ensure!(ensure_no_writes(&site, 0)? >= 5, "the audit log lacks the dry-runs");

    let specs = |site: &Site| {
        let names = [("deployment", "same"), ("service", "web"), ("deployment", "shrinks"), ("deployment", "loses")];
        names
            .iter()
            .map(|(kind, name)| Ok(site.object(kind, name, "default")?["spec"].take()))
            .collect::<Result<Vec<_>>>()
    };
    let mut predicted = specs(&site)?;
    predicted[2]["replicas"] = 1.into();
    predicted[3]["template"]["spec"]["containers"][0]["env"].as_array_mut().context("no env")?.pop();
    restart(&mut site, &[])?;
    site.fleet.wait("the takeover", |status| {
        fleet::bundle(status, "observed", "main/web").is_some_and(|web| web["sync"] == "Applied")
    })?;
    assert_eq!(specs(&site)?, predicted);
    site.wait_object("the hook runs now", ("job", "migrate", "new"), |found| found.is_some())?;

    // A spoke that owns objects neither prunes nor restores them while it observes, and does not forget them.
    let audit_offset = restart(&mut site, &["--observe"])?;
    wait_observing(&site, "main/web")?;
    site.kubectl(&["delete", "secret", "login", "-n", "default"])?;
    site.remove("web/3.yaml")?;
    site.fleet.repo.commit("Remove the Service")?;
    fleet::wait_for("the Service to differ", || Ok(compare(&site, &["observed"])?.contains("would prune it")))?;
    ensure_no_writes(&site, audit_offset)?;
    restart(&mut site, &[])?;
    site.wait_object("the Secret is restored", ("secret", "login", "default"), |found| found.is_some())?;
    ensure!(String::from_utf8(site.spoke(&["inventory"])?.stdout)?.contains("Service default/web"));
    Ok(())
}
