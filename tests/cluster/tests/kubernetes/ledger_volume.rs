//! Tests a bundle too large for the in-cluster ledger. Its content is stored on the spoke's volume; if the volume is
//! lost, the hub resends the content and nothing is deleted.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use proto_model::Digest;
use serde_json::Value as Json;
use spoke_kube::limits;
use tests_cluster::site::{Site, config_map};
use tests_tools::Options;
use tests_tools::fleet::wait_for;

/// Enough ConfigMaps to exceed 8 MiB even when compressed to four bits per hex digit.
const LARGE: usize = 22;
const LARGE_BYTES: usize = 800 * 1024;

/// Text that compresses to half.
fn noise(seed: usize) -> String {
    let mut last = Digest::of(seed.to_string().as_bytes());
    let mut text = String::with_capacity(LARGE_BYTES + 64);
    while text.len() < LARGE_BYTES {
        last = Digest::of(&last.0);
        text.push_str(&last.to_string());
    }
    text
}

fn packs(site: &Site) -> PathBuf {
    site.fleet.spoke_dir(site.name()).join("packs")
}

fn files(site: &Site) -> usize {
    std::fs::read_dir(packs(site)).map(Iterator::count).unwrap_or(0)
}

/// Names and uids of all ConfigMaps in `large`.
fn uids(site: &Site) -> Result<Vec<String>> {
    let list: Json = serde_json::from_str(&site.kubectl(&["get", "configmaps", "-n", "large", "-o", "json"])?)?;
    let items = list["items"].as_array().cloned().unwrap_or_default();
    Ok(items.iter().map(|item| format!("{}{}", item["metadata"]["name"], item["metadata"]["uid"])).collect())
}

/// The encoded size of the ledger Secrets.
fn ledger_bytes(site: &Site) -> Result<usize> {
    let list = site.kubectl(&["get", "secrets", "-n", "drover-system", "-o", "json"])?;
    let list: Json = serde_json::from_str(&list)?;
    let data = list["items"].as_array().unwrap().iter().filter_map(|item| item["data"]["body"].as_str());
    Ok(data.map(str::len).sum())
}

#[test]
#[ignore = "needs an API server"]
fn oversized_bundle_is_stored_on_the_volume_and_resent_if_lost() -> Result<()> {
    let mut site = Site::joined(Options::bare("large"))?;
    site.bundle("large", "  namespace: large\n")?;
    for at in 0..LARGE {
        site.write(&format!("large/{at}.yaml"), &config_map(&format!("c{at}"), &noise(at)))?;
    }
    site.bundle("small", "  namespace: small\n")?;
    site.write("small/one.yaml", &config_map("one", "1"))?;
    site.settle("a large bundle and a small one")?;
    ensure!(files(&site) == 1, "{} files", files(&site));
    ensure!(
        ledger_bytes(&site)? < limits::LEDGER_CLUSTER_BYTES_MAX / 8,
        "the large bundle is also stored in the cluster"
    );
    let before = uids(&site)?;
    ensure!(before.len() == LARGE, "{before:?}");

    // With the packs folder intact, the spoke restarts without a hub.
    site.kill_spoke()?;
    site.fleet.kill_hub();
    site.start_spoke()?;
    site.kubectl(&["delete", "configmap", "c3", "-n", "large"])?;
    site.wait_object("the object is recreated", ("configmap", "c3", "large"), |found| found.is_some())?;
    let before = uids(&site)?;

    // Without the folder, live objects are kept and the hub resends the content.
    let name = site.name().to_owned();
    site.fleet.kill_spoke(&name);
    std::fs::remove_dir_all(packs(&site))?;
    let audit_offset = site.cluster.audit()?.len();
    site.start_spoke()?;
    site.wait_spoke_status("Lost")?;
    site.fleet.start_hub()?;
    wait_for("the pack is back", || Ok(files(&site) == 1))?;
    site.wait_spoke_status("2 bundles: 2 Applied and Healthy")?;
    ensure!(uids(&site)? == before, "an object was deleted or recreated");
    let audit = site.cluster.audit()?;
    let deleted: Vec<_> = audit.iter().skip(audit_offset).filter(|item| item.verb == "delete").collect();
    ensure!(deleted.is_empty(), "{deleted:#?}");

    // New content replaces the pack file, and the file is deleted once it is no longer needed.
    site.write("large/0.yaml", &config_map("c0", &noise(LARGE)))?;
    site.settle("a change")?;
    ensure!(files(&site) == 1, "the old pack file was not deleted");
    for at in 1..LARGE {
        site.remove(&format!("large/{at}.yaml"))?;
    }
    site.fleet.repo.commit("remove all but one object")?;
    site.fleet.wait("the guard holds the deletion", |status| status.to_string().contains("\"kind\":\"guard\""))?;
    site.fleet.drover(&["rollout", "approve", "main/large", "--deletions", "--reason", "meant"])?;
    wait_for("the pack file is deleted", || Ok(files(&site) == 0))?;
    wait_for("the objects are deleted", || Ok(uids(&site)?.len() == 1))
}
