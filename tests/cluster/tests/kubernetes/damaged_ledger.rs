//! The hub names the cause while a spoke cannot read its ledger.

use anyhow::{Context, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, config_map};
use tests_tools::Options;

#[test]
#[ignore = "needs an API server"]
fn explain_names_a_damaged_inventory() -> Result<()> {
    let mut site = Site::joined(Options::bare("damaged-ledger"))?;
    for name in ["web", "other"] {
        site.bundle(name, &format!("  namespace: {name}\n"))?;
        site.write(&format!("{name}/config.yaml"), &config_map("settings", "1"))?;
    }
    site.settle("install")?;
    site.kill_spoke()?;
    let (web, other) = (inventory(&site, "web")?, inventory(&site, "other")?);
    let name = web["metadata"]["name"].as_str().context("no name")?;
    let write = |site: &Site, mut data: Json| {
        data["key"] = web["data"]["key"].clone();
        let patch = json!({"data": data}).to_string();
        site.kubectl(&["patch", "secret", name, "-n", "drover-system", "--type=merge", "-p", &patch])
    };

    // The Secret is intact, but has another bundle's record. The spoke exits.
    write(&site, other["data"].clone())?;
    site.start_spoke()?;
    site.wait_explained("main/web", &["it last reported: cannot read the inventory of bundle main/web"])?;

    // The spoke keeps reading a corrupt Secret.
    site.kill_spoke()?;
    write(&site, json!({"body": BASE64_STANDARD.encode("damaged")}))?;
    site.start_spoke()?;
    site.wait_explained("main/web", &[&format!("ledger Secret drover-system/{name} is corrupt")])?;

    site.kubectl(&["delete", "secret", name, "-n", "drover-system"])?;
    site.write("web/config.yaml", &config_map("settings", "2"))?;
    site.settle("after the repair")
}

fn inventory(site: &Site, bundle: &str) -> Result<Json> {
    let list: Json = serde_json::from_str(&site.kubectl(&["get", "secrets", "-n", "drover-system", "-o", "json"])?)?;
    let key = BASE64_STANDARD.encode(format!("inventory/main/{bundle}"));
    let mut secrets = list["items"].as_array().into_iter().flatten();
    secrets.find(|secret| secret["data"]["key"] == key).cloned().with_context(|| format!("no inventory of {bundle}"))
}
