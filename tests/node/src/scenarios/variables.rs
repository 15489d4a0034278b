//! A Pod that runs with values which are only in its cluster.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release, ensure_names};
use crate::manifests::{GOOD, declaration, documents, object};
use crate::site::{CANARY, ZONE};

const PIN: &str = "k7q2xw9z";

pub(super) fn all() -> Vec<Scenario> {
    vec![Scenario::new("own-values", Needs::Nothing, own_values)]
}

fn own_values(bundle: &Bundle<'_>) -> Result<()> {
    let site = bundle.site;
    let mut secret = object("v1", "Secret", "drover-variables");
    secret["metadata"]["namespace"] = "drover-system".into();
    secret["stringData"] = json!({"pin": PIN});
    site.cluster.apply(&[secret])?;
    let set = declaration("VariableSet", "own", &json!({"fromCluster": ["zone"], "fromSecret": ["pin"]}));
    site.commit("Admit variables", &[("own.drover.yaml".into(), documents(&[set]))])?;

    let mut app = bundle.app(GOOD);
    app.container()["env"][0]["value"] = "${zone}:${pin}".into();
    let mut release = Release::of(&app);
    release.spec =
        json!({"variables": {"zone": {}, "pin": {}}, "targets": [{"selector": {"matchLabels": {"wave": "canary"}}}]});
    bundle.deploy(&release)?;
    bundle.wait_answer(Some(&format!("{ZONE}:{PIN}")))?;

    let explained = site.drover(&["explain", CANARY, bundle.name, "--variables"])?;
    ensure_names(&explained, &[ZONE, "the cluster's ConfigMap", "the cluster's Secret"])?;
    let pods = site.cluster.pods(bundle.name)?;
    let pod = format!("Pod/{}", pods[0]["metadata"]["name"].as_str().unwrap_or_default());
    let shown = site.drover(&["get", "objects", CANARY, bundle.name, &pod, "--manifest"])?;
    ensure!(shown.contains("ANSWER") && !shown.contains(PIN) && !explained.contains(PIN), "{explained}{shown}");
    Ok(())
}
