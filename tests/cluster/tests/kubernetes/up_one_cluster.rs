//! Runs `drover up` with one real cluster, for a source whose canary is another cluster.

use std::process::Command;

use anyhow::Result;
use tests_tools::fleet::{self, Repo, program};
use tests_tools::{Cluster, Options};

const DECLARATIONS: &str = "\
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: a}}
---
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: b, labels: {stage: canary}}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec:
  waves:
  - {name: canary, selector: {matchLabels: {stage: canary}}, soak: 1h}
  - {name: rest, selector: {}}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: default, rollout: careful, targets: [{name: all, selector: {}}]}
";

#[test]
#[ignore = "needs an API server"]
fn rollouts_skip_a_canary_without_a_kubeconfig() -> Result<()> {
    let (cluster, dir) = (Cluster::start(Options::bare("a"))?, tempfile::tempdir()?);
    let repo = Repo::new(dir.path().join("source"))?;
    repo.write("drover.yaml", DECLARATIONS)?;
    for value in ["one", "two"] {
        let manifest = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: web}}, data: {{key: {value}}}}}");
        repo.write("web/web.yaml", &manifest)?;
        repo.commit(value)?;
        let mut up = Command::new(program("drover")?);
        up.args(["up", "--until-settled", "120s", "--source"])
            .arg(repo.dir())
            .arg("--dir")
            .arg(dir.path().join("work"));
        up.arg("--kubeconfig").arg(cluster.kubeconfig());
        fleet::run(up)?;
        assert_eq!(cluster.kubectl_text(["get", "configmap", "web", "-o", "jsonpath={.data.key}"], "")?, value);
    }
    Ok(())
}
