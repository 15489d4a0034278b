//! Tests charts and kustomizations end to end, with a real hub, Helm, Kustomize and spoke.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, Fleet, bundle, is_settled};
use tests_tools::{Program, tools};

const FILES: [(&str, &str); 9] = [
    (
        "drover.yaml",
        "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n---\n\
         apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: chart}\n\
         spec: {path: chart, namespace: shop, targets: [{selector: {}}]}\n---\n\
         apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: overlay}\n\
         spec: {path: overlay, namespace: shop, targets: [{selector: {}}]}\n",
    ),
    ("chart/Chart.yaml", "apiVersion: v2\nname: chart\nversion: 0.1.0\n"),
    ("chart/values.yaml", "colour: blue\n"),
    (
        "chart/templates/config.yaml",
        "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}\ndata: {colour: {{ .Values.colour }}}\n",
    ),
    (
        "chart/templates/setup.yaml",
        "apiVersion: batch/v1\nkind: Job\nmetadata: {name: setup, annotations: {helm.sh/hook: pre-install}}\nspec:\n  \
         template:\n    spec: {restartPolicy: Never, containers: [{name: setup, image: setup}]}\n",
    ),
    (
        "chart/templates/tests/ping.yaml",
        "apiVersion: v1\nkind: Pod\nmetadata: {name: ping, annotations: {helm.sh/hook: test}}\n\
         spec: {containers: [{name: ping, image: ping}]}\n",
    ),
    ("base/kustomization.yaml", "resources: [config.yaml]\n"),
    ("base/config.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: base}\ndata: {a: b}\n"),
    ("overlay/kustomization.yaml", "namePrefix: over-\nresources: [../base]\n"),
];

fn variant(status: &Json, name: &str) -> Result<String> {
    let bundle = bundle(status, "a", &format!("main/{name}")).with_context(|| format!("no bundle {name}"))?;
    Ok(bundle["variant"].as_str().context("no variant")?.to_owned())
}

/// Starts one cluster that runs a chart and a kustomization. Also returns the commit.
fn started() -> Result<(Fleet, String)> {
    let mut fleet = Fleet::new()?;
    fleet.use_renderers()?;
    for (path, text) in FILES {
        fleet.repo.write(path, text)?;
    }
    let first = fleet.repo.commit("initial commit")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    fleet.wait_settled(&first)?;
    Ok((fleet, first))
}

/// The chart's rendering notes, from `drover explain`.
fn notes(fleet: &Fleet) -> Result<Json> {
    let explained: Json = serde_json::from_str(&fleet.drover(&["explain", "a", "chart", "-o", "json"])?)?;
    Ok(explained["bundles"][0]["notes"].clone())
}

#[test]
#[ignore = "needs Helm"]
fn deploys_charts_and_kustomizations() -> Result<()> {
    let (mut fleet, first) = started()?;
    let before = fleet.status()?;
    let noted = notes(&fleet)?;
    ensure!(noted[0]["file"] == "chart/templates/tests/ping.yaml", "{noted}");
    ensure!(noted[0]["message"].as_str().is_some_and(|message| message.starts_with("Pod ping is left out")), "{noted}");
    // A cached rendering keeps its notes after a restart.
    fleet.kill_hub();
    fleet.start_hub()?;
    fleet.wait_settled(&first)?;
    ensure!(notes(&fleet)? == noted, "{}", notes(&fleet)?);

    fleet.repo.write("chart/values.yaml", "colour: red\n")?;
    let second = fleet.repo.commit("another colour")?;
    let after = fleet.wait_settled(&second)?;
    ensure!(variant(&before, "chart")? != variant(&after, "chart")?, "new values must change the variant");
    ensure!(variant(&before, "overlay")? == variant(&after, "overlay")?, "the other bundle must be unchanged");

    fleet.repo.write("chart/templates/config.yaml", "a: 1\nb: {{ .Values.no.such.value }}\n")?;
    let third = fleet.repo.commit("a template that fails")?;
    let status = fleet.wait("the defect is shown", |status| {
        let source = &status["sources"][0];
        source["commit"] == third.as_str() && source["defects"].as_array().is_some_and(|items| !items.is_empty())
    })?;
    let defect = &status["sources"][0]["defects"][0];
    ensure!(defect["file"] == "chart/templates/config.yaml" && defect["line"] == 2, "{defect}");
    ensure!(variant(&status, "chart")? == variant(&after, "chart")?, "the last good content stays");
    let log = fleet.hub_log();
    ensure!(!log.contains("helm and kustomize can"), "the sandbox must be enforced: {log}");
    Ok(())
}

