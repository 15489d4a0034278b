//! The spoke beside webhooks and platforms that reject, change or extend its objects.

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};
use tests_cluster::https_server;
use tests_cluster::site::{Site, admin_config};
use tests_tools::{Options, fleet};

/// Each case has a bundle and a namespace of its own.
#[test]
#[ignore = "needs an API server"]
fn the_spoke_gets_along_with_webhooks_and_platforms() -> Result<()> {
    let site = Site::joined(Options::bare("other-writers"))?;
    let port = https_server::serve(&site.cluster, review)?;
    let authority = &admin_config(&site.cluster)?["clusters"][0]["cluster"]["certificate-authority-data"];
    let client = json!({"url": format!("https://127.0.0.1:{port}/"), "caBundle": authority});
    commit_repairs_the_webhook_that_blocks_it(&site, &client)?;
    commit_repairs_the_policy_that_blocks_it(&site)?;
    ordered_webhook_sees_later_objects_and_its_changes_are_reported(&site, &client)?;
    platform_entries_stay_while_git_changes_the_list(&site, &client)?;
    recreation_passes_under_a_full_quota(&site)?;
    shared_webhook_name_removes_nothing_early(&site, &client)?;
    recreation_passes_where_only_the_copy_would_fail(&site, &client)
}

/// Acts on a ConfigMap's value, and allows only the name `settings`.
fn review(review: &Json) -> (u16, Json) {
    let request = &review["request"];
    let value = &request["object"]["data"]["key"];
    let mut response = json!({"uid": request["uid"], "allowed": value != "denied" && request["name"] == "settings"});
    if value == "undone" {
        let patch = json!([{"op": "replace", "path": "/data/key", "value": "old"}]);
        response["patch"] = BASE64_STANDARD.encode(patch.to_string()).into();
        response["patchType"] = "JSONPatch".into();
    }
    let code = if value == "down" { 503 } else { 200 };
    (code, json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

fn webhook(namespace: &str, client: &Json) -> Json {
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
        "metadata": {"name": namespace},
        "webhooks": [{
            "name": format!("{namespace}.example.com"), "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": client,
            "namespaceSelector": {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": [namespace]}]},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE", "UPDATE"]}],
        }],
    })
}

fn settings(value: &str) -> Json {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"key": value}})
}

fn deploy(site: &Site, name: &str, objects: &[&Json]) -> Result<()> {
    site.bundle(name, &format!("  namespace: {name}\n"))?;
    site.write(
        &format!("{name}/all.yaml"),
        &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string(),
    )?;
    site.settle(name)
}

fn wait_for_webhook(site: &Site, namespace: &str) -> Result<()> {
    let probe = ["create", "configmap", "probe", "-n", namespace, "--dry-run=server"];
    fleet::wait_for("the webhook to be called", || Ok(site.kubectl(&probe).is_err()))
}

fn commit_repairs_the_webhook_that_blocks_it(site: &Site, client: &Json) -> Result<()> {
    for (name, value) in [("opened", "down"), ("removed", "down"), ("narrowed", "denied"), ("dropped", "denied")] {
        let mut webhook = webhook(name, client);
        deploy(site, name, &[&settings("1"), &webhook])?;
        wait_for_webhook(site, name)?;
        webhook["webhooks"][0]["rules"][0]["operations"] = json!(["CREATE"]);
        let count = if matches!(name, "removed" | "dropped") { 1 } else { 2 };
        deploy(site, name, &[&settings(value), &webhook][..count])?;
        ensure!(site.object("configmap", "settings", name)?["data"]["key"] == value, "{name}");
    }
    Ok(())
}

fn commit_repairs_the_policy_that_blocks_it(site: &Site) -> Result<()> {
    for (name, count) in [("relaxed", 3), ("unbound", 2)] {
        let object = |kind: &str, spec: Json| json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let scope = &webhook(name, &Json::Null)["webhooks"][0];
        let constraints = json!({"resourceRules": scope["rules"], "namespaceSelector": scope["namespaceSelector"]});
        let spec = json!({"matchConstraints": constraints, "validations": [{"expression": "object.data.key == '1'"}]});
        let mut policy = object("ValidatingAdmissionPolicy", spec);
        let binding =
            object("ValidatingAdmissionPolicyBinding", json!({"policyName": name, "validationActions": ["Deny"]}));
        deploy(site, name, &[&settings("1"), &policy, &binding])?;
        wait_for_webhook(site, name)?;
        if name == "relaxed" {
            policy["spec"]["validations"][0]["expression"] = "true".into();
        }
        deploy(site, name, &[&settings("2"), &policy, &binding][..count])?;
        ensure!(site.object("configmap", "settings", name)?["data"]["key"] == "2", "{name}");
    }
    Ok(())
}

