//! Benchmarks a commit to a large chart that has each cluster's name in its values, against one plain run of Helm.

pub(crate) mod full_check;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tests_tools::process;
use tests_tools::tools::{self, Program};
use tests_wire::hub::{Hub, config_map};

use crate::clients::{Clients, Options};
use crate::metrics::Scrape;
use crate::stats::Times;
use crate::{log, progress, show};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The clusters of the first wave, which are the connected ones.
const CANARIES: usize = 10;
const CLUSTERS_PER_FILE: usize = 1_000;

#[derive(Clone, Copy, clap::Args)]
#[group(skip)]
pub(crate) struct Size {
    /// Number of declared clusters in `late`. Each costs a run of Helm for each commit
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(10..))]
    late_clusters: u32,
    /// Number of components, of three objects each, in the chart of `late`
    #[arg(long, default_value_t = 40)]
    late_components: usize,
}

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let (helm, files) = (tools::program(Program::Helm)?, files(size));
    let args = [&log::ARGS[..], &["--helm", helm.to_str().context("the path of Helm is not UTF-8")?]].concat();
    let hub = Hub::start_with_args(&Vec::from_iter(files.iter().map(|(path, text)| (&**path, &**text))), &args)?;
    let metrics = log::metrics_address(&hub)?;
    let join = |first: usize| -> Result<Clients> {
        let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", &format!("cluster-{first:05}")])?;
        Clients::start(hub.fleet.dir(), &token, Options { first, ..Options::new(1) })
    };
    let mut canaries = (0..CANARIES).map(join).collect::<Result<Vec<_>>>()?;
    let mut wait = |value: &str| canaries.iter_mut().try_for_each(|one| one.wait_holding("round", value, TIMEOUT));
    let runs_when_idle = || -> Result<u64> {
        progress::wait_idle(&hub, metrics, Duration::from_secs(1), TIMEOUT)?;
        Ok(Scrape::fetch(metrics)?.get("helm_runs_total"))
    };
    wait("first")?;
    let [mut rendered, mut assigned, mut bare]: [Times; 3] = Default::default();
    let (mut runs, mut most_runs) = (runs_when_idle()?, 0);
    for value in (0..rounds).map(|round| format!("round-{round}")) {
        let head = hub.commit("chart/templates/round.yaml", &config_map("round", &value))?;
        wait(&value)?;
        let (now, seen) = (SystemTime::now(), log::of_commit(&hub, "fetched a new commit", &head)?);
        assigned.push(now.duration_since(seen)?);
        rendered.push(log::rendered(&hub, &head)?.duration_since(seen)?);
        let before = std::mem::replace(&mut runs, runs_when_idle()?);
        ensure!(runs > before, "the hub counted no run of Helm");
        most_runs = most_runs.max(runs - before);
        bare.push(time_plain_helm(&helm, hub.fleet.repo.dir(), size)?);
    }
    let bundles = progress::bundles(&hub.context, hub.address()?)?;
    ensure!(bundles.iter().any(|one| one.clusters == size.late_clusters), "goals are missing: {bundles:?}");
    show(&[
        ("clusters, objects", format!("{}, {}", size.late_clusters, 3 * size.late_components + 1)),
        ("Helm runs per commit, at most", most_runs.to_string()),
        ("seen -> rendered and checked", rendered.to_string()),
        ("seen -> the first wave has it", assigned.to_string()),
        ("one bare helm template", bare.to_string()),
        ("ratio of the medians", format!("{:.2}", assigned.median() / bare.median())),
    ]);
    Ok(())
}

fn time_plain_helm(helm: &Path, repository: &Path, size: Size) -> Result<Duration> {
    let mut command = Command::new(helm);
    command
        .args(["template", "--namespace=shop", "--set=cluster=cluster-00000", "stack"])
        .arg(repository.join("chart"));
    let start = Instant::now();
    let output = process::output(command)?;
    let (time, objects) = (start.elapsed(), String::from_utf8_lossy(&output.stdout).matches("\nkind: ").count());
    ensure!(objects == 3 * size.late_components + 1, "helm template: {}", String::from_utf8_lossy(&output.stderr));
    Ok(time)
}

fn files(size: Size) -> Vec<(String, String)> {
    let cluster = |number: usize| {
        let name = match number < CANARIES {
            true => format!("cluster-{number:05}, labels: {{ring: canary}}"),
            false => format!("store-{}-{number}", ["eu", "us", "apac"][number % 3]),
        };
        format!("---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n")
    };
    let clusters: Vec<String> = (0..size.late_clusters as usize).map(cluster).collect();
    let parts = clusters.chunks(CLUSTERS_PER_FILE).enumerate();
    let mut files: Vec<_> =
        parts.map(|(part, all)| (format!("clusters/part-{part}.drover.yaml"), all.concat())).collect();
    let mut values = String::new();
    for name in (0..size.late_components).map(|number| format!("part{number}")) {
        values.push_str(&VALUES.replace("NAME", &name));
        values.extend((0..40).map(|n| format!("    option{n}: {{enabled: true, interval: {n}s}}\n")));
        files.push((format!("chart/templates/{name}-config.yaml"), CONFIG.replace("NAME", &name)));
        files.push((format!("chart/templates/{name}.yaml"), WORKLOAD.replace("NAME", &name)));
    }
    let fixed = [
        ("drover.yaml", DECLARATIONS),
        ("chart/Chart.yaml", "apiVersion: v2\nname: stack\nversion: 1.0.0\n"),
        ("chart/values.yaml", &values),
        ("chart/templates/_helpers.tpl", HELPERS),
        ("chart/templates/round.yaml", &config_map("round", "first")),
    ];
    files.extend(fixed.map(|(path, text)| (path.to_owned(), text.to_owned())));
    files
}

const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {ring: canary}}, maxConcurrent: 100%}
  - {name: rest, selector: {}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: stack}
spec:
  path: chart
  namespace: shop
  variables: {cluster: {late: true}}
  render: {helm: {values: {cluster: '${cluster.name}'}}}
  targets: [{selector: {}}]
";
const VALUES: &str = "\
NAME:
  image: registry.example.com/NAME:v1
  resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 128Mi}}
  settings:
";
const HELPERS: &str = r#"{{- define "labels" -}}
app.kubernetes.io/name: {{ .Chart.Name | trunc 63 | trimSuffix "-" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}
"#;
const CONFIG: &str = r#"apiVersion: v1
kind: ConfigMap
metadata:
  name: NAME
  labels: {{- include "labels" . | nindent 4 }}
data:
  config.yaml: |
    cluster: {{ .Values.cluster }}
    {{- toYaml .Values.NAME.settings | nindent 4 }}
"#;
const WORKLOAD: &str = r#"apiVersion: apps/v1
kind: Deployment
metadata:
  name: NAME
  labels: {{- include "labels" . | nindent 4 }}
spec:
  selector: {matchLabels: {component: NAME}}
  template:
    metadata:
      labels: {{- include "labels" . | nindent 8 }}
        component: NAME
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/NAME-config.yaml") . | sha256sum }}
    spec:
      containers:
      - name: app
        image: {{ .Values.NAME.image }}
        args: [--cluster={{ .Values.cluster }}]
        resources: {{- toYaml .Values.NAME.resources | nindent 10 }}
        volumeMounts: [{name: config, mountPath: /etc/app}]
      volumes: [{name: config, configMap: {name: NAME}}]
---
apiVersion: v1
kind: Service
metadata:
  name: NAME
  labels: {{- include "labels" . | nindent 4 }}
spec:
  selector: {component: NAME}
  ports: [{port: 8080}]
"#;
