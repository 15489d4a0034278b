//! Counts the dry-runs of bundles with and without `preflight: false` in a real API server's audit log.

use anyhow::{Result, ensure};
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

const BUNDLES: [(&str, bool); 2] = [("checked", true), ("direct", false)];
const NAMES: [&str; 3] = ["a", "b", "c"];
const INVALID: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: invalid}\ndata: {not a key: x}\n";

/// Writes the ConfigMaps of both bundles.
fn write(site: &Site, value: &str) -> Result<()> {
    let maps = NAMES.map(|name| config_map(name, value)).concat();
    BUNDLES.iter().try_for_each(|(bundle, _)| site.write(&format!("{bundle}/maps.yaml"), &maps))
}

/// Waits until the audit log has, after `offset`, exactly this many accepted dry-runs and applies in a namespace.
fn wait_requests(site: &Site, offset: usize, namespace: &str, expected: (usize, usize)) -> Result<()> {
    let count = || {
        let mut all = site.cluster.audit()?.split_off(offset);
        all.retain(|one| one.verb == "patch" && one.resource == "configmaps" && one.namespace == namespace);
        all.retain(|one| one.code < 300);
        let dry_runs = all.iter().filter(|one| one.uri.contains("dryRun=All")).count();
        Ok((dry_runs, all.len() - dry_runs))
    };
    let description = format!("{expected:?} dry-runs and applies in {namespace}");
    fleet::wait_for_value(&description, count, |found| *found == expected).map(drop)
}

#[test]
#[ignore = "needs an API server"]
fn only_a_bundle_with_preflight_is_dry_run() -> Result<()> {
    let site = Site::joined(Options::bare("preflight"))?;
    for (bundle, preflight) in BUNDLES {
        site.bundle(bundle, &format!("  namespace: {bundle}\n  preflight: {preflight}\n"))?;
        site.write(&format!("{bundle}/old.yaml"), &config_map("old", "1"))?;
    }
    write(&site, "1")?;
    site.settle("install")?;
    wait_requests(&site, 0, "direct", (0, 4))?;
    // The dry-runs failed, because the namespace did not exist yet.
    wait_requests(&site, 0, "checked", (0, 4))?;

    let offset = site.cluster.audit()?.len();
    write(&site, "2")?;
    site.settle("change three objects")?;
    wait_requests(&site, offset, "checked", (3, 3))?;
    wait_requests(&site, offset, "direct", (0, 3))?;

    let offset = site.cluster.audit()?.len();
    write(&site, "3")?;
    for (bundle, _) in BUNDLES {
        site.write(&format!("{bundle}/old.yaml"), INVALID)?;
    }
    site.fleet.repo.commit("replace an object with an invalid one")?;
    site.wait_explained("main/checked", &["invalid", "rejected in the preflight dry-run"])?;
    site.wait_explained("main/direct", &["invalid", "valid config key"])?;
    wait_requests(&site, offset, "checked", (3, 0))?;
    wait_requests(&site, offset, "direct", (0, 3))?;
    for (bundle, _) in BUNDLES {
        site.wait_sync(&format!("main/{bundle}"), "Failed")?;
        ensure!(site.get("configmap", "old", bundle)?.is_some(), "the rejected bundle {bundle} pruned an object");
        site.write(&format!("{bundle}/old.yaml"), &config_map("old", "2"))?;
    }
    site.settle("repair both bundles")?;
    wait_requests(&site, offset, "checked", (4, 4))?;

    let offset = site.cluster.audit()?.len();
    site.write("checked/old.yaml", &INVALID.replace("name: invalid", "name: old"))?;
    site.fleet.repo.commit("make one object invalid")?;
    site.wait_explained("main/checked", &["valid config key", "rejected in the preflight dry-run"])?;
    site.write("checked/old.yaml", &config_map("old", "2"))?;
    site.settle("roll back, which writes nothing")?;
    site.write("checked/old.yaml", &config_map("old", "3"))?;
    site.settle("change one object")?;
    wait_requests(&site, offset, "checked", (0, 1))
}
