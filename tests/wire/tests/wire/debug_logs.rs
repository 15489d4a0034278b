//! Tests what the hub and a spoke log at debug level.

use anyhow::{Result, ensure};
use tests_tools::fleet::{Backend, Fleet, wait_for};
use tests_wire::hub::{DECLARATIONS, config_map};

/// With a soak, the change is a rollout, of which the hub tells the spoke the commit.
const POLICY: &str = "  rollout: all\n---\napiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: all}\nspec: {waves: [{soak: 1s}]}\n";
const PASSWORD: &str = "correct-horse-battery";
/// The same in base64.
const ENCODED: &str = "Y29ycmVjdC1ob3JzZS1iYXR0ZXJ5";

fn secret(name: &str, extra: &str) -> String {
    format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{password: {PASSWORD}}}\n{extra}")
}

/// Releases two commits: the second changes one object, adds one and removes one. Returns it with the fleet.
fn release_with(filter: &str) -> Result<(Fleet, String)> {
    let mut fleet = Fleet::new()?;
    fleet.env([("RUST_LOG".to_owned(), filter.to_owned())]);
    fleet.repo.write("drover.yaml", &format!("{DECLARATIONS}{POLICY}"))?;
    fleet.repo.write("web/all.yaml", &[config_map("web", "one"), config_map("old", "one")].join("---\n"))?;
    let first = fleet.repo.commit("initial commit")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.join_all(&["b"])?;
    wait_for("a to connect", || Ok(fleet.cluster("a")?["connected"] == true))?;
    fleet.wait_settled(&first)?;
    fleet.repo.write("web/all.yaml", &[config_map("web", "two"), secret("db", "")].join("---\n"))?;
    let second = fleet.repo.commit("change, add and remove an object")?;
    fleet.drover(&["wait", "--commit", &second, "--timeout", "2m"])?;
    Ok((fleet, second))
}

fn expect_line(log: &str, parts: &[&str]) -> Result<()> {
    ensure!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "no line has {parts:?}:\n{log}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn steps_have_their_reason_and_spans_their_bundle_cluster_and_commit() -> Result<()> {
    let (fleet, commit) = release_with("debug")?;
    let bundle = format!("bundle{{bundle=main/web commit={commit} variant=");
    for step in [
        r#"apply object="ConfigMap shop/web" reason="the release changes it""#,
        r#"apply object="Secret shop/db" reason="it does not exist yet""#,
        r#"delete object="ConfigMap shop/old" reason="the release no longer has it""#,
        r#"report reason="Applied, Healthy, Passing""#,
    ] {
        expect_line(&fleet.spoke_log("a"), &["spoke{cluster=a}", &bundle, step])?;
    }
    let source = format!("{{source=main commit={commit}}}");
    for parts in [
        &["fetch{source=main}", &commit][..],
        &[&format!("prepare{source}:render{{bundle=main/web}}"), "rendered"],
        &[&format!("publish{source}"), "publishing"],
        &["stream{cluster=a}", &bundle, "sending an assignment"],
        &["stream{cluster=a}", &bundle, "received a report", "health=Healthy"],
    ] {
        expect_line(&fleet.hub_log(), parts)?;
    }

    // The cluster refuses to change an immutable Secret.
    for extra in ["immutable: true\n", "immutable: true\ntype: example.com/other\n"] {
        fleet.repo.write("web/all.yaml", &[config_map("web", "two"), secret("db", extra)].join("---\n"))?;
        let commit = fleet.repo.commit("change the Secret")?;
        wait_for("its dry-run", || {
            Ok(fleet.spoke_log("a").lines().any(|line| line.contains(&commit) && line.contains("Secret shop/db")))
        })?;
    }
    wait_for("the refusal", || Ok(fleet.spoke_log("a").contains(r#"object="Secret shop/db" reason="Failed"#)))?;
    for log in [fleet.hub_log(), fleet.spoke_log("a")] {
        ensure!(!log.contains(PASSWORD) && !log.contains(ENCODED), "a log has the password:\n{log}");
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn filter_selects_one_cluster() -> Result<()> {
    let (fleet, _) = release_with("info,[{cluster=a}]=debug")?;
    let hub = fleet.hub_log();
    expect_line(&hub, &["stream{cluster=a}", "sending an assignment"])?;
    ensure!(hub.lines().all(|line| !line.contains("DEBUG") || line.contains("stream{cluster=a}")), "{hub}");
    expect_line(&fleet.spoke_log("a"), &["DEBUG", "the release changes it"])?;
    ensure!(!fleet.spoke_log("b").contains("DEBUG"), "{}", fleet.spoke_log("b"));
    Ok(())
}
