//! End-to-end tests of bundle settings and object annotations against a real API server.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use spoke_kube::limits;
use tests_cluster::site::{Site, config_map, ensure_no_manager};
use tests_tools::{Options, fleet};

/// The cases share one cluster and use separate bundles and namespaces.
#[test]
#[ignore = "needs an API server"]
fn bundle_settings_take_effect_in_the_cluster() -> Result<()> {
    let site = Site::joined(Options::bare("declared"))?;
    a_renamed_bundle_keeps_its_objects(&site)?;
    transfer_waits_for_pinned_new_owner(&site)?;
    rollback_of_new_owner_leaves_transferred_object(&site)?;
    transfer_waits_for_new_owner_with_defect(&site)?;
    an_object_has_one_owner(&site)?;
    adoption_follows_the_adopt_setting(&site)?;
    an_orphaning_bundle_leaves_its_objects(&site)?;
    prune_annotations_keep_objects_or_require_approval(&site)?;
    only_ignored_fields_may_drift(&site)?;
    drift_is_reported_or_corrected_as_configured(&site)?;
    crd_can_be_recreated_with_another_scope(&site)
}

/// A ConfigMap `config` with this data.
fn config(data: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: config}}\ndata: {{{data}}}\n")
}

/// Declares a bundle with one ConfigMap in a namespace of the same name. `line` is added to its spec.
fn declare(site: &Site, name: &str, line: &str, data: &str) -> Result<()> {
    site.bundle(name, &format!("  namespace: {name}\n  {line}\n"))?;
    site.write(&format!("{name}/all.yaml"), &config(data))
}

fn live(site: &Site, namespace: &str) -> Result<Json> {
    site.object("configmap", "config", namespace)
}

fn edit(site: &Site, namespace: &str, data: &str) -> Result<()> {
    site.kubectl(&["patch", "configmap", "config", "-n", namespace, "-p", &format!(r#"{{"data":{data}}}"#)]).map(drop)
}

fn has_owner_metadata(object: &Json) -> bool {
    let metadata = &object["metadata"];
    !metadata["labels"]["drover.dev/owner"].is_null() || !metadata["annotations"]["drover.dev/owned-by"].is_null()
}

fn wait_bundle(site: &Site, bundle: &str, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<()> {
    site.fleet.wait(description, |status| fleet::bundle(status, site.name(), bundle).is_some_and(&predicate)).map(drop)
}

fn a_renamed_bundle_keeps_its_objects(site: &Site) -> Result<()> {
    declare(site, "former", "", "stays: a, goes: b")?;
    site.settle("a bundle")?;
    let before = live(site, "former")?;
    site.remove("former")?;
    site.bundle("renamed", "  namespace: former\n  replaces: [former]\n")?;
    site.write("renamed/all.yaml", &config("stays: a"))?;
    site.settle("rename the bundle and remove a field")?;
    let after = live(site, "former")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "the object was recreated");
    ensure!(after["data"]["stays"] == "a" && after["data"]["goes"].is_null(), "{after}");
    ensure_no_manager(&after, "drover/main/former")
}

fn transfer_waits_for_pinned_new_owner(site: &Site) -> Result<()> {
    let policy = "kind: RolloutPolicy\nmetadata: {name: paced}\nspec: {waves: [{maxConcurrent: 1}]}\n";
    site.write("paced.drover.yaml", &format!("apiVersion: drover.dev/v1alpha1\n{policy}"))?;
    declare(site, "giver", "", "key: a")?;
    site.write("giver/own.yaml", &config_map("giver", "1"))?;
    site.bundle("heir", "  namespace: giver\n  rollout: paced\n")?;
    for value in ["1", "2"] {
        site.write("heir/own.yaml", &config_map("heir", value))?;
        site.settle(value)?;
    }
    site.fleet.drover(&["rollback", "heir", "--reason", "meant"])?;
    let before = live(site, "giver")?;
    site.fleet.repo.git(&["mv", "giver/all.yaml", "heir/all.yaml"])?;

    site.write("heir/own.yaml", &config_map("heir", "fixed"))?;
    let commit = site.fleet.repo.commit("move an object to another bundle")?;
    site.wait_explained("main/giver", &["ConfigMap giver/config", "stays until another bundle adopts it"])?;
    site.wait_explained("main/heir", &["drover rollback main/heir --unpin"])?;
    site.fleet.drover(&["rollback", "heir", "--unpin", "--reason", "meant"])?;
    site.fleet.wait_settled(&commit)?;
    let after = live(site, "giver")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "the object was recreated");
    ensure_no_manager(&after, "drover/main/giver")
}

fn rollback_of_new_owner_leaves_transferred_object(site: &Site) -> Result<()> {
    let before = live(site, "giver")?;
    site.fleet.drover(&["rollback", "heir", "--reason", "meant"])?;
    site.wait_object("the rollback", ("configmap", "heir", "giver"), |found| {
        found.is_some_and(|item| item["data"]["key"] == "1")
    })?;
    let after = live(site, "giver")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "the rollback deleted the object");
    ensure_no_manager(&after, "drover/main/giver")?;

    site.fleet.repo.git(&["mv", "heir/all.yaml", "giver/all.yaml"])?;
    site.write("heir/own.yaml", &config_map("heir", "3"))?;
    let commit = site.fleet.repo.commit("move the object back")?;
    fleet::wait_for("the original bundle to own the object", || {
        Ok(ensure_no_manager(&live(site, "giver")?, "drover/main/heir").is_ok())
    })?;
    site.fleet.drover(&["rollback", "heir", "--unpin", "--reason", "meant"])?;
    site.fleet.wait_settled(&commit)?;
    ensure!(live(site, "giver")?["metadata"]["uid"] == before["metadata"]["uid"], "the object was recreated");
    Ok(())
}

fn transfer_waits_for_new_owner_with_defect(site: &Site) -> Result<()> {
    let before = live(site, "giver")?;
    site.bundle("spoilt", "  namespace: giver\n")?;
    site.write("spoilt/bad.yaml", "no: manifest\n")?;
    site.fleet.repo.git(&["mv", "giver/all.yaml", "spoilt/all.yaml"])?;
    site.fleet.repo.commit("move an object to a bundle that fails to render")?;
    site.wait_explained(
        "main/giver",
        &["would delete: ConfigMap giver/config", "bundle main/spoilt is not rendered yet and may now declare it"],
    )?;
    site.remove("spoilt/bad.yaml")?;
    site.settle("fix the defect")?;
    let after = live(site, "giver")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "the object was recreated");
    ensure_no_manager(&after, "drover/main/giver")
}

