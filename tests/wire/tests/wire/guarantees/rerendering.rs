//! A hub that renders the same files differently changes no cluster without an approval.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use tests_tools::{Program, fleet, tools};

use super::shop::{AUTOMATIC, STORES, Shop, single, stages};

const OLD_OR_NEW: &str = "{{ ternary `old` `new` (eq .Capabilities.HelmVersion.Version .Values.helm) }}";

/// Starts a fleet, and then gives its hub a copy of Helm with another version.
fn with_another_helm(bundles: &str, policy: &str) -> Result<Shop> {
    let helm = tools::program(Program::Helm)?;
    let mut command = Command::new(&helm);
    command.args(["version", "--template", "{{.Version}}"]);
    let version = fleet::run(command)?;
    let mut shop = Shop::new(bundles)?;
    shop.chart("web", "")?;
    shop.write("web/values.yaml", &format!("helm: {version}\n"))?;
    shop.policy("prod", policy)?;
    shop.version(OLD_OR_NEW)?;
    let mut shop = shop.start(policy)?;
    shop.keeps(&STORES, "old")?;
    shop.fleet.kill_hub();

    let mut bytes = fs::read(&helm)?;
    let version = version.split('+').next().unwrap_or_default();
    let starts = bytes.windows(version.len()).enumerate().filter(|(_, part)| *part == version.as_bytes());
    for start in Vec::from_iter(starts.map(|(start, _)| start)) {
        bytes[start + version.len() - 1] ^= 1;
    }
    let other = shop.fleet.dir().join("helm");
    fs::write(&other, bytes)?;
    fs::set_permissions(&other, fs::metadata(&helm)?.permissions())?;
    shop.fleet.hub_args(&["--helm", &other.to_string_lossy()]);
    shop.fleet.start_hub()?;
    Ok(shop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn new_rendering_waits_through_restarts_and_unrelated_commits() -> Result<()> {
    let mut shop = with_another_helm(&single(""), "waves: [{}]")?;
    shop.await_approval("web")?;
    shop.await_output("get sources -o json", "renders main/web differently")?;
    shop.fleet.kill_hub();
    shop.fleet.start_hub()?;
    shop.open_store("s3")?;
    shop.await_approval("web")?;
    shop.keeps(&["dev", "s1", "s2"], "old")?;

    shop.approve("web")?;
    shop.reaches(&["dev", "s1", "s2", "s3"], "new")?;
    shop.release("2")?;
    shop.reaches(&["dev", "s1", "s2", "s3"], "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn new_rendering_waits_in_every_stage() -> Result<()> {
    let shop = with_another_helm(&stages("web", ""), AUTOMATIC)?;
    shop.approve("web-dev")?;
    shop.reaches(&["dev"], "new")?;
    shop.await_approval("web-prod")?;
    shop.keeps(&STORES, "old")?;
    shop.approve("web-prod")?;
    shop.reaches(&STORES, "new")?;
    shop.release("2")?;
    shop.reaches(&["dev", "s1", "s2"], "2")
}

#[test]
#[ignore = "slow end-to-end test"]
fn commit_takes_a_new_rendering_through_the_usual_waves() -> Result<()> {
    let shop = with_another_helm(&single(""), AUTOMATIC)?;
    shop.await_approval("web")?;
    shop.release(&format!("{OLD_OR_NEW} 2"))?;
    shop.finish()?;
    ensure!(!shop.run("get sources -o json")?.contains("differently"), "the note has outlived the wait");
    shop.keeps(&["dev", "s1", "s2"], "new 2")
}