fn ordered_webhook_sees_later_objects_and_its_changes_are_reported(site: &Site, client: &Json) -> Result<()> {
    let mut objects = [webhook("ordered", client), settings("undone")];
    for (wave, object) in objects.iter_mut().enumerate() {
        object["metadata"]["annotations"] = json!({"argocd.argoproj.io/sync-wave": wave.to_string()});
    }
    deploy(site, "ordered", &objects.each_ref())?;
    ensure!(site.object("configmap", "settings", "ordered")?["data"]["key"] == "old", "it came before its webhook");
    site.wait_explained("main/ordered", &["does not have Git's value at /data/key"]).map(drop)
}

fn platform_entries_stay_while_git_changes_the_list(site: &Site, client: &Json) -> Result<()> {
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "openshift"}, "imagePullSecrets": [{"name": "one"}]});
    let exclusion = json!({"key": "kubernetes.azure.com/managedby", "operator": "NotIn", "values": ["aks"]});
    let openshift = "openshift.io/image-registry-pull-secrets_service-account-controller";
    for (name, mut object, list, edited, manager, entry) in [
        (
            "aks",
            webhook("aks", client),
            "/webhooks/0/namespaceSelector/matchExpressions",
            "key",
            "admissionsenforcer",
            exclusion,
        ),
        ("openshift", account, "/imagePullSecrets", "name", openshift, json!({"name": "openshift-dockercfg-x7k2p"})),
    ] {
        deploy(site, name, &[&object])?;
        let kind = object["kind"].as_str().unwrap_or_default().to_owned();
        let patch = json!([{"op": "add", "path": format!("{list}/-"), "value": entry}]).to_string();
        site.kubectl(&["patch", &kind, name, "-n", name, "--type=json", "--field-manager", manager, "-p", &patch])?;
        for value in ["two", "three"] {
            object.pointer_mut(list).into_iter().for_each(|entries| entries[0][edited] = value.into());
            deploy(site, name, &[&object])?;
            let live = site.object(&kind, name, name)?;
            ensure!(live.pointer(list) == Some(&json!([object.pointer(&format!("{list}/0")), entry])), "{live}");
        }
    }
    Ok(())
}

fn recreation_passes_where_only_the_copy_would_fail(site: &Site, client: &Json) -> Result<()> {
    for value in [1_000, 2_000] {
        let metadata = json!({"name": "settings", "annotations": {"drover.dev/replace": "recreate"}});
        let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": metadata, "value": value, "globalDefault": true});
        let mut config = settings(&value.to_string());
        config["metadata"] = metadata;
        config["immutable"] = true.into();
        deploy(site, "recreated", &[&class, &config, &webhook("recreated", client)])?;
        wait_for_webhook(site, "recreated")?;
        ensure!(site.object("priorityclass", "settings", "")?["value"] == value);
        ensure!(site.object("configmap", "settings", "recreated")?["data"] == config["data"]);
    }
    Ok(())
}

/// This cluster has no controllers, so the test keeps the quota's count.
fn recreation_passes_under_a_full_quota(site: &Site) -> Result<()> {
    let immutable = |value: &str| {
        let mut config = settings(value);
        config["metadata"]["annotations"] = json!({"drover.dev/replace": "recreate"});
        config["immutable"] = true.into();
        config
    };
    let set_used = |used: &str| {
        let status = json!({"status": {"hard": {"configmaps": "1"}, "used": {"configmaps": used}}}).to_string();
        site.kubectl(&["patch", "quota", "one", "-n", "counted", "--subresource=status", "--type=merge", "-p", &status])
    };
    deploy(site, "counted", &[&immutable("1")])?;
    site.kubectl(&["create", "quota", "one", "-n", "counted", "--hard=configmaps=1"])?;
    set_used("2")?;
    wait_for_webhook(site, "counted")?;
    site.write("counted/all.yaml", &immutable("2").to_string())?;
    site.fleet.repo.commit("over the limit")?;
    site.wait_explained("main/counted", &["delete it by hand"])?;
    ensure!(site.object("configmap", "settings", "counted")?["data"]["key"] == "1");

    set_used("1")?;
    fleet::wait_for("the deletion", || Ok(site.get("configmap", "settings", "counted")?.is_none()))?;
    set_used("0")?;
    site.wait_sync("main/counted", "Applied")?;
    ensure!(site.object("configmap", "settings", "counted")?["data"]["key"] == "2");
    Ok(())
}

fn shared_webhook_name_removes_nothing_early(site: &Site, client: &Json) -> Result<()> {
    let staying = webhook("twins", client);
    let mut leaving = staying.clone();
    leaving["metadata"]["name"] = "twins-leaving".into();
    deploy(site, "twins", &[&settings("1"), &staying, &leaving])?;
    wait_for_webhook(site, "twins")?;
    site.write("twins/all.yaml", &format!("{}\n---\n{staying}", settings("denied")))?;
    site.fleet.repo.commit("denied by both")?;
    site.wait_sync("main/twins", "Failed")?;
    ensure!(site.get("mutatingwebhookconfiguration", "twins-leaving", "")?.is_some());
    deploy(site, "twins", &[&settings("2"), &staying])
}
