//! Tests against a real admission webhook that denies dry runs or specific objects.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::https_server;
use tests_cluster::site::{Site, admin_config, config_map};
use tests_tools::{Options, fleet};

/// Denies objects with the value `bad`, and all dry runs.
fn review(review: &Json) -> (u16, Json) {
    let request = &review["request"];
    let refusal = if request["object"]["data"]["key"] == "bad" {
        Some(format!("{} has a bad value", request["name"]))
    } else {
        (request["dryRun"] == true).then(|| "DryRun requests cannot be served here".to_owned())
    };
    let response = json!({"uid": request["uid"], "allowed": refusal.is_none(), "status": {"message": refusal}});
    (200, json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

fn install_webhook(site: &Site) -> Result<()> {
    let port = https_server::serve(&site.cluster, review)?;
    let authority = &admin_config(&site.cluster)?["clusters"][0]["cluster"]["certificate-authority-data"];
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "picky"},
        "webhooks": [{
            "name": "picky.example.com", "sideEffects": "NoneOnDryRun", "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": format!("https://127.0.0.1:{port}/"), "caBundle": authority},
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps", "secrets"], "operations": ["*"]}],
        }],
    });
    site.cluster.kubectl_text(["create", "-f", "-"], &configuration.to_string())?;
    fleet::wait_for("the webhook to be called", || {
        let tried = site.kubectl(&["create", "configmap", "probe", "-n", "shop", "--dry-run=server"]);
        Ok(tried.is_err_and(|error| format!("{error:#}").contains("cannot be served here")))
    })
}

#[test]
fn denied_dry_run_is_ignored_but_denied_object_blocks_the_bundle() -> Result<()> {
    let site = Site::joined(Options::bare("admission"))?;
    site.kubectl(&["create", "namespace", "shop"])?;
    install_webhook(&site)?;
    site.bundle("shop", "  namespace: shop\n")?;
    site.write("shop/secret.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: key}\nstringData: {a: b}\n")?;
    site.write("shop/all.yaml", &(config_map("beside", "1") + &config_map("dry-run", "1")))?;
    site.settle("dry-runs are denied")?;

    // The denial quotes the object's name, `dry-run`, which must not be mistaken for a denial of dry runs.
    site.write("shop/all.yaml", &(config_map("beside", "2") + &config_map("dry-run", "bad")))?;
    site.fleet.repo.commit("an object is denied")?;
    site.wait_explained("main/shop", &["rejected in the preflight", "picky.example.com", "has a bad value"])?;
    site.wait_sync("main/shop", "Failed")?;
    ensure!(
        site.object("configmap", "beside", "shop")?["data"]["key"] == "1",
        "an object was changed despite the failed preflight"
    );
    Ok(())
}
