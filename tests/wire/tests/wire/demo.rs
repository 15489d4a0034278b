//! Tests `drover demo` by what the simulated clusters hold. Most of the time is spent waiting for rollouts' timers.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::wait_for;
use tests_tools::{Program, process, tools};
use tests_wire::up::{Up, Workspace};

const CONFIG: &str = "cm/storefront";
const DEPLOYMENT: &str = "deployment/storefront";
const PI_STORES: [&str; 4] = ["store-denver", "store-kyoto", "store-lyon", "store-quito"];
const GOOD_IMAGE: &str = "docker.io/nginxinc/nginx-unprivileged";
const BAD_IMAGE: &str = "mirror.invalid/nginx-unprivileged";
/// A part of the cause of both demo failures.
const CAUSE: &str = "cannot pull";

fn start(helm: &str) -> Result<(Workspace, Up)> {
    let mut workspace = Workspace::new(&[])?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail");
    let mut up = workspace.up_from(&example, &["--helm", helm])?;
    up.wait("everything settled", |event| event["kind"] == "settled")?;
    ensure!(up.stderr().contains("demo break") && up.stderr().contains("simulated in memory"), "{}", up.stderr());
    Ok((workspace, up))
}

fn expect_live(workspace: &Workspace, cluster: &str, bundle: &str, object: &str, text: &str) -> Result<()> {
    let live = workspace.text(&["get", "objects", cluster, bundle, object, "--manifest"])?;
    ensure!(live.contains(text), "{cluster} lacks {text:?}: {live}");
    Ok(())
}

#[test]
#[ignore = "needs Helm"]
fn stories_run_in_a_row() -> Result<()> {
    let (workspace, up) = start(&tools::program(Program::Helm)?.to_string_lossy())?;
    let has = |cluster: &str, object: &str, text: &str| expect_live(&workspace, cluster, "storefront", object, text);
    for (cluster, text) in [("store-berlin", "podinfo:6.7.1"), ("store-osaka", "podinfo:6.7.0")] {
        expect_live(&workspace, cluster, "checkout", "deployment/checkout", text)?;
    }
    let versions = workspace.text(&["get", "versions"])?;
    ensure!(versions.contains("2.3.0"), "{versions}");

    let output = workspace.text(&["demo", "break"])?;
    ensure!(output.contains("cannot pull the image registry.invalid/nginx"), "{output}");
    let broken = Vec::from_iter(up.events()?.into_iter().filter(|event| event["health"] == "Degraded"));
    ensure!(!broken.is_empty() && broken.iter().all(|event| event["cluster"] == "store-berlin"), "{broken:?}");
    has("store-berlin", DEPLOYMENT, "docker.io/nginxinc/nginx-unprivileged:1.27.0")?;

    let output = workspace.text(&["demo", "release"])?;
    ensure!(output.contains("drover rollout approve"), "{output}");
    expect_live(&workspace, "staging", "storefront-staging", CONFIG, "Offer 2")?;
    has("store-osaka", CONFIG, "Offer 2")?;
    has("dc-frankfurt", CONFIG, "Welcome")?;

    let output = process::output(workspace.command(&["demo", "outage"])?)?;
    let progress = String::from_utf8_lossy(&output.stderr);
    let countdown = BTreeSet::from_iter(progress.lines().filter(|line| line.contains("store-lisbon as offline in")));
    ensure!(output.status.success() && countdown.len() > 1, "{progress}");
    let was_offline = |event: &Json| event["kind"] == "cluster_disconnected" && event["cluster"] == "store-lisbon";
    ensure!(up.events()?.iter().any(was_offline));
    has("store-lisbon", CONFIG, "Offer 3")?;
    has("dc-frankfurt", CONFIG, "Welcome")
}

