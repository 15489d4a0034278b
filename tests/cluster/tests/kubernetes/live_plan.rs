//! Tests `drover plan --live` against a real API server: validation, admission, RBAC, secrets and the audit log.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet, process};

const PASSWORD: &str = "hunter2hunter2";
const PASSWORD_BASE64: &str = "aHVudGVyMmh1bnRlcjI";
const SECRET_VARIABLE: &str = "{apiVersion: drover.dev/v1alpha1, kind: VariableSet, metadata: {name: own}, spec: {fromSecret: [pw], fromCluster: [size]}}";

fn deployment(field: &str, value: Json) -> String {
    let pod = json!({"containers": [{"name": "app", "image": "app:1", "env": [{"name": "PW", "value": "${pw}"}]}]});
    let template = json!({"metadata": {"labels": {"app": "web", "tier": "a"}}, "spec": pod});
    let mut spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
    spec[field] = value;
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}).to_string()
}

fn job(image: &str) -> String {
    let pod = json!({"restartPolicy": "Never", "containers": [{"name": "app", "image": image}]});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "once"}, "spec": {"template": {"spec": pod}}})
        .to_string()
}

/// Denies a Deployment with this number of replicas.
fn deny(site: &Site, name: &str, replicas: u32, message: &str) -> Result<()> {
    let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["deployments"]});
    let validation = json!({"expression": format!("object.spec.replicas != {replicas}"), "messageExpression": message});
    let mut policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    let mut binding = json!({"policyName": name, "validationActions": ["Deny"]});
    if message.contains("params") {
        policy["paramKind"] = json!({"apiVersion": "v1", "kind": "Secret"});
        binding["paramRef"] =
            json!({"name": "drover-variables", "namespace": "drover-system", "parameterNotFoundAction": "Allow"});
    }
    for (kind, spec) in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)] {
        let object = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        site.cluster.kubectl_text(["create", "-f", "-"], &object.to_string())?;
    }
    Ok(())
}

fn start() -> Result<Site> {
    let mut site = Site::start(Options::bare("planned"))?;
    for line in [
        "create namespace drover-system",
        &format!("create secret generic drover-variables -n drover-system --from-literal=pw={PASSWORD}"),
        "create configmap drover-variables -n drover-system --from-literal=size=6",
        "create role maps -n default --verb=get,create,patch --resource=configmaps",
        "create rolebinding maps -n default --role=maps --serviceaccount=default:limited",
    ] {
        site.cluster.kubectl_text(line.split(' '), "")?;
    }
    site.write("variables.drover.yaml", SECRET_VARIABLE)?;
    site.bundle("web", "  variables: {pw: {}, size: {}}\n")?;
    site.write("web/web.yaml", &deployment("replicas", 1.into()))?;
    site.write("web/job.yaml", &job("app:1"))?;
    site.bundle("team", "  serviceAccount: default/limited\n")?;
    site.write("team/map.yaml", &config_map("map", "1"))?;
    site.fleet.repo.commit("Add bundles")?;
    site.fleet.spoke_args(&["--ask", "plan"]);
    site.join(site.cluster.kubeconfig())?;
    site.wait_sync("main/web", "Applied")?;
    site.wait_sync("main/team", "Applied")?;
    deny(&site, "small", 6, "'too many replicas'")?;
    deny(&site, "quotes-live", 7, "'was ' + oldObject.spec.template.spec.containers[0].env[0].value")?;
    deny(&site, "quotes-secret", 8, "'is ' + string(params.data.pw)")?;
    // Also proves that the policies do quote the secret.
    for (replicas, quoted) in [(6, "too many replicas"), (7, PASSWORD), (8, PASSWORD_BASE64)] {
        let patch = json!({"spec": {"replicas": replicas}}).to_string();
        fleet::wait_for(&format!("a denial with {quoted}"), || {
            let result =
                site.kubectl(&["patch", "deployment", "web", "-n", "default", "--dry-run=server", "-p", &patch]);
            Ok(result.is_err_and(|error| format!("{error:#}").contains(quoted)))
        })?;
    }
    Ok(site)
}

