//! What a bundle or an object asks for in Git, all the way to a real API server.

use std::time::Duration;

use anyhow::{Result, ensure};
use proto_model::limits;
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map, ensure_no_manager};
use tests_tools::{Options, fleet};

/// One cluster serves all: each case has bundles and a namespace of its own.
#[test]
fn what_git_asks_for_is_what_the_cluster_sees() -> Result<()> {
    let site = Site::joined(Options::bare("declared"))?;
    a_renamed_bundle_keeps_its_objects(&site)?;
    an_object_waits_for_an_heir_that_is_held_back(&site)?;
    a_rollback_of_the_heir_deletes_nothing_that_it_took_over(&site)?;
    an_object_waits_for_an_heir_with_a_defect(&site)?;
    an_object_has_one_owner(&site)?;
    adoption_goes_as_far_as_the_bundle_says(&site)?;
    an_orphaning_bundle_leaves_its_objects(&site)?;
    objects_stay_or_wait_for_a_word_where_they_ask_to(&site)?;
    an_ignored_field_is_left_and_others_are_not(&site)?;
    drift_is_only_told_until_the_bundle_wants_it_corrected(&site)?;
    a_kind_may_come_back_with_the_other_scope(&site)
}

/// A ConfigMap `config` with this data.
fn config(data: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: config}}\ndata: {{{data}}}\n")
}

/// A bundle with such a ConfigMap in a namespace of its name, and one more line in its spec.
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

fn is_marked(object: &Json) -> bool {
    let metadata = &object["metadata"];
    !metadata["labels"]["drover.dev/owner"].is_null() || !metadata["annotations"]["drover.dev/owned-by"].is_null()
}

fn wait_bundle(site: &Site, bundle: &str, what: &str, is_so: impl Fn(&Json) -> bool) -> Result<()> {
    site.fleet.wait(what, |status| fleet::bundle(status, site.name(), bundle).is_some_and(&is_so)).map(drop)
}

fn a_renamed_bundle_keeps_its_objects(site: &Site) -> Result<()> {
    declare(site, "former", "", "stays: a, goes: b")?;
    site.settle("a bundle")?;
    let before = live(site, "former")?;
    site.remove("former")?;
    site.bundle("renamed", "  namespace: former\n  replaces: [former]\n")?;
    site.write("renamed/all.yaml", &config("stays: a"))?;
    site.settle("another name, and a field less")?;
    let after = live(site, "former")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "it was made anew");
    ensure!(after["data"]["stays"] == "a" && after["data"]["goes"].is_null(), "{after}");
    ensure_no_manager(&after, "drover/main/former")
}

fn an_object_waits_for_an_heir_that_is_held_back(site: &Site) -> Result<()> {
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
    let commit = site.fleet.repo.commit("an object goes over")?;
    site.wait_explained("main/giver", &["drover rollback main/heir --unpin"])?;
    site.fleet.drover(&["rollback", "heir", "--unpin", "--reason", "meant"])?;
    site.fleet.wait_settled(&commit)?;
    let after = live(site, "giver")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "it was made anew");
    ensure_no_manager(&after, "drover/main/giver")
}

fn a_rollback_of_the_heir_deletes_nothing_that_it_took_over(site: &Site) -> Result<()> {
    let before = live(site, "giver")?;
    site.fleet.drover(&["rollback", "heir", "--reason", "meant"])?;
    site.wait_explained("main/heir", &["would go: ConfigMap giver/config", "may have come from another bundle"])?;
    site.fleet.repo.git(&["mv", "heir/all.yaml", "giver/all.yaml"])?;
    // What was rolled back before would stay back.
    site.write("heir/own.yaml", &config_map("heir", "3"))?;
    let commit = site.fleet.repo.commit("the object goes back")?;
    fleet::wait_for("the giver to have it", || {
        Ok(ensure_no_manager(&live(site, "giver")?, "drover/main/heir").is_ok())
    })?;
    site.fleet.drover(&["rollback", "heir", "--unpin", "--reason", "meant"])?;
    site.fleet.wait_settled(&commit)?;
    ensure!(live(site, "giver")?["metadata"]["uid"] == before["metadata"]["uid"], "it was made anew");
    Ok(())
}

fn an_object_waits_for_an_heir_with_a_defect(site: &Site) -> Result<()> {
    let before = live(site, "giver")?;
    site.bundle("spoilt", "  namespace: giver\n")?;
    site.write("spoilt/bad.yaml", "no: manifest\n")?;
    site.fleet.repo.git(&["mv", "giver/all.yaml", "spoilt/all.yaml"])?;
    site.fleet.repo.commit("an object goes over to what can't be rendered")?;
    site.wait_explained("main/giver", &["would go: ConfigMap giver/config", "bundle main/spoilt may name it"])?;
    site.remove("spoilt/bad.yaml")?;
    site.settle("mended")?;
    let after = live(site, "giver")?;
    ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "it was made anew");
    ensure_no_manager(&after, "drover/main/giver")
}

fn an_object_has_one_owner(site: &Site) -> Result<()> {
    declare(site, "owner", "", "key: mine")?;
    site.settle("an owner")?;
    site.bundle("rival", "  namespace: owner\n  adopt: always\n")?;
    site.write("rival/all.yaml", &config("key: rival"))?;
    site.fleet.repo.commit("another bundle wants the same")?;
    wait_bundle(site, "main/rival", "its hold names the owner", |one| {
        one["hold"]["kind"] == "owner" && one["hold"]["bundle"] == "main/owner"
    })?;
    ensure!(live(site, "owner")?["data"]["key"] == "mine");
    declare(site, "rival", "", "key: rival")?;
    site.settle("it takes a namespace of its own")?;
    ensure!(live(site, "owner")?["data"]["key"] == "mine");
    Ok(())
}

