//! Tests the CLI's pre-merge checks on a checkout of a root or additional source, without a hub.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Repo, program};
use tests_tools::process;
use tests_wire::hub::config_map;

const ROOT: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a}
---
apiVersion: drover.dev/v1alpha1
kind: Source
metadata: {name: team}
spec: {url: \"https://git.example.com/team.git\", may: {namespaces: [team-a]}}
";
const APP: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: app}
spec: {path: app, namespace: team-a, targets: [{selector: {}}]}
";

fn drover(repo: &Repo, args: &[&str]) -> Result<Output> {
    let mut command = Command::new(program("drover")?);
    command.current_dir(repo.dir()).args(args);
    process::output(command)
}

#[test]
#[ignore = "slow end-to-end test"]
fn lint_and_plan_report_permission_violations_of_a_team_source() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (root, team) = (Repo::new(dir.path().join("root"))?, Repo::new(dir.path().join("team"))?);
    root.write("drover.yaml", ROOT)?;
    team.write("drover.yaml", APP)?;
    team.write("app/app.yaml", &config_map("app", "one"))?;
    team.commit("within the team's permissions")?;
    let system = config_map("app", "one").replace("name: app", "name: app, namespace: kube-system");
    team.write("app/app.yaml", &system)?;

    let root = root.dir().to_string_lossy().into_owned();
    let as_team = ["--root", &root, "--as", "team"];
    for subcommand in [&["lint"][..], &["plan", "--against", "main"]] {
        let as_root = drover(&team, subcommand)?;
        let output = String::from_utf8_lossy(&as_root.stderr).into_owned();
        ensure!(as_root.status.success(), "the root source has no restrictions: {output}");
        ensure!(output.contains("read as the root source") && output.contains("--root DIR --as NAME"), "{output}");

        let found = drover(&team, &[subcommand, &as_team[..]].concat())?;
        let (out, output) = (String::from_utf8_lossy(&found.stdout), String::from_utf8_lossy(&found.stderr));
        ensure!(found.status.code() == Some(1), "{out}{output}");
        ensure!(out.contains("drover.yaml:4") && out.contains("namespace kube-system is not allowed"), "{out}");
        ensure!(output.contains("read as source team, restricted by its `may`"), "{output}");
    }
    let unknown = drover(&team, &["lint", "--root", &root, "--as", "tean"])?;
    let output = String::from_utf8_lossy(&unknown.stderr);
    ensure!(!unknown.status.success() && output.contains("did you mean \"team\""), "{output}");
    ensure!(drover(&team, &["lint", "--as", "team"])?.status.code() == Some(2), "--as needs --root");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn plan_uses_last_valid_version_of_a_defective_declaration() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = Repo::new(dir.path().join("root"))?;
    let cluster =
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\nspec: {variables: {level: info}}\n";
    let bound = "variables: {level: {default: warn}}, targets";
    repo.write("drover.yaml", &format!("{cluster}---\n{}", APP.replace("targets", bound)))?;
    repo.write("app/app.yaml", &config_map("app", "${level}"))?;
    repo.commit("valid declarations")?;
    let broken = cluster.replace("spec: {", "spec: {labels: x, ");
    repo.write("drover.yaml", &format!("{broken}---\n{}", APP.replace("targets", bound)))?;
    let plan = drover(&repo, &["plan", "--against", "main"])?;
    let text = String::from_utf8_lossy(&plan.stdout);
    ensure!(plan.status.code() == Some(1), "the defect must be reported: {text}");
    ensure!(
        text.contains("unknown field \"labels\"") && !text.contains("warn"),
        "the cluster must keep its previous variables: {text}"
    );

    // Rendering for that cluster explains why the cluster is unknown.
    let render = drover(&repo, &["render", "app", "--cluster", "a"])?;
    let output = String::from_utf8_lossy(&render.stderr);
    ensure!(!render.status.success() && output.contains("that has defects"), "{output}");
    let defective = APP.replace("path: app", "pathh: app");
    repo.write("drover.yaml", &format!("{cluster}---\n{defective}"))?;
    let render = drover(&repo, &["render", "app", "--cluster", "a"])?;
    let output = String::from_utf8_lossy(&render.stderr);
    ensure!(!render.status.success() && output.contains("drover.yaml:9: ") && output.contains("pathh"), "{output}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn lock_keeps_pins_of_unreadable_bundles() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = Repo::new(dir.path().join("root"))?;
    let lock = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Lock\ncharts:\n- repo: https://charts.example.com\n  chart: web\n  \
         version: 1.2.3\n  digest: sha256:{}\n",
        "ab".repeat(32)
    );
    let chart = "render: {helm: {repo: \"https://charts.example.com\", chart: web, version: 1.2.3}}, targets";
    repo.write("drover.lock", &lock)?;
    repo.write("drover.yaml", &APP.replace("path: app, ", "pathh: app, ").replace("targets", chart))?;
    let locked = drover(&repo, &["lock"])?;
    let output = String::from_utf8_lossy(&locked.stderr).into_owned() + &String::from_utf8_lossy(&locked.stdout);
    ensure!(locked.status.success() && output.contains("that have defects"), "{output}");
    ensure!(!output.contains("removed"), "{output}");
    ensure!(std::fs::read_to_string(repo.dir().join("drover.lock"))?.contains("1.2.3"), "the pin was removed");
    // A valid bundle that names no chart loses its pin.
    repo.write("drover.yaml", APP)?;
    repo.write("app/app.yaml", &config_map("app", "one"))?;
    let locked = drover(&repo, &["lock"])?;
    let output = String::from_utf8_lossy(&locked.stdout);
    ensure!(locked.status.success() && output.contains("removed"), "{output}");
    Ok(())
}

