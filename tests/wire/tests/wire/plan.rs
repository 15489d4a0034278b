//! Tests what `drover plan` learns from the hub's release engine.

use std::process::Command;

use anyhow::{Result, ensure};
use tests_tools::fleet::{Repo, program};
use tests_tools::process;
use tests_wire::hub::config_map;

fn declarations(name: &str, more: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: a}}\n---\n\
         apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\n\
         spec: {{path: app, namespace: shop, targets: [{{selector: {{}}}}]{more}}}\n"
    )
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_rename_without_replaces_is_a_defect() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = Repo::new(dir.path().join("root"))?;
    repo.write("drover.yaml", &declarations("web", ""))?;
    repo.write("app/app.yaml", &config_map("app", "one"))?;
    repo.commit("first")?;
    for (more, code) in [("", 1), (", replaces: [web]", 0)] {
        repo.write("drover.yaml", &declarations("shop", more))?;
        let mut command = Command::new(program("drover")?);
        command.current_dir(repo.dir()).args(["plan", "--against", "main"]);
        let plan = process::output(command)?;
        let has_defect = String::from_utf8_lossy(&plan.stdout).contains("add `replaces: [web]`");
        ensure!(plan.status.code() == Some(code) && has_defect == (code == 1), "{plan:?}");
    }
    Ok(())
}
