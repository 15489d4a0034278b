//! The console in real Chromium. The scenarios are in `tests/browser/console.test.js`; this runs the fleet for them.

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::{browser, oidc};

/// With these, the heat map has too many clusters for named tiles.
fn clusters_without_spokes() -> String {
    let cluster = |number: usize| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\n\
             metadata: {{name: planned-{number}, labels: {{region: {}}}}}\n",
            ["eu", "us"][number % 2]
        )
    };
    (0..hub_console::limits::CONSOLE_MAP_TILES_MAX).map(cluster).collect()
}

#[test]
#[ignore = "needs Chromium and Gitea"]
fn operators_and_viewers_use_the_console_in_a_browser() -> Result<()> {
    let provider = oidc::Provider::start(&[("ann", &["ops"]), ("vic", &["viewers"])])?;
    let mut fleet = Fleet::new()?;
    fleet.repo.copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../browser/fleet"))?;
    fleet.repo.write("planned.drover.yaml", &clusters_without_spokes())?;
    let roles = oidc::group_binding("ops", "operator") + &oidc::group_binding("viewers", "viewer");
    fleet.repo.write("roles.drover.yaml", &roles)?;
    let first = fleet.repo.commit("The first commit")?;
    let url = provider.start_hub(&mut fleet)?;
    fleet.join_all(&["canary", "lisbon", "zanesville"])?;
    wait_for("the first rollout of web to finish", || {
        // Refused until the wave waits for it.
        let _ = fleet.drover(&["rollout", "approve", "web"]);
        Ok(rollout(&fleet, "web").is_ok_and(|rollout| rollout["status"] == "succeeded"))
    })?;

    browser::run("console.test.js", &json!({"url": url, "password": oidc::PASSWORD}), |request| {
        let text = |field: &str| request[field].as_str().with_context(|| format!("no {field}"));
        if let Ok(message) = text("commit") {
            fleet.repo.write(text("path")?, text("text")?)?;
            return Ok(fleet.repo.commit(message)?.into());
        }
        match (text("hub"), text("supersede"), &request["drover"]) {
            (Ok("stop"), ..) => fleet.kill_hub(),
            (Ok("start"), ..) => fleet.start_hub()?,
            (_, Ok(bundle), _) => supersede(&fleet, bundle, text("by")?)?,
            (.., Json::Array(args)) => drop(fleet.drover(&args.iter().filter_map(Json::as_str).collect::<Vec<_>>())?),
            _ if request["write"] == true => fleet.repo.write(text("path")?, text("text")?)?,
            _ if request["head"] == true => return Ok(first.as_str().into()),
            _ => bail!("unknown request"),
        }
        Ok(Json::Null)
    })
}

fn rollout(fleet: &Fleet, bundle: &str) -> Result<Json> {
    Ok(serde_json::from_str(&fleet.drover(&["rollout", "describe", bundle, "-o", "json"])?)?)
}

/// Makes sure that the rollout of `commit` replaces the current one, instead of waiting behind it.
fn supersede(fleet: &Fleet, bundle: &str, commit: &str) -> Result<()> {
    wait_for("the newer commit to roll out", || {
        // Refused unless the commit is queued.
        let _ = fleet.drover(&["rollout", "supersede", bundle]);
        Ok(rollout(fleet, bundle)?["commit"].as_str().is_some_and(|id| id.starts_with(commit)))
    })
}

/// The console is a client of the API, so it cannot import the hub's limit.
const _: () = assert!(hub_console::limits::CONSOLE_SILENCE_GRACE_SECS == hub_core::limits::SILENCE_GRACE_SECS);
