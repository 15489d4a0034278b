//! Types what a kubectl user would type, against a fleet whose canary has never joined.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use tests_tools::fleet::{self, program};
use tests_wire::hub::config_map;
use tests_wire::up::Workspace;

const DECLARATIONS: &str = "\
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: berlin, labels: {region: eu}}}
---
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: osaka, labels: {region: ap, drover.dev/local: 'off'}}}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: careful}
spec: {waves: [{name: canary, selector: {matchLabels: {region: ap}}, soak: 1h}, {name: rest, selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: careful, targets: [{name: all, selector: {}}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: till}
spec: {path: till, namespace: shop, targets: [{name: ap, selector: {matchLabels: {region: ap}}}]}
";

#[test]
#[ignore = "slow end-to-end test"]
fn lists_take_names_selectors_and_formats() -> Result<()> {
    let (web, till) = (config_map("web", "one"), config_map("till", "one"));
    let mut workspace = Workspace::new(&[("drover.yaml", DECLARATIONS), ("web/a.yaml", &web), ("till/a.yaml", &till)])?;
    let mut up = workspace.up(&[])?;
    // A wave whose only cluster has not joined is empty, so it holds nothing.
    up.wait("everything settled", |event| event["kind"] == "settled")?;
    let command = |line: &str| {
        let mut drover = Command::new(program("drover")?);
        drover.args(line.split(' ')).env("DROVER_CONTEXT", workspace.work().join("context.json"));
        anyhow::Ok(drover)
    };
    let run = |line: &str| fleet::run(command(line)?).map(|text| text.trim().to_owned());
    for line in ["describe bundle web", "describe cluster berlin", "rollout list", "status berlin"] {
        assert!(run(line)?.contains("web"), "{line}: {}", run(line)?);
    }
    assert!(run("describe cluster osaka")?.contains("has not joined"));
    for (line, names) in [
        ("get cluster berlin -o name", "berlin"),
        ("get clusters -l region=ap -o name", "osaka"),
        ("get bundle till -o name", "main/till"),
        ("get bundles -l region=eu -o name", "main/web"),
        ("rollout list -l region=eu -o name", "main/web"),
        ("rollout list -l region=us -o name", ""),
        ("get rollout till -o name", "main/till"),
        ("get sources -o name", "main"),
    ] {
        assert_eq!(run(line)?, names, "{line}");
    }
    let row = run("get bundles -l region=eu --no-headers")?;
    assert_eq!(row.split_whitespace().skip(2).collect::<Vec<_>>(), ["1", "1", "1", "1", "0", "0", "web"]);
    let row = run("status till --no-headers")?;
    assert!(row.starts_with("osaka ") && row.lines().count() == 1, "{row}");
    assert!(run("rollout history web -o json")?.contains("main/web"));
    for line in ["status berlni", "get clusters berlni", "get bundles tilll", "rollout list tilll"] {
        let output = command(line)?.output()?;
        let error = String::from_utf8(output.stderr)?;
        assert!(output.status.code() == Some(5) && error.contains("did you mean"), "{line}: {error}");
    }
    check_misplaced_names(&command)?;
    let mut watch = command("get clusters berlin -w -o name")?.stdout(Stdio::piped()).spawn()?;
    let first = BufReader::new(watch.stdout.take().context("no stdout")?).lines().next();
    watch.kill().and_then(|()| watch.wait())?;
    assert_eq!(first.transpose()?.as_deref(), Some("berlin"));
    assert_eq!(run("version")?, run("--version")?);
    Ok(())
}

fn check_misplaced_names(command: &dyn Fn(&str) -> Result<Command>) -> Result<()> {
    for (line, code, advice) in [
        ("explain web", 5, "\"web\" is a bundle; run `drover rollout describe web`"),
        ("suspend web --for 1h", 5, "`drover rollout pause web`, or run `drover suspend CLUSTER web`"),
        ("explain web berlin", 5, "the cluster comes first: `drover explain berlin web`"),
        ("get objects web", 5, "run `drover get objects CLUSTER web`"),
        ("status -l regoin=eu --unhealthy", 0, "no cluster has the label \"regoin\"; did you mean \"region\"?"),
        ("rollout list -l regoin!=eu", 0, "no cluster has the label \"regoin\""),
        ("get bundles -l region=ue", 0, "no cluster has the label region=ue"),
        ("rollout approve web --wave nightly", 1, "has no wave \"nightly\"; its waves are \"canary\", \"rest\""),
    ] {
        let output = command(line)?.output()?;
        let error = String::from_utf8(output.stderr)?;
        assert!(output.status.code() == Some(code) && error.contains(advice), "{line}: {error}");
    }
    let known = command("get clusters -l region=eu")?.output()?;
    assert!(known.status.success() && known.stderr.is_empty(), "{known:?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn missing_commands_point_to_the_right_one() -> Result<()> {
    for (line, tip) in [
        ("sync", "drover source refresh"),
        ("get pods", "--tree"),
        ("approve web", "drover rollout approve"),
        ("rollout restart web", "changes come from Git"),
        ("get clusters -o jsonpath={.items}", "jq -r"),
        ("get clusters -A", "omit this flag"),
        ("stauts", "'status'"),
    ] {
        let output = Command::new(program("drover")?).args(line.split(' ')).output()?;
        let error = String::from_utf8(output.stderr)?;
        assert!(output.status.code() == Some(2) && error.contains(tip), "{line}: {error}");
    }
    Ok(())
}