/// The example's change reaches every shop in its nightly window. A failing shop stops the rollout and is reported.
#[test]
#[ignore = "slow end-to-end test"]
fn simulate_predicts_a_rollout() -> Result<()> {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/edge-waves");
    let simulate = |args: &[&str]| -> Result<Output> {
        let mut command = Command::new(program("drover")?);
        command.arg("simulate").arg(&example).args(args);
        process::output(command)
    };
    let baseline = simulate(&[])?;
    let output = String::from_utf8_lossy(&baseline.stderr).into_owned();
    ensure!(baseline.status.success() && output.contains("60 of 60 clusters updated"), "{output}");
    let stopped = simulate(&["--fail", "edge-berlin-20"])?;
    let events = String::from_utf8_lossy(&stopped.stdout).into_owned();
    ensure!(stopped.status.code() == Some(1) && events.contains("edge-berlin-20 failed"), "{events}");
    // The seed determines which clusters are offline.
    let with_offline = |seed: &str| -> Result<(bool, String)> {
        let done = simulate(&["--offline", "20", "--seed", seed])?;
        let output = String::from_utf8_lossy(&done.stderr).into_owned();
        // Drop the leading duration, which depends on the time of day.
        Ok((done.status.success(), output.split_once("; ").map(|(_, reached)| reached.to_owned()).unwrap_or(output)))
    };
    let (first, again, other) = (with_offline("1")?, with_offline("1")?, with_offline("2")?);
    ensure!(first.0 && other.0 && first == again && first.1 != other.1, "{first:?} {other:?}");
    // A cluster list exported from a hub, with one cluster offline.
    let file = tempfile::NamedTempFile::new()?;
    let with_fleet = |fleet: &[(&str, bool)]| -> Result<(bool, String)> {
        let row = |(name, connected): &(&str, bool)| json!({"cluster": name, "connected": connected, "labels": {"tier": "edge"}});
        let clusters: Vec<Json> = fleet.iter().map(row).collect();
        std::fs::write(file.path(), json!({"clusters": clusters}).to_string())?;
        let done = simulate(&["--fleet", &file.path().to_string_lossy()])?;
        Ok((done.status.success(), String::from_utf8_lossy(&done.stderr).into_owned()))
    };
    let mut fleet = vec![("edge-berlin-01", true), ("edge-berlin-02", true), ("edge-berlin-03", false)];
    let (succeeded, output) = with_fleet(&fleet)?;
    ensure!(succeeded && output.contains("2 of 3 clusters updated"), "{output}");
    // This cluster has no `shop` variable, which only a simulation with the real fleet reveals.
    fleet.push(("edge-new", true));
    let (succeeded, output) = with_fleet(&fleet)?;
    ensure!(!succeeded && output.contains("edge-new") && output.contains("shop"), "{output}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn defective_cluster_does_not_make_the_root_look_like_a_team_source() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let root = Repo::new(dir.path().join("root"))?;
    root.write("drover.yaml", &format!("{}---\n{APP}", ROOT.replace("{name: a}", "{name: a, lables: {}}")))?;
    root.write("app/app.yaml", &config_map("app", "one"))?;
    let output = drover(&root, &["lint"])?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && !errors.contains("--root"), "{errors}");
    Ok(())
}

