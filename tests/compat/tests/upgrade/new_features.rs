//! Features of the current hub that need no spoke upgrade, with an old spoke on a real API server.

use anyhow::{Result, ensure};
use tests_compat::baseline::{self, Baseline};
use tests_tools::fleet::{self, Backend};
use tests_tools::{Cluster, Options, Program, tools};
use tests_wire::hub::{Hub, config_map};

const CONFIG: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n\
    data: {key: '{{ .Values.name }} in {{ .Values.zone }} with ${HOME}'}\n";
const WORKLOAD: &str = "\
apiVersion: v1
kind: Secret
metadata: {name: web}
data:
  key: {{ printf `%s@%s` .Values.name .Values.zone | b64enc }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        checksum/config: {{ include `web/templates/config.yaml` . | sha256sum }}
    spec:
      containers: [{name: web, image: web, envFrom: [{configMapRef: {name: web}}, {secretRef: {name: web}}]}]
";

fn declare(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

fn bundle(name: &str, more: &str) -> String {
    declare("Bundle", name, &format!("path: {name}, namespace: shop, targets: [{{selector: {{}}}}]{more}"))
}

fn finish_rollouts(hub: &Hub) -> Result<()> {
    hub.fleet.drover(&["wait", "--commit", &hub.head()?, "--timeout=2m"]).map(drop)
}

fn live(kube: &Cluster, object: &str, template: &str) -> Result<String> {
    kube.kubectl_text(["get", object, "-n=shop", &format!("-o=go-template={{{{{template}}}}}")], "")
}

pub(crate) fn old_spoke_binds_late_values(from: Baseline) -> Result<()> {
    let declarations = |zone: &str| {
        let variables = format!(", variables: {{cluster: {{late: true}}, zone: {{late: true, default: {zone}}}}}");
        let render = ", render: {helm: {values: {name: '${cluster.name}', zone: '${zone}'}}}";
        declare("Cluster", "kube", "") + &bundle("web", &(variables + render))
    };
    let first = declarations("eu");
    let files = [
        ("drover.yaml", &*first),
        ("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n"),
        ("web/templates/config.yaml", CONFIG),
        ("web/templates/workload.yaml", WORKLOAD),
    ];
    let kube = Cluster::start(Options::full("kube"))?;
    let mut hub = Hub::start_with_args(&files, &["--helm", &tools::program(Program::Helm)?.to_string_lossy()])?;
    hub.fleet.use_spoke_of(&baseline::programs(from)?);
    hub.fleet.join("kube", Backend::Kube(kube.kubeconfig()))?;
    for zone in ["eu", "us"] {
        hub.commit("drover.yaml", &declarations(zone))?;
        finish_rollouts(&hub)?;
        assert_eq!(live(&kube, "configmap/web", ".data.key")?, format!("kube in {zone} with ${{HOME}}"));
        assert_eq!(live(&kube, "secret/web", ".data.key | base64decode")?, format!("kube@{zone}"));
        let checksum = live(&kube, "deployment/web", "index .spec.template.metadata.annotations `checksum/config`")?;
        ensure!(checksum.contains(&format!("zone={zone}")), "{checksum}");
    }
    Ok(())
}

pub(crate) fn old_spoke_finishes_the_revert_of_a_change_that_a_freeze_kept_from_it(from: Baseline) -> Result<()> {
    let sale = "selector: {}, until: '2099-01-01T00:00:00Z', reason: sale, exceptBundles: [prices]";
    let sale = declare("Freeze", "sale", sale);
    let release = |hub: &Hub, version: &str, freeze: &str| {
        for name in ["web", "prices"] {
            hub.fleet.repo.write(&format!("{name}/{name}.yaml"), &config_map(name, version))?;
        }
        hub.commit("bundles.drover.yaml", &(bundle("web", "") + &bundle("prices", "") + freeze))?;
        let commit = hub.head()?;
        hub.fleet.wait("the hub to read the commit", |status| status["sources"][0]["commit"] == *commit).map(drop)
    };
    let kube = Cluster::start(Options::bare("kube"))?;
    let value = |name: &str| live(&kube, &format!("configmap/{name}"), ".data.key");
    let mut hub = Hub::start_with(&[("drover.yaml", &declare("Cluster", "kube", ""))])?;
    hub.fleet.use_spoke_of(&baseline::programs(from)?);
    hub.fleet.join("kube", Backend::Kube(kube.kubeconfig()))?;
    release(&hub, "one", "")?;
    finish_rollouts(&hub)?;

    hub.fleet.kill_spoke("kube");
    fleet::wait_for("the spoke to disconnect", || Ok(hub.fleet.cluster("kube")?["connected"] == false))?;
    release(&hub, "two", "")?;
    release(&hub, "two", &sale)?;
    hub.fleet.start_spoke("kube")?;
    fleet::wait_for("the excepted bundle to change", || Ok(value("prices")? == "two"))?;
    assert_eq!(value("web")?, "one");

    release(&hub, "one", &sale)?;
    fleet::wait_for("the excepted bundle to be reverted", || Ok(value("prices")? == "one"))?;
    for version in ["one", "three"] {
        release(&hub, version, "")?;
        finish_rollouts(&hub)?;
        assert_eq!(value("web")?, version);
    }
    Ok(())
}