fn an_object_has_one_owner(site: &Site) -> Result<()> {
    declare(site, "owner", "", "key: mine")?;
    site.settle("an owner")?;
    site.bundle("rival", "  namespace: owner\n  adopt: always\n")?;
    site.write("rival/all.yaml", &config("key: rival"))?;
    site.fleet.repo.commit("add the same object to another bundle")?;
    wait_bundle(site, "main/rival", "its hold names the owner", |item| {
        item["hold"]["kind"] == "owner" && item["hold"]["bundle"] == "main/owner"
    })?;
    ensure!(live(site, "owner")?["data"]["key"] == "mine");
    declare(site, "rival", "", "key: rival")?;
    site.settle("move the second bundle to its own namespace")?;
    ensure!(live(site, "owner")?["data"]["key"] == "mine");
    Ok(())
}

fn adoption_follows_the_adopt_setting(site: &Site) -> Result<()> {
    // Each case has an `adopt` value that leaves the object alone and the next stronger value, which adopts it.
    for (name, value, leaves, takes) in
        [("same", "theirs", "never", "ifNoDiff"), ("other", "ours", "ifNoDiff", "always")]
    {
        site.kubectl(&["create", "namespace", name])?;
        site.cluster.kubectl_text(["create", "-n", name, "-f", "-"], &config("key: theirs"))?;
        let (before, data) = (live(site, name)?, format!("key: {value}"));
        declare(site, name, &format!("adopt: {leaves}"), &data)?;
        site.fleet.repo.commit(leaves)?;
        site.wait_explained(&format!("main/{name}"), &["exists, not ours"])?;
        ensure!(live(site, name)? == before, "adopt: {leaves} touched it");
        declare(site, name, &format!("adopt: {takes}"), &data)?;
        site.settle(takes)?;
        let after = live(site, name)?;
        ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "the object was recreated");
        ensure!(has_owner_metadata(&after) && after["data"]["key"] == value, "{after}");
    }
    Ok(())
}

fn an_orphaning_bundle_leaves_its_objects(site: &Site) -> Result<()> {
    declare(site, "orphan", "onRemoval: orphan", "key: a")?;
    site.settle("add a bundle with onRemoval: orphan")?;
    site.remove("orphan")?;
    site.settle("remove the bundle without triggering the guard")?;
    let left = live(site, "orphan")?;
    ensure!(!has_owner_metadata(&left) && left["data"]["key"] == "a", "{left}");
    Ok(())
}