fn app_repo(dir: &Path) -> Result<Repo> {
    let repo = Repo::new(dir.join("source"))?;
    repo.write("drover.yaml", &format!("{ROOT}---\n{APP}"))?;
    repo.write("app/web.yaml", &config_map("web", "1"))?;
    Ok(repo)
}

#[test]
#[ignore = "slow end-to-end test"]
fn lint_names_what_has_no_effect() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = app_repo(dir.path())?;
    let freeze = "apiVersion: drover.dev/v1alpha1\nkind: Freeze\nmetadata: {name: sale}\nspec: {selector: {}, reason: sale, until: 2020-01-01T00:00:00Z}\n";
    let ignored = ["freeze.yaml", "ops/Sale.YML", "ops/freeze", "sale.drover"];
    ignored.iter().chain(&["old.drover.yaml"]).try_for_each(|name| repo.write(name, freeze))?;
    repo.write(
        "drover.yaml",
        &format!("{ROOT}---\n{}", APP.replace("path: app,", "path: app, exclude: [drafts, 'tests/**'],")),
    )?;
    repo.write("app/tests/a.yaml", "")?;
    let output = drover(&repo, &["lint"])?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    for name in ignored {
        let is_reported =
            |line: &str| line.starts_with(name) && line.contains("defect: has declarations but is ignored");
        ensure!(text.lines().any(is_reported), "{text}");
    }
    ensure!(
        text.contains("Freeze sale has ended")
            && text.contains("\"drafts\" in exclude matches no file")
            && !text.contains("tests/**"),
        "{text}"
    );
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn plan_names_a_partial_clone_and_a_sha256_repository() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = app_repo(dir.path())?;
    repo.commit("first")?;
    repo.write("app/web.yaml", &config_map("web", "2"))?;
    repo.commit("second")?;
    repo.git(&["config", "uploadpack.allowFilter", "true"])?;
    repo.git(&["clone", "--filter=blob:none", &format!("file://{}", repo.dir().display()), "../partial"])?;
    let plan = |source: &str| {
        drover(&repo, &["plan", "--against", "HEAD^", "--source", source])
            .map(|output| String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let error = plan("../partial")?;
    ensure!(error.contains("is a partial clone") && !error.contains("remove"), "{error}");
    repo.git(&["-C", "../partial", "fetch", "--refetch", "--no-filter"])?;
    ensure!(!plan("../partial")?.contains("partial clone"), "the advice does not help");

    std::fs::remove_dir_all(repo.dir().join(".git"))?;
    repo.git(&["init", "--object-format=sha256", "--initial-branch=main"])?;
    repo.commit("first")?;
    let error = plan(".")?;
    ensure!(error.contains("has SHA-256 object ids"), "{error}");
    let mut fleet = tests_tools::fleet::Fleet::new()?;
    fleet.follow(&repo.dir().display().to_string());
    fleet.start_hub()?;
    fleet.wait("the hub's error", |status| status.to_string().contains("has SHA-256 object ids")).map(drop)
}
