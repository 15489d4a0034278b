//! Tests `revertIfCutOff` on a host spoke. Its playbook appends to a file, whose last line opens or closes the way to the hub.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, wait_for_value};
use tests_wire::link::{Link, Shape};

const PLAYBOOK: &str = "- {hosts: all, gather_facts: false, tasks: [raw: 'echo {{ gate }} >> {{ out }}']}\n";

fn commit(fleet: &Fleet, out: &Path, gate: &str, revert_after: Option<&str>) -> Result<String> {
    let declare = |kind: &str, name: &str, spec: Json| {
        let one = json!({"apiVersion": "drover.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        format!("---\n{one}\n")
    };
    let policy = revert_after.map_or(json!({"waves": [{}]}), |after| json!({"waves": [{}], "revertIfCutOff": after}));
    let bundle = json!({"render": {"ansible": {"playbook": "site.yml"}}, "variables": {"out": {}, "gate": {}},
        "targets": [{"selector": {}}]});
    fleet.repo.write("rollout.drover.yaml", &declare("RolloutPolicy", "default", policy))?;
    fleet.repo.write("drover.yaml", &declare("Cluster", "store", json!({"variables": {"out": out, "gate": gate}})))?;
    fleet.repo.write("firewall/drover.yaml", &declare("Bundle", "firewall", bundle))?;
    fleet.repo.write("firewall/site.yml", PLAYBOOK)?;
    fleet.repo.commit("Change the firewall")
}

#[test]
#[ignore = "needs Ansible"]
fn host_undoes_a_variable_that_cuts_it_off_until_a_retry_or_a_fix() -> Result<()> {
    let link = Link::bind()?;
    let mut fleet = Fleet::with_address(|_| link.address())?;
    let (out, gate) = (fleet.dir().join("gate"), fleet.dir().join("gate"));
    let is_open = move || !fs::read_to_string(&gate).is_ok_and(|runs| runs.ends_with("shut\n"));
    link.forward_while(fleet.connect_admin_directly()?, Shape::FAST, is_open)?;
    let wait_runs = |expected: &str| {
        let read = || Ok(fs::read_to_string(&out).unwrap_or_default().replace('\n', " "));
        wait_for_value(expected, read, |runs| runs.trim() == expected)
    };
    commit(&fleet, &out, "open", None)?;
    fleet.start_hub()?;
    fleet.join("store", Backend::Ansible(Vec::new()))?;
    wait_runs("open")?;

    let bad = commit(&fleet, &out, "shut", Some("4s"))?;
    let error = fleet.drover(&["wait", "--commit", &bad, "--timeout=3m"]).err().context("the commit succeeded")?;
    ensure!(
        error.to_string().contains("was cut off from the hub for 4s and reverted the change (127.0.0.1"),
        "{error}"
    );
    wait_runs("open shut open")?;

    fleet.drover(&["rollout", "retry", "firewall"])?;
    wait_runs("open shut open shut open")?;

    let fix = commit(&fleet, &out, "fixed", Some("20s"))?;
    fleet.drover(&["wait", "--commit", &fix, "--timeout=3m"])?;
    wait_runs("open shut open shut open fixed")?;

    let again = commit(&fleet, &out, "half-shut", Some("4s"))?;
    fleet.drover(&["wait", "--commit", &again, "--timeout=3m"]).err().context("the commit succeeded")?;
    wait_runs("open shut open shut open fixed half-shut fixed")?;

    // A replacement gets the last good release, not the one that cut the site off.
    fleet.kill_spoke("store");
    fs::remove_dir_all(fleet.spoke_dir("store"))?;
    fleet.drover(&["cluster", "replace", "store"])?;
    fleet.join("store", Backend::Ansible(Vec::new()))?;
    wait_runs("open shut open shut open fixed half-shut fixed fixed")?;
    Ok(())
}
