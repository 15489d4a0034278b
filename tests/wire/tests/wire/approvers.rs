//! Tests approvals by several signed-in people and `may.rollouts`, by what a cluster is assigned.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{self, Fleet, Repo, wait_for};
use tests_tools::oidc::{Provider, group_binding};
use tests_wire::access::Cli;
use tests_wire::hub::config_map;
use tests_wire::web::session;

const FOUR_EYES: &str = "approval: {count: 2, groups: [release]}";

fn declaration(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

fn bundle(rollout: &str) -> String {
    declaration("Bundle", "web", &format!("path: web, namespace: shop, targets: [{{selector: {{}}}}], {rollout}"))
}

fn release(repo: &Repo, value: &str) -> Result<String> {
    repo.write("web/web.yaml", &config_map("web", value))?;
    repo.commit(value)
}

fn wait_rollout(fleet: &Fleet, bundle: &str, commit: &str, status: &str) -> Result<Json> {
    let read =
        || Ok(fleet.drover(&["rollout", "describe", bundle, "-o", "json"]).ok().and_then(|text| text.parse().ok()));
    let is_reached =
        |found: &Option<Json>| found.as_ref().is_some_and(|one| one["commit"] == commit && one["status"] == status);
    Ok(fleet::wait_for_value(&format!("{bundle} to be {status}"), read, is_reached)?.unwrap_or_default())
}

/// Whether the files of the in-memory cluster have this value.
fn holds(fleet: &Fleet, value: &str) -> Result<bool> {
    let mut search = std::process::Command::new("grep");
    search.args(["-rq", value]).arg(fleet.spoke_dir("a").join("cluster"));
    Ok(search.status()?.success())
}

#[test]
#[ignore = "needs Gitea"]
fn a_wave_needs_two_people_of_the_group_for_one_revision() -> Result<()> {
    let provider = Provider::start(&[("ann", &["ops", "release"]), ("bob", &["ops", "release"]), ("cid", &["ops"])])?;
    let mut fleet = Fleet::new()?;
    let declare = |fleet: &Fleet, approval: &str| {
        let policy = declaration("RolloutPolicy", "gated", &format!("waves: [{{name: all, {approval}}}]"));
        let all =
            declaration("Cluster", "a", "") + &policy + &bundle("rollout: gated") + &group_binding("ops", "operator");
        fleet.repo.write("drover.yaml", &all)
    };
    declare(&fleet, "approval: required")?;
    let first = release(&fleet.repo, "value-one")?;
    let url = provider.start_hub(&mut fleet)?;
    fleet.join_all(&["a"])?;
    wait_rollout(&fleet, "web", &first, "awaiting_approval")?;
    fleet.drover(&["token", "context", &fleet.dir().join("plain.json").to_string_lossy()])?;
    fs::copy(fleet.context(), fleet.dir().join("admin.json"))?;
    let mut browsers = [provider.sign_in(&url, "ann")?, provider.sign_in(&url, "bob")?, provider.sign_in(&url, "cid")?];
    let tokens =
        [session(&browsers[0])?.to_owned(), session(&browsers[1])?.to_owned(), session(&browsers[2])?.to_owned()];
    let [ann, bob, cid] = tokens.each_ref().map(|token| Cli { token, ..Cli::new(&fleet, "plain") });

    // The count also applies to the rollout that is already waiting.
    declare(&fleet, FOUR_EYES)?;
    fleet.repo.commit("Require two people")?;
    wait_for("the new policy", || Ok(fleet.drover(&["rollout", "describe", "web"])?.contains("0 of 2")))?;
    Cli::new(&fleet, "admin").expect("rollout approve web", 1, "sign in with `drover login`")?;
    cid.expect("rollout approve web", 1, "is in no such group")?;
    ann.expect("rollout approve web", 0, "has 1 of 2 approvals")?;
    let again = session(&provider.sign_in(&url, "ann")?)?.to_owned();
    Cli { token: &again, ..ann }.expect("rollout approve web --wave 1", 1, "ask someone else")?;
    ann.expect("rollout expedite web", 0, "expedited")?;
    ann.expect("explain a web", 0, "(so far user:ann@example.com)")?;
    let page = browsers[1].get(&format!("{url}/rollouts/main/web"))?;
    ensure!(page.text.contains("1 of 2 approvals") && page.text.contains("ann@example.com"), "{page:?}");

    let second = release(&fleet.repo, "value-two")?;
    wait_rollout(&fleet, "web", &second, "awaiting_approval")?;
    bob.expect("rollout approve web", 0, "has 1 of 2 approvals")?;
    let revoke = "operator revoke --user bob@example.com";
    Cli::new(&fleet, "admin").expect(revoke, 0, "discarded their approvals of main/web")?;
    ann.expect("rollout describe web", 0, "0 of 2")?;
    let again = session(&provider.sign_in(&url, "bob")?)?.to_owned();
    Cli { token: &again, ..bob }.expect("rollout approve web", 0, "has 1 of 2 approvals")?;
    ensure!(!holds(&fleet, "value-")?);
    ann.expect("rollout approve web", 0, "approved wave \"all\"")?;
    let done = wait_rollout(&fleet, "web", &second, "succeeded")?;
    ensure!(holds(&fleet, "value-two")?);
    assert_eq!(done["waves"][0]["approvers"].as_array().map(Vec::len), Some(2), "{done:#}");
    ann.expect("history web -o wide", 0, "by user:bob@example.com and by user:ann@example.com").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_team_cannot_deploy_under_its_own_policy() -> Result<()> {
    let mut fleet = Fleet::new()?;
    let team = Repo::new(fleet.dir().join("team"))?;
    let own = declaration("RolloutPolicy", "own", "waves: [{name: any, approval: required}]");
    team.write("drover.yaml", &(bundle("rollout: own") + &own))?;
    let first = release(&team, "value-one")?;
    let declare = |fleet: &Fleet, may: &str, approval: &str| {
        let source =
            declaration("Source", "team", &format!("url: {}, may: {{namespaces: ['*'], {may}}}", team.dir().display()));
        let policy = declaration(
            "RolloutPolicy",
            "regulated",
            &format!("waves: [{{name: all, soak: 0s, {approval}}}, {{name: rest}}]"),
        );
        fleet.repo.write("drover.yaml", &(declaration("Cluster", "a", "") + &source + &policy))?;
        fleet.repo.commit("Declare the team")
    };
    declare(&fleet, "declare: [Bundle, RolloutPolicy]", "approval: required")?;
    fleet.start_hub()?;
    fleet.join_all(&["a"])?;
    wait_rollout(&fleet, "team/web", &first, "awaiting_approval")?;

    // The rollout that began under the team's policy stops, whoever approves it.
    declare(&fleet, "rollouts: [regulated]", "approval: required")?;
    wait_rollout(&fleet, "team/web", &first, "blocked")?;
    fleet.drover(&["rollout", "approve", "team/web"])?;
    let explains = |text: &str| wait_for(text, || Ok(fleet.drover(&["explain", "a", "team/web"])?.contains(text)));
    explains("may.rollouts")?;
    wait_for("the defects", || {
        let defects = fleet.drover(&["get", "sources", "-o", "json"])?;
        Ok(defects.contains("may not use rollout policy own") && defects.contains("remove the document"))
    })?;
    ensure!(!holds(&fleet, "value-")?);

    team.write("drover.yaml", &bundle(""))?;
    team.commit("Use the root's policy")?;
    explains("is waiting for approval:")?;
    // An edit of the root's policy reaches the team's waiting rollout.
    declare(&fleet, "rollouts: [regulated]", FOUR_EYES)?;
    explains("2 signed-in users of group release")?;
    ensure!(fleet.drover(&["rollout", "approve", "team/web"]).is_err() && !holds(&fleet, "value-")?);
    declare(&fleet, "rollouts: [regulated]", "approval: none")?;
    wait_for("the release", || holds(&fleet, "value-one"))
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_release_that_only_a_lab_has_run_needs_the_approval_when_its_targets_widen() -> Result<()> {
    let mut fleet = Fleet::new()?;
    let names = ["counted", "required", "edited", "switched", "pinned"];
    let declare = |fleet: &Fleet, selector: &str| {
        let mut text = declaration("Cluster", "a", "")
            + &declaration("Cluster", "lab", "").replace("lab}", "lab, labels: {env: lab}}");
        for name in names {
            let approval = match name {
                "required" => "approval: required",
                "switched" if !selector.is_empty() => "approval: none",
                _ => FOUR_EYES,
            };
            let waves =
                format!("waves: [{{selector: {{matchLabels: {{env: lab}}}}, soak: 0s}}, {{name: prod, {approval}}}]");
            let spec = format!("path: {name}, rollout: {name}, targets: [{{selector: {{{selector}}}}}]");
            text += &(declaration("RolloutPolicy", name, &waves) + &declaration("Bundle", name, &spec));
        }
        fleet.repo.write("drover.yaml", &text)
    };
    let write = |fleet: &Fleet, name: &str, version: u8| {
        fleet.repo.write(&format!("{name}/map.yaml"), &config_map(name, &format!("value-{name}-{version}")))
    };
    declare(&fleet, "matchLabels: {env: lab}")?;
    names.iter().try_for_each(|name| write(&fleet, name, 1))?;
    let first = fleet.repo.commit("Deploy to the lab")?;
    fleet.start_hub()?;
    fleet.join_all(&["a", "lab"])?;
    // A wave without clusters needs its approval too.
    for name in names {
        wait_rollout(&fleet, name, &first, if name == "switched" { "succeeded" } else { "awaiting_approval" })?;
    }
    write(&fleet, "pinned", 2)?;
    wait_rollout(&fleet, "pinned", &fleet.repo.commit("Update the lab")?, "awaiting_approval")?;
    fleet.drover(&["rollback", "pinned"])?;

    declare(&fleet, "")?;
    write(&fleet, "edited", 2)?;
    let widened = fleet.repo.commit("Target all clusters")?;
    names[..4].iter().try_for_each(|name| wait_rollout(&fleet, name, &widened, "awaiting_approval").map(drop))?;
    for name in ["counted", "edited"] {
        let _ = fleet.drover(&["rollback", name, "--to", &first]);
    }
    fleet.drover(&["rollout", "approve", "required"])?;
    wait_rollout(&fleet, "required", &widened, "succeeded")?;
    for name in names {
        assert_eq!(holds(&fleet, &format!("value-{name}"))?, name == "required", "{name}");
    }
    Ok(())
}