#[test]
#[ignore = "slow end-to-end test"]
fn one_kind_of_store_breaks_and_recovers_without_helm() -> Result<()> {
    let (workspace, up) = start("no-helm")?;
    let runs = |cluster: &str, image: &str| expect_live(&workspace, cluster, "storefront", DEPLOYMENT, image);
    ensure!(up.stderr().contains("is left out. To get it, install Helm"), "{}", up.stderr());

    // The second time, the stores that work wait for those that are broken, so there is nothing to compare with.
    for (version, text) in
        [("1.27.1", "4 of 4 with hardware=pi fail, 0 of 5 others"), ("1.27.2", "wave \"shops\" failed")]
    {
        let output = workspace.text(&["demo", "hardware"])?;
        ensure!(output.contains(text), "{output}");
        runs("store-quito", &format!("{BAD_IMAGE}:{version}"))?;
        runs("store-osaka", "docker.io/nginxinc/nginx-unprivileged:1.27.1")?;
    }
    let output = workspace.text(&["demo", "break"])?;
    ensure!(output.contains("Not healthy: store-denver, store-kyoto, store-lyon, store-quito."), "{output}");
    runs("store-berlin", "docker.io/nginxinc/")?;

    workspace.text(&["demo", "release"])?;
    runs("store-quito", "docker.io/nginxinc/nginx-unprivileged:1.27.4")?;

    workspace.text(&["rollback", "storefront"])?;
    let output = workspace.text(&["demo", "release"])?;
    ensure!(output.contains("Removed the pin") && output.contains("9 stores run the release"), "{output}");
    runs("store-quito", "docker.io/nginxinc/nginx-unprivileged:1.27.5")?;
    runs("dc-frankfurt", "docker.io/nginxinc/nginx-unprivileged:1.27.0")
}

/// Runs commands as a newcomer copies them from the output, and remembers which the demos have suggested.
struct Newcomer {
    /// Stops before its folder is deleted.
    _up: Up,
    workspace: Workspace,
    suggested: BTreeSet<String>,
    followed: BTreeSet<String>,
}

impl Newcomer {
    /// Returns stdout and stderr.
    fn run(&mut self, line: &str) -> Result<String> {
        let words: Vec<&str> = line.split(' ').collect();
        let output = if words[0] == "drover" {
            process::output(self.workspace.command(&words[1..])?)?
        } else {
            std::process::Command::new(words[0]).args(&words[1..]).output()?
        };
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        eprintln!("$ {line}\n{text}");
        ensure!(output.status.success(), "{line}: {text}");
        self.followed.insert(kind_of(line));
        Ok(text)
    }

    /// Runs a story, and then each suggested command that only reads.
    fn demo(&mut self, story: &str) -> Result<String> {
        let text = self.run(&format!("drover demo {story}"))?;
        // The demo also says which commands it has run itself.
        for command in text.lines().filter(|line| !line.ends_with("` does.")).flat_map(commands) {
            self.suggested.insert(kind_of(command));
            let reads = ["git ", "drover get ", "drover status", "drover explain ", "drover history "];
            if reads.iter().any(|start| command.starts_with(start)) {
                ensure!(!self.run(command)?.is_empty(), "{command} printed nothing");
            }
        }
        Ok(text)
    }

    /// Runs the last command in `text` that starts like this. An earlier one can be about an earlier release.
    fn follow(&mut self, text: &str, start: &str) -> Result<String> {
        let command = commands(text).filter(|command| command.starts_with(start)).last();
        self.run(command.with_context(|| format!("`{start}` is not suggested: {text}"))?)
    }

    /// Waits until the live Deployment in each of these clusters has the image.
    fn runs(&self, clusters: &[impl AsRef<str>], image: &str, patch: u32) -> Result<()> {
        let image = format!("{image}:1.27.{patch}\n");
        for cluster in clusters.iter().map(AsRef::as_ref) {
            let has_image = || Ok(expect_live(&self.workspace, cluster, "storefront", DEPLOYMENT, &image).is_ok());
            wait_for(&format!("{image} in {cluster}"), has_image)?;
        }
        Ok(())
    }

    fn await_status(&self, status: &str) -> Result<()> {
        let describe = ["rollout", "describe", "storefront", "-o", "json"];
        wait_for(status, || Ok(self.workspace.drover(&describe)?["status"] == status))
    }
}

fn commands(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2).filter(|code| code.starts_with("drover ") || code.starts_with("git "))
}

/// A command without its arguments, such as `drover rollout retry`.
fn kind_of(command: &str) -> String {
    let has_verb = ["drover rollout ", "drover get ", "drover demo "].iter().any(|start| command.starts_with(start));
    command.split(' ').take(if has_verb { 3 } else { 2 }).collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "slow end-to-end test"]
