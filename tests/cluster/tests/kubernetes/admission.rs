//! Tests against a real admission webhook that denies dry runs or specific objects, and against an admission policy.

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

/// The cases share one cluster and use separate bundles and namespaces.
#[test]
#[ignore = "needs an API server"]
fn denials_are_explained() -> Result<()> {
    let site = Site::joined(Options::bare("admission"))?;
    denied_dry_run_is_ignored_but_denied_object_blocks_the_bundle(&site)?;
    denied_rename_names_the_policys_reason_and_each_remedy(&site)
}

fn denied_dry_run_is_ignored_but_denied_object_blocks_the_bundle(site: &Site) -> Result<()> {
    site.kubectl(&["create", "namespace", "shop"])?;
    install_webhook(site)?;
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
    site.write("shop/all.yaml", &(config_map("beside", "2") + &config_map("dry-run", "2")))?;
    site.settle("the fix")
}

const ONE_INGRESS_PER_HOST: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: one-ingress-per-host}
spec:
  paramKind: {apiVersion: networking.k8s.io/v1, kind: Ingress}
  matchConstraints:
    resourceRules: [{apiGroups: [networking.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [ingresses]}]
  validations:
  - expression: params.spec.rules[0].host != object.spec.rules[0].host
    messageExpression: "'the host is taken by Ingress ' + params.metadata.name"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: one-ingress-per-host}
spec: {policyName: one-ingress-per-host, paramRef: {selector: {}, parameterNotFoundAction: Allow}, validationActions: [Deny]}
"#;

fn denied_rename_names_the_policys_reason_and_each_remedy(site: &Site) -> Result<()> {
    let ingress = |metadata: &str| {
        format!(
            "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{{metadata}}}\nspec: {{rules: [{{host: front.example}}]}}\n"
        )
    };
    site.cluster.kubectl_text(["create", "-f", "-"], ONE_INGRESS_PER_HOST)?;
    let policy = "---\napiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: waves}\n\
                  spec: {waves: [{name: canary, maxConcurrent: 1}]}\n";
    site.bundle("front", &format!("  namespace: front\n  rollout: waves\n{policy}"))?;
    site.write("front/ingress.yaml", &ingress("name: web"))?;
    site.settle("an Ingress")?;
    fleet::wait_for("the policy to be enforced", || {
        let tried = site
            .cluster
            .kubectl_text(["create", "-n", "front", "--dry-run=server", "-f", "-"], &ingress("name: probe"));
        Ok(tried.is_err_and(|error| format!("{error:#}").contains("the host is taken")))
    })?;

    site.write("front/ingress.yaml", &ingress("name: storefront"))?;
    site.fleet.repo.commit("rename it")?;
    site.wait_explained(
        "main/front",
        &["the host is taken by Ingress web", "one-ingress-per-host", "drover.dev/prune: first"],
    )?;
    fleet::wait_for("the rollout to fail with the reason", || {
        let text = site.fleet.drover(&["rollout", "describe", "front"])?;
        Ok(text.lines().any(|line| line.starts_with("Failed:") && line.contains("the host is taken by Ingress web")))
    })?;

    site.write("front/ingress.yaml", &ingress("name: web, annotations: {drover.dev/prune: first}"))?;
    site.settle("prune it first")?;
    site.write("front/ingress.yaml", &ingress("name: storefront"))?;
    site.fleet.repo.commit("rename it again")?;
    site.wait_explained("main/front", &["`drover rollout retry main/front"])?;
    site.fleet.drover(&["rollout", "retry", "front"])?;
    site.wait_object("the old Ingress is deleted", ("ingress", "web", "front"), |found| found.is_none())?;
    site.wait_object("the new Ingress is created", ("ingress", "storefront", "front"), |found| found.is_some())
}
