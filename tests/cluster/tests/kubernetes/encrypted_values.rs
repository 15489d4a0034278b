//! Tests Helm values that the real sops encrypted against a real API server: restarts, live diffs and rejections.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::Site;
use tests_tools::sops::{self, AgeKey};
use tests_tools::{Options, fleet, process};

/// The Deployment has no replicas, because no controller runs.
const TEMPLATE: &str = r#"
apiVersion: v1
kind: Secret
metadata: {name: login}
stringData: {password: {{ .Values.password }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: web:1
        envFrom: [{secretRef: {name: login}}]
        env: [{name: URL, value: "https://{{ upper .Values.token }}@api"}]
"#;

/// Quotes the value that it rejects, as many admission policies do.
const POLICY: &str = r#"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: tokens}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
  validations:
  - expression: "!object.spec.template.spec.containers[0].env[0].value.contains('REVOKED')"
    messageExpression: "'the address ' + object.spec.template.spec.containers[0].env[0].value + ' is refused'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: tokens}
spec: {policyName: tokens, validationActions: [Deny]}
"#;

fn start(key: &AgeKey) -> Result<Site> {
    let mut site = Site::start(Options::bare("first"))?;
    let credentials = site.fleet.dir().join("credentials");
    fs::create_dir_all(credentials.join("sops"))?;
    fs::write(credentials.join("sops/keys.txt"), &key.file)?;
    fs::set_permissions(credentials.join("sops/keys.txt"), Permissions::from_mode(0o600))?;
    site.fleet.kill_hub();
    site.fleet.use_renderers()?;
    site.fleet.hub_args(&["--credentials-dir", &credentials.to_string_lossy(), "--decryption-key", "sops"]);
    site.fleet.start_hub()?;
    site.join(site.cluster.kubeconfig())?;
    site.cluster.kubectl_text(["apply", "-f", "-"], POLICY)?;
    site.bundle("web", "  namespace: shop\n  drift: report\n  render: {helm: {valuesFiles: [secrets.yaml]}}\n")?;
    site.write("web/Chart.yaml", "apiVersion: v2\nname: web\nversion: 1.0.0\n")?;
    site.write("web/templates/all.yaml", TEMPLATE)?;
    Ok(site)
}

/// This cluster runs no Pods, so every release is still starting when the next one arrives.
fn push(site: &Site) -> Result<String> {
    let commit = site.fleet.repo.commit("new values")?;
    site.supersede("web", &commit)?;
    Ok(commit)
}

/// Commits the values, and returns the pod template once the spoke has applied them.
fn deploy(site: &Site, values: &str, key: &AgeKey) -> Result<Json> {
    site.write("web/secrets.yaml", &sops::encrypt("secrets.yaml", values, &key.recipient, &[])?)?;
    let commit = push(site)?;
    site.fleet.wait("the values are applied", |status| {
        let web = fleet::bundle(status, "first", "main/web");
        web.is_some_and(|web| web["commit"] == commit && web["sync"] == "Applied" && web["hold"].is_null())
    })?;
    Ok(site.object("deployment", "web", "shop")?["spec"]["template"].take())
}

#[test]
#[ignore = "needs an API server, sops and Helm"]
fn changed_values_restart_pods_and_stay_out_of_diffs_and_errors() -> Result<()> {
    let key = AgeKey::generate()?;
    let site = start(&key)?;
    let first = deploy(&site, "password: hunter-one\ntoken: hunter-token\n", &key)?;
    ensure!(first["spec"]["containers"][0]["env"][0]["value"] == "https://HUNTER-TOKEN@api", "{first}");
    let second = deploy(&site, "password: hunter-two\ntoken: hunter-token\n", &key)?;
    ensure!(second["spec"] == first["spec"] && second["metadata"] != first["metadata"], "no restart: {second}");

    site.kubectl(&["set", "env", "deployment/web", "-n", "shop", "URL=hunter-by-hand"])?;
    site.kubectl(&["set", "image", "deployment/web", "-n", "shop", "web=web:edited"])?;
    let mut shown = String::new();
    fleet::wait_for("the diff to show both edits", || {
        let mut diff = site.fleet.command("drover");
        diff.args(["diff", "first", "web"]).env("DROVER_CONTEXT", site.fleet.context());
        shown = String::from_utf8(process::output(diff)?.stdout)?;
        Ok(shown.contains("web:edited") && shown.contains("/env/0/value"))
    })?;

    // The API server loads a policy in the background.
    let probe = ["set", "env", "deployment/web", "-n", "shop", "--dry-run=server", "URL=REVOKED"];
    fleet::wait_for("the policy to take effect", || Ok(site.kubectl(&probe).is_err()))?;
    let revoked = "password: hunter-two\ntoken: hunter-revoked\n";
    site.write("web/secrets.yaml", &sops::encrypt("secrets.yaml", revoked, &key.recipient, &[])?)?;
    push(&site)?;
    shown += &site.wait_explained("web", &["the address *** is refused"])?;
    shown += &site.kubectl(&["get", "events", "--all-namespaces", "-o", "json"])?;
    shown += &(site.fleet.drover(&["get", "events"])? + &site.fleet.hub_log() + &site.fleet.spoke_log("first"));
    ensure!(!shown.to_lowercase().contains("hunter"), "{shown}");
    Ok(())
}
