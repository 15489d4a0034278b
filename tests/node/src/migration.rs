//! A Helm release and a kustomization of Flux are imported, observed, compared and taken over, and no Pod restarts.
//!
//! Flux does not run. The test leaves what its controllers would: their field managers and origin labels, the
//! Kustomization's inventory and the HelmRelease's history. It has its own hub, because it restarts the spoke.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::{Program, tools};

use crate::cluster::{Cluster, eventually};
use crate::manifests::{App, GOOD, documents, object};

pub(crate) const NAME: &str = "flux-takeover";
const CLUSTER: &str = "prod";
const URL: &str = "https://git.example.com/acme/fleet.git";
const KUSTOMIZE: &str = "kustomize.toolkit.fluxcd.io";
const HELM: &str = "helm.toolkit.fluxcd.io";

fn resource(api_version: &str, kind: &str, name: &str, spec: &Json) -> Json {
    let mut resource = object(api_version, kind, name);
    resource["metadata"]["namespace"] = NAME.into();
    resource["spec"] = spec.clone();
    resource
}

fn kustomization() -> Json {
    let spec = json!({"interval": "10m", "prune": true, "path": "./apps", "sourceRef": {"kind": "GitRepository", "name": "fleet"}});
    resource(&format!("{KUSTOMIZE}/v1"), "Kustomization", "apps", &spec)
}

fn helm_release() -> Json {
    let chart = json!({"chart": "./charts/shop", "sourceRef": {"kind": "GitRepository", "name": "fleet"}});
    let spec = json!({"interval": "10m", "chart": {"spec": chart}, "values": {"answer": GOOD}});
    resource(&format!("{HELM}/v2"), "HelmRelease", "shop", &spec)
}

fn crd(group: &str, version: &str, kind: &str) -> Json {
    let plural = format!("{}s", kind.to_lowercase());
    let mut crd = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &format!("{plural}.{group}"));
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    crd["spec"] = json!({"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
        "versions": [{"name": version, "served": true, "storage": true, "schema": schema}]});
    crd
}

fn kubectl(cluster: &Cluster, line: &str, input: &str) -> Result<String> {
    cluster.run_with_input(&line.split(' ').chain(["--namespace", NAME]).collect::<Vec<_>>(), input)
}

fn write_repository(fleet: &Fleet, cluster: &Cluster) -> Result<()> {
    let (mut web, mut shop) = (App::new(cluster, "web", GOOD), App::new(cluster, "shop", GOOD));
    web.container()["envFrom"] = json!([{"configMapRef": {"name": "settings"}}]);
    shop.container()["env"][0]["value"] = "{{ .Values.answer }}".into();
    let source = resource(
        "source.toolkit.fluxcd.io/v1",
        "GitRepository",
        "fleet",
        &json!({"url": URL, "ref": {"branch": "main"}}),
    );
    let generator = "configMapGenerator: [{name: settings, literals: [MODE=fast]}]";
    let files = [
        ("clusters/prod/apps.yaml", documents(&[source, kustomization()])),
        ("apps/kustomization.yaml", format!("namespace: {NAME}\nresources: [web.yaml, shop.yaml]\n{generator}\n")),
        ("apps/web.yaml", documents(&web.objects())),
        ("apps/shop.yaml", documents(&[helm_release()])),
        ("charts/shop/Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n".into()),
        ("charts/shop/templates/shop.yaml", documents(&shop.objects())),
    ];
    files.iter().try_for_each(|(path, text)| fleet.repo.write(path, text))
}

fn apply_as_kustomize_controller(fleet: &Fleet, cluster: &Cluster) -> Result<()> {
    let built = cluster.run(&["kustomize", &fleet.repo.dir().join("apps").to_string_lossy()])?;
    let labelled = kubectl(
        cluster,
        &format!("label --local -f - -o json {KUSTOMIZE}/name=apps {KUSTOMIZE}/namespace={NAME}"),
        &built,
    )?;
    let applied = kubectl(cluster, "apply --server-side --field-manager=kustomize-controller -f - -o json", &labelled)?;
    let entry = |item: &Json| {
        let api_version = item["apiVersion"].as_str()?;
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let id = format!("{NAME}_{}_{group}_{}", item["metadata"]["name"].as_str()?, item["kind"].as_str()?);
        Some(json!({"id": id, "v": version}))
    };
    let (applied, mut owner) = (serde_json::from_str::<Json>(&applied)?, kustomization());
    owner["status"]["inventory"]["entries"] =
        applied["items"].as_array().context("no items")?.iter().filter_map(entry).collect();
    cluster.apply(&[owner])
}