fn adoption_goes_as_far_as_the_bundle_says(site: &Site) -> Result<()> {
    // The setting that leaves it alone, and the next one, which takes it.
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
        ensure!(after["metadata"]["uid"] == before["metadata"]["uid"], "it was made anew");
        ensure!(is_marked(&after) && after["data"]["key"] == value, "{after}");
    }
    Ok(())
}

fn an_orphaning_bundle_leaves_its_objects(site: &Site) -> Result<()> {
    declare(site, "orphan", "onRemoval: orphan", "key: a")?;
    site.settle("a bundle whose objects are to stay")?;
    site.remove("orphan")?;
    site.settle("it goes, and the guard has nothing to hold")?;
    let left = live(site, "orphan")?;
    ensure!(!is_marked(&left) && left["data"]["key"] == "a", "{left}");
    Ok(())
}

fn objects_stay_or_wait_for_a_word_where_they_ask_to(site: &Site) -> Result<()> {
    declare(site, "prune", "", "key: a")?;
    let asks = |how: &str| config_map(&format!("{how}, annotations: {{drover.dev/prune: {how}}}"), "1");
    site.write("prune/more.yaml", &(asks("keep") + &asks("confirm")))?;
    site.settle("objects with wishes")?;
    site.remove("prune/more.yaml")?;
    let commit = site.fleet.repo.commit("Git names them no more")?;
    site.wait_explained("main/prune", &["would go: ConfigMap prune/confirm"])?;
    site.object("configmap", "confirm", "prune")?;
    site.fleet.drover(&["rollout", "approve", "main/prune", "--deletions", "--reason", "meant"])?;
    site.wait_object("one goes", ("configmap", "confirm", "prune"), |found| found.is_none())?;
    site.wait_object("one stays", ("configmap", "keep", "prune"), |found| found.is_some_and(|one| !is_marked(one)))?;
    site.fleet.wait_settled(&commit).map(drop)
}

fn an_ignored_field_is_left_and_others_are_not(site: &Site) -> Result<()> {
    let ignore = "ignore: [{target: {kind: ConfigMap}, fields: [/data/free]}]";
    declare(site, "ignore", ignore, "free: first, kept: first")?;
    site.settle("an ignored field")?;
    ensure!(live(site, "ignore")?["data"]["free"] == "first", "it is made with the field");
    edit(site, "ignore", r#"{"free":"theirs","kept":"theirs"}"#)?;
    fleet::wait_for("the other field to be put right", || Ok(live(site, "ignore")?["data"]["kept"] == "first"))?;
    declare(site, "ignore", ignore, "free: second, kept: second")?;
    site.settle("both fields change in Git")?;
    let data = &live(site, "ignore")?["data"];
    ensure!(data["free"] == "theirs" && data["kept"] == "second", "{data}");
    declare(site, "ignore", "", "free: second, kept: second")?;
    site.settle("it is ignored no more")?;
    ensure!(live(site, "ignore")?["data"]["free"] == "second");
    Ok(())
}

fn drift_is_only_told_until_the_bundle_wants_it_corrected(site: &Site) -> Result<()> {
    declare(site, "drift", "drift: report", "key: ours")?;
    site.write("drift/more.yaml", &config_map("missing", "1"))?;
    site.settle("drift is to be told")?;
    site.kubectl(&["delete", "configmap", "missing", "-n", "drift"])?;
    edit(site, "drift", r#"{"key":"theirs"}"#)?;
    wait_bundle(site, "main/drift", "it is told", |one| one["drifted"] == true)?;
    // The same watch tells of this one, later.
    edit(site, "owner", r#"{"key":"theirs"}"#)?;
    fleet::wait_for("another bundle to be put right", || Ok(live(site, "owner")?["data"]["key"] == "mine"))?;
    ensure!(live(site, "drift")?["data"]["key"] == "theirs" && site.get("configmap", "missing", "drift")?.is_none());
    declare(site, "drift", "drift: correct", "key: ours")?;
    site.settle("drift is to be corrected")?;
    wait_bundle(site, "main/drift", "it is corrected", |one| one["drifted"] == false)?;
    ensure!(live(site, "drift")?["data"]["key"] == "ours");
    site.object("configmap", "missing", "drift").map(drop)
}

/// Somebody else defines it, as an operator that was installed by hand does.
fn a_kind_may_come_back_with_the_other_scope(site: &Site) -> Result<()> {
    declare(site, "scope", "", "key: a")?;
    for (scope, path) in [("Cluster", "widgets"), ("Namespaced", "namespaces/scope/widgets")] {
        site.write("scope/widget.yaml", "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: one}\n")?;
        let commit = site.fleet.repo.commit(scope)?;
        site.wait_sync("main/scope", "Waiting")?;
        site.cluster.kubectl_text(["create", "-f", "-"], &super::killed::DEFINITION.replace("Namespaced", scope))?;
        site.fleet.wait_settled(&commit)?;
        // kubectl remembers scopes, too.
        let is_there = || site.kubectl(&["get", "--raw", &format!("/apis/example.com/v1/{path}/one")]).is_ok();
        ensure!(is_there(), "{scope}");
        site.remove("scope/widget.yaml")?;
        site.settle("no widget")?;
        fleet::wait_for("the widget to go", || Ok(!is_there()))?;
        site.kubectl(&["delete", "crd", "widgets.example.com"])?;
        // For so long the spoke believes what the server last said of its kinds.
        std::thread::sleep(Duration::from_secs(limits::DISCOVERY_ANEW_SECS));
    }
    Ok(())
}