/// Plans the working tree with one more file, and then discards all edits.
fn plan(site: &Site, path: &str, manifest: &str, code: i32, parts: &[&str]) -> Result<()> {
    site.write(path, manifest)?;
    let mut command = site.fleet.command("drover");
    command.args(["plan", "--live", "--against", "main"]).current_dir(site.fleet.repo.dir());
    command.env("DROVER_CONTEXT", site.fleet.context());
    let output = process::output(command)?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    eprintln!("{text}");
    let is_expected = output.status.code() == Some(code) && parts.iter().all(|part| text.contains(part));
    ensure!(is_expected, "expected {code} and {parts:?}, got {}", output.status);
    ensure!(!text.contains(PASSWORD) && !text.contains(PASSWORD_BASE64), "the output has the secret");
    site.fleet.repo.git(&["checkout", "."])?;
    site.fleet.repo.git(&["clean", "-fd"]).map(drop)
}

#[test]
#[ignore = "needs an API server"]
fn the_api_server_fails_a_plan_with_dry_runs_only() -> Result<()> {
    let site = start()?;
    let (audit_offset, live) = (site.cluster.audit()?.len(), site.object("deployment", "web", "default")?);
    let web = |field: &str, value: Json, code, parts: &[&str]| {
        plan(&site, "web/web.yaml", &deployment(field, value), code, parts)
    };
    web("replcas", 3.into(), 1, &["FAILED", ".spec.replcas: field not declared in schema"])?;
    web("replicas", 6.into(), 1, &["too many replicas (ValidatingAdmissionPolicy small denied the request)"])?;
    web("replicas", "${size|int}".into(), 1, &["too many replicas"])?;
    web("replicas", 7.into(), 1, &["quotes-live refused it", "withheld"])?;
    web("replicas", 8.into(), 1, &["quotes-secret refused it", "withheld"])?;
    web("selector", json!({"matchLabels": {"tier": "a"}}), 1, &["1 rejected"])?;
    web("replicas", 3.into(), 0, &["partly checked", "placeholders"])?;
    // The real apply removes the default `rollingUpdate`, and recreates a Job.
    web("strategy", json!({"type": "Recreate"}), 0, &["1 accepted"])?;
    plan(&site, "web/job.yaml", &job("app:2"), 0, &["live check: passed"])?;
    plan(&site, "web/job.yaml", &job("app:2").replace("batch/v1", "batch/v9"), 1, &["does not serve"])?;

    site.bundle("new", "  namespace: new\n")?;
    site.write("new/map.yaml", &config_map("map", "1"))?;
    site.write("new/widget.yaml", "{apiVersion: example.com/v1, kind: Widget, metadata: {name: one}}")?;
    let secret = format!("{{apiVersion: v1, kind: Secret, metadata: {{name: login}}, stringData: {{pw: {PASSWORD}}}}}");
    let reasons =
        ["NOTHING CHECKED", "namespace does not exist yet", "does not serve Widget", "Secrets are never sent"];
    plan(&site, "web/secret.yaml", &secret, 8, &reasons)?;

    let other = job("app:1").replace("once", "other");
    plan(&site, "team/map.yaml", &config_map("map", &"x".repeat(200_000)), 0, &["live check: passed"])?;
    plan(&site, "team/job.yaml", &other, 1, &["system:serviceaccount:default:limited"])?;
    site.bundle("team", "")?;
    plan(&site, "team/job.yaml", &other, 8, &["the merged service account", "system:serviceaccount:default:limited"])?;

    let mut requests = site.cluster.audit()?.split_off(audit_offset);
    requests.retain(|request| request.user_agent.starts_with("drover-spoke/") && request.namespace != "drover-system");
    ensure!(requests.iter().all(|request| request.name != "login"), "{requests:#?}");
    requests.retain(|request| !["get", "list", "watch"].contains(&request.verb.as_str()));
    ensure!(requests.len() >= 11 && requests.iter().all(|request| request.uri.contains("dryRun=All")), "{requests:#?}");
    assert_eq!(site.object("deployment", "web", "default")?, live);
    Ok(())
}