fn prune_annotations_keep_objects_or_require_approval(site: &Site) -> Result<()> {
    declare(site, "prune", "", "key: a")?;
    let annotated = |policy: &str| config_map(&format!("{policy}, annotations: {{drover.dev/prune: {policy}}}"), "1");
    site.write("prune/more.yaml", &(annotated("keep") + &annotated("confirm")))?;
    site.settle("add objects with prune annotations")?;
    site.remove("prune/more.yaml")?;
    let commit = site.fleet.repo.commit("remove the annotated objects")?;
    site.wait_explained("main/prune", &["would delete: ConfigMap prune/confirm"])?;
    site.object("configmap", "confirm", "prune")?;
    site.fleet.drover(&["rollout", "approve", "main/prune", "--deletions", "--reason", "meant"])?;
    site.wait_object("the confirmed object is deleted", ("configmap", "confirm", "prune"), |found| found.is_none())?;
    site.wait_object("the kept object is orphaned", ("configmap", "keep", "prune"), |found| {
        found.is_some_and(|item| !has_owner_metadata(item))
    })?;
    site.fleet.wait_settled(&commit).map(drop)
}

fn only_ignored_fields_may_drift(site: &Site) -> Result<()> {
    let ignore = "ignore: [{target: {kind: ConfigMap}, fields: [/data/free]}]";
    declare(site, "ignore", ignore, "free: first, kept: first")?;
    site.settle("an ignored field")?;
    ensure!(live(site, "ignore")?["data"]["free"] == "first", "the field must be set on creation");
    edit(site, "ignore", r#"{"free":"theirs","kept":"theirs"}"#)?;
    fleet::wait_for("the other field to be corrected", || Ok(live(site, "ignore")?["data"]["kept"] == "first"))?;
    declare(site, "ignore", ignore, "free: second, kept: second")?;
    site.settle("both fields change in Git")?;
    let data = &live(site, "ignore")?["data"];
    ensure!(data["free"] == "theirs" && data["kept"] == "second", "{data}");
    declare(site, "ignore", "", "free: second, kept: second")?;
    site.settle("remove the ignore rule")?;
    ensure!(live(site, "ignore")?["data"]["free"] == "second");
    Ok(())
}

fn drift_is_reported_or_corrected_as_configured(site: &Site) -> Result<()> {
    declare(site, "drift", "drift: report", "key: ours")?;
    site.write("drift/more.yaml", &config_map("missing", "1"))?;
    site.settle("set drift: report")?;
    site.kubectl(&["delete", "configmap", "missing", "-n", "drift"])?;
    edit(site, "drift", r#"{"key":"theirs"}"#)?;
    wait_bundle(site, "main/drift", "drift is reported", |item| item["drifted"] == true)?;
    // The same watch delivers this edit later, so its correction shows that the earlier edits were processed.
    edit(site, "owner", r#"{"key":"theirs"}"#)?;
    fleet::wait_for("drift in another bundle to be corrected", || Ok(live(site, "owner")?["data"]["key"] == "mine"))?;
    ensure!(live(site, "drift")?["data"]["key"] == "theirs" && site.get("configmap", "missing", "drift")?.is_none());
    declare(site, "drift", "drift: correct", "key: ours")?;
    site.settle("drift is to be corrected")?;
    wait_bundle(site, "main/drift", "it is corrected", |item| item["drifted"] == false)?;
    ensure!(live(site, "drift")?["data"]["key"] == "ours");
    site.object("configmap", "missing", "drift").map(drop)
}

/// The CRD is created outside Drover, as by a manually installed operator.
fn crd_can_be_recreated_with_another_scope(site: &Site) -> Result<()> {
    declare(site, "scope", "", "key: a")?;
    for (scope, path) in [("Cluster", "widgets"), ("Namespaced", "namespaces/scope/widgets")] {
        site.write("scope/widget.yaml", "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: one}\n")?;
        let commit = site.fleet.repo.commit(scope)?;
        site.wait_sync("main/scope", "Waiting")?;
        site.cluster
            .kubectl_text(["create", "-f", "-"], &super::spoke_crash::DEFINITION.replace("Namespaced", scope))?;
        site.fleet.wait_settled(&commit)?;
        // Use a raw request, because kubectl also caches scopes.
        let exists = || site.kubectl(&["get", "--raw", &format!("/apis/example.com/v1/{path}/one")]).is_ok();
        ensure!(exists(), "{scope}");
        site.remove("scope/widget.yaml")?;
        site.settle("no widget")?;
        fleet::wait_for("the widget to be deleted", || Ok(!exists()))?;
        site.kubectl(&["delete", "crd", "widgets.example.com"])?;
        // Wait until the spoke's discovery cache can be refreshed.
        std::thread::sleep(Duration::from_secs(limits::DISCOVERY_RECHECK_SECS));
    }
    Ok(())
}