/// Without server-side apply, the manager also owns the defaults, which is the harder case.
fn install_as_helm_controller(fleet: &Fleet, cluster: &Cluster) -> Result<()> {
    let (chart, values) = (fleet.repo.dir().join("charts/shop"), format!("--set=answer={GOOD}"));
    cluster.helm(&[
        "install",
        "shop",
        &chart.to_string_lossy(),
        "--namespace",
        NAME,
        "--server-side=false",
        &values,
    ])?;
    for name in ["deployment/shop", "service/shop"] {
        kubectl(cluster, &format!("label {name} --field-manager=helm {HELM}/name=shop {HELM}/namespace={NAME}"), "")?;
        let managers = kubectl(cluster, &format!("get {name} -o jsonpath={{.metadata.managedFields}}"), "")?;
        ensure!(managers.contains(r#""helm""#), "{managers}");
        let managers: Json = serde_json::from_str(&managers.replace(r#""helm""#, r#""helm-controller""#))?;
        kubectl(
            cluster,
            &format!("patch {name} --type=merge -p {}", json!({"metadata": {"managedFields": managers}})),
            "",
        )?;
    }
    let history = json!([{"name": "shop", "namespace": NAME, "version": 1, "status": "deployed"}]);
    let status = json!({"status": {"storageNamespace": NAME, "history": history}});
    kubectl(cluster, &format!("patch helmrelease/shop --type=merge -p {status}"), "").map(drop)
}

/// Changes if an object is replaced or gets another spec, or if a container restarts.
fn running(cluster: &Cluster) -> Result<String> {
    let fields = "{.metadata.uid}{.spec}{.status.containerStatuses[*].containerID}";
    let format = format!("-o=jsonpath={{range .items[*]}}{fields}{{end}}");
    cluster.run(&["get", "pods,replicasets,deployments,services", "--namespace", NAME, &format])
}

fn migrate(cluster: &Cluster) -> Result<()> {
    let mut fleet = Fleet::new()?;
    write_repository(&fleet, cluster)?;
    cluster.apply(&[
        object("v1", "Namespace", NAME),
        crd(KUSTOMIZE, "v1", "Kustomization"),
        crd(HELM, "v2", "HelmRelease"),
    ])?;
    cluster.run(&["wait", "--for=condition=Established", "crd", "--all"])?;
    apply_as_kustomize_controller(&fleet, cluster)?;
    install_as_helm_controller(&fleet, cluster)?;
    kubectl(cluster, "wait --for=condition=Available --timeout=3m deployment/web deployment/shop", "")?;
    let before = running(cluster)?;
    ensure!(before.matches("://").count() == 2, "two containers should run: {before}");

    let mut import = fleet.command("drover");
    import
        .args(["import", "--from=flux", "--offline", "--take-over-helm-releases", "--repo", URL])
        .arg(fleet.repo.dir());
    import.env("PATH", tools::path_with(&[Program::Helm, Program::Kustomize])?).env("XDG_CACHE_HOME", fleet.dir());
    let findings = fleet::run(import)?;
    let commit = fleet.repo.commit("Import from Flux")?;
    fleet.use_renderers()?;
    fleet.start_hub()?;
    fleet.spoke_args(&["--observe"]);
    fleet.join(CLUSTER, Backend::Kube(cluster.kubeconfig.clone()))?;
    // A cluster that the caller supplied may have Helm releases of its own.
    let releases: Vec<Json> = serde_json::from_str(&cluster.helm(&["list", "--all-namespaces", "-o=json"])?)?;
    let others = releases.iter().filter(|release| release["namespace"] != NAME);
    let ignored: Vec<_> = others
        .filter_map(|release| {
            Some(format!("--ignore=Helm/{}/{}", release["namespace"].as_str()?, release["name"].as_str()?))
        })
        .collect();
    let compare: Vec<_> = ["compare", CLUSTER].into_iter().chain(ignored.iter().map(String::as_str)).collect();
    let compared = eventually("the cluster to be equal", || fleet.drover(&compare)).context(findings)?;
    ensure!(compared.starts_with("prod is equal\nequal: 5\nthe tools' own: 1\n"), "{compared}");
    let owned = || kubectl(cluster, "get deployments,services,configmaps -l drover.dev/owner -o name", "");
    ensure!(owned()?.is_empty(), "the observing spoke marked objects");

    kubectl(cluster, "delete kustomization/apps helmrelease/shop", "")?;
    fleet.kill_spoke(CLUSTER);
    fleet.spoke_args(&[]);
    fleet.start_spoke(CLUSTER)?;
    fleet::wait_for("Drover to own all objects", || Ok(owned()?.lines().count() == 5))?;
    fleet.wait_settled(&commit)?;
    let objects = kubectl(cluster, "get deployments,services,configmaps --show-managed-fields -o json", "")?;
    ensure!(
        ["fluxcd.io", "helm-controller", "kustomize-controller"].iter().all(|mark| !objects.contains(mark)),
        "{objects}"
    );
    ensure!(running(cluster)? == before, "the takeover changed\n{before}\nto\n{}", running(cluster)?);
    fleet.drover(&compare).map(drop)
}

pub(crate) fn run(cluster: &Cluster) -> Result<()> {
    let result = migrate(cluster);
    cluster.run(&["delete", "namespace", "drover-system", "--ignore-not-found"])?;
    result
}