/// A defect caused by the hub's host is retried without a new commit.
#[test]
#[ignore = "needs Helm"]
fn renders_chart_once_helm_is_installed() -> Result<()> {
    let mut fleet = Fleet::new()?;
    let helm = fleet.dir().join("helm");
    fleet.use_helm(&helm);
    for (path, text) in FILES.into_iter().take(5) {
        let text = if path == "drover.yaml" {
            text.split("---\n").take(2).collect::<Vec<_>>().join("---\n")
        } else {
            text.into()
        };
        fleet.repo.write(path, &text)?;
    }
    let commit = fleet.repo.commit("a chart")?;
    fleet.start_hub()?;
    fleet.join("a", Backend::Memory)?;
    let status = fleet.wait("the defect is shown", |status| {
        status["sources"][0]["defects"].as_array().is_some_and(|items| !items.is_empty())
    })?;
    let defects = &status["sources"][0]["defects"];
    ensure!(
        defects[0]["message"].as_str().is_some_and(|message| message.starts_with("rendering needs helm: ")),
        "{defects}"
    );
    std::os::unix::fs::symlink(tools::program(Program::Helm)?, &helm)?;
    let is_deployed = |status: &Json| bundle(status, "a", "main/chart").is_some() && is_settled(status, &commit);
    let settled = fleet.wait("the chart is deployed", is_deployed)?;
    ensure!(settled["sources"][0]["defects"].as_array().is_none_or(Vec::is_empty), "{}", settled["sources"]);
    Ok(())
}

/// The chart times out after a minute, and other bundles do not wait for it.
#[test]
#[ignore = "needs Helm"]
fn looping_chart_does_not_block_other_bundles() -> Result<()> {
    let (fleet, _) = started()?;
    let before = fleet.status()?;
    let is_at_commit = |status: &Json, name: &str, commit: &str| {
        bundle(status, "a", &format!("main/{name}")).is_some_and(|bundle| bundle["commit"] == commit)
    };
    let is_late = |status: &Json| {
        let defects = status["sources"][0]["defects"].as_array().cloned().unwrap_or_default();
        let is_pending = |text: &Json| text.as_str().is_some_and(|text| text.starts_with("is still being rendered"));
        let hold = &bundle(status, "a", "main/chart").unwrap_or(&Json::Null)["hold"];
        matches!(&defects[..], [defect] if is_pending(&defect["message"]) && defect["line"] == 5 && !hold.is_null())
            && defects[0]["reason"] == "Rendering"
    };

    fleet
        .repo
        .write("chart/templates/loop.yaml", "{{ range until 99999 }}{{ range until 99999 }}{{ end }}{{ end }}")?;
    fleet.repo.write("base/config.yaml", &FILES[7].1.replace("b}", "c}"))?;
    let second = fleet.repo.commit("a chart that loops, and another bundle")?;
    let status = fleet
        .wait("the other bundle is updated", |status| is_at_commit(status, "overlay", &second) && is_late(status))?;
    ensure!(variant(&status, "chart")? == variant(&before, "chart")?, "the chart must keep its previous variant");
    fleet.repo.write("base/config.yaml", &FILES[7].1.replace("b}", "d}"))?;
    let third = fleet.repo.commit("the other bundle again")?;
    fleet.wait("the other bundle is updated again", |status| {
        is_at_commit(status, "overlay", &third) && is_late(status)
    })?;
    fleet.repo.write("chart/templates/loop.yaml", "")?;
    let fourth = fleet.repo.commit("no loop")?;
    fleet.wait_settled(&fourth)?;
    Ok(())
}

/// The retry needs neither a new commit nor a changed tool.
#[test]
#[ignore = "needs Helm"]
fn retries_rendering_after_a_host_error() -> Result<()> {
    let (fleet, _) = started()?;
    let scratch_dir = fleet.hub_dir().join("renderings");
    std::fs::remove_dir_all(&scratch_dir)?;
    std::fs::write(&scratch_dir, "")?;
    fleet.repo.write("chart/values.yaml", "colour: red\n")?;
    let second = fleet.repo.commit("another colour")?;
    fleet.wait("the defect is shown", |status| {
        let defects = status["sources"][0]["defects"].as_array().cloned().unwrap_or_default();
        defects.iter().any(|defect| defect["message"].as_str().is_some_and(|text| text.contains("cannot be")))
    })?;
    std::fs::remove_file(&scratch_dir)?;
    fleet.wait_settled(&second)?;
    Ok(())
}