fn after_the_four_stories_two_commands_find_and_undo_the_failure() -> Result<()> {
    // The first story starts as soon as `up` offers it.
    let mut workspace = Workspace::new(&[])?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail");
    let up = workspace.up_from(&example, &["--helm", "no-helm"])?;
    wait_for("the demo commands", || Ok(up.stderr().contains("drover demo release")))?;
    let stores = workspace.text(&["get", "clusters", "-l", "tier=store", "-o", "name"])?;
    let stores: Vec<&str> = stores.lines().collect();
    let mut user = Newcomer { _up: up, workspace, suggested: BTreeSet::new(), followed: BTreeSet::new() };

    ensure!(stores.len() == 9 && !user.demo("release")?.contains("Waiting for the fleet"));
    user.runs(&stores, GOOD_IMAGE, 1)?;
    let broken = user.demo("break")?;
    ensure!(broken.contains("10 of 10 clusters healthy without the undone release"), "{broken}");
    user.runs(&stores, GOOD_IMAGE, 1)?;
    let rows = user.workspace.text(&["status", "storefront", "--no-headers"])?;
    ensure!(rows.lines().all(|row| row.contains("held: the release failed in store-berlin")), "{rows}");
    user.demo("outage")?;
    user.runs(&stores, GOOD_IMAGE, 3)?;
    user.demo("hardware")?;
    user.runs(&PI_STORES, BAD_IMAGE, 4)?;
    check_views_of_the_failure(&mut user)?;

    let found = user.run("drover status --unhealthy")?;
    for part in PI_STORES.into_iter().chain([CAUSE, "hardware=pi", "by Drover example: Release 1.27.4 from the stores"])
    {
        ensure!(found.contains(part), "{part}: {found}");
    }
    let undone = user.follow(&found, "drover rollback")?;
    ensure!(undone.matches("Release 1.27.").count() == 1 && undone.contains("Release 1.27.4"), "{undone}");
    user.await_status("rolled_back")?;
    user.runs(&stores, GOOD_IMAGE, 3)?;
    user.runs(&["dc-frankfurt"], GOOD_IMAGE, 0)?;
    ensure!(user.run("drover status --unhealthy")?.contains("nothing is unhealthy"));

    follow_the_other_suggestions(&mut user, &stores)?;
    let untried = Vec::from_iter(user.suggested.difference(&user.followed));
    ensure!(untried.is_empty(), "the demos suggest commands that this test does not run: {untried:?}");
    Ok(())
}

/// Each view says the cause once, and names the commit.
fn check_views_of_the_failure(user: &mut Newcomer) -> Result<()> {
    for line in ["rollout describe storefront", "explain store-quito storefront", "explain dc-frankfurt storefront"] {
        let text = user.run(&format!("drover {line}"))?;
        ensure!(text.matches(CAUSE).count() == 1 && text.contains("by Drover example: Release 1.27.4"), "{text}");
    }
    let bundles = user.workspace.drover(&["get", "bundles", "storefront", "-l", "hardware=pi", "-o", "json"])?;
    ensure!(bundles["bundles"][0]["severity"] == "degraded" && bundles["bundles"][0]["clusters"] == 4, "{bundles}");
    Ok(())
}

fn follow_the_other_suggestions(user: &mut Newcomer, stores: &[&str]) -> Result<()> {
    let failed = user.demo("hardware")?;
    user.follow(&failed, "drover rollout resume")?;
    user.await_status("awaiting_approval")?;
    let retried = user.follow(&failed, "drover rollout retry")?;
    ensure!(retried.contains("trying again in 4 clusters"), "{retried}");
    user.runs(&PI_STORES, BAD_IMAGE, 5)?;
    user.runs(&["dc-frankfurt"], GOOD_IMAGE, 0)?;

    ensure!(commands(&failed).any(|command| command == "drover demo release"), "{failed}");
    let fixed = user.demo("release")?;
    user.runs(stores, GOOD_IMAGE, 6)?;
    user.follow(&fixed, "drover rollout approve main/storefront --commit")?;
    user.runs(&["dc-frankfurt"], GOOD_IMAGE, 6)?;

    let next = user.demo("release")?;
    user.follow(&next, "drover rollout approve storefront")?;
    user.runs(&["dc-frankfurt"], GOOD_IMAGE, 7)?;

    user.demo("release")?;
    let commit = user.workspace.drover(&["rollout", "describe", "storefront", "-o", "json"])?["commit"].clone();
    let approve = format!("drover rollout approve storefront --commit {}", commit.as_str().context("no commit")?);
    let refused = user.run(&format!("{approve} --wave offline")).err().context("an unknown wave was approved")?;
    ensure!(refused.to_string().contains("has no wave \"offline\""), "{refused}");
    user.run(&format!("{approve} --wave online"))?;
    user.runs(&["dc-frankfurt"], GOOD_IMAGE, 8)
}
