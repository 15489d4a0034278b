//! Tests hub starts and restarts: every feature works at once, nothing is sent twice, and a publish is atomic.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{Backend, wait_for};
use tests_tools::sys::send_signal;
use tests_wire::hub::{Hub, config_map};
use tests_wire::spoke::Spoke;

/// Enough bundles that a publish needs several log entries.
const BUNDLES: usize = 120;

fn declarations() -> String {
    let mut text = String::from("apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n");
    for number in 0..BUNDLES {
        text.push_str(&format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{number}}}\n\
             spec: {{path: bundle-{number}, namespace: shop, targets: [{{name: all, selector: {{}}}}]}}\n"
        ));
    }
    text
}

/// Changes the object of every bundle. Returns the commit.
fn change_all(hub: &Hub, value: &str) -> Result<String> {
    for number in 0..BUNDLES {
        let name = format!("object-{number}");
        hub.fleet.repo.write(&format!("bundle-{number}/object.yaml"), &config_map(&name, value))?;
    }
    hub.fleet.repo.commit(value)
}

fn bundles(status: &Json) -> Vec<Json> {
    status["clusters"][0]["bundles"].as_array().cloned().unwrap_or_default()
}

/// Kills the hub `delay` after it reads a commit, before or during the publish. Restarts it with the repository
/// unavailable, so that its status reflects only the log.
fn interrupt_publish(hub: &mut Hub, before: &str, value: &str, delay: Duration) -> Result<()> {
    let head = change_all(hub, value)?;
    let read = |line: &str| line.contains("prepared a commit") && line.contains(&head);
    wait_for("the hub reads the commit", || Ok(hub.fleet.hub_log().lines().any(read)))?;
    std::thread::sleep(delay);
    hub.fleet.kill_hub();
    let (source, moved_source) = (hub.fleet.repo.dir().to_owned(), hub.fleet.dir().join("away"));
    std::fs::rename(&source, &moved_source)?;
    hub.fleet.start_hub()?;
    let status = hub.fleet.wait("the spoke reconnects", |status| status["clusters"][0]["connected"] == true)?;
    let commit = status["sources"][0]["commit"].as_str().context("no accepted head")?.to_owned();
    ensure!(commit == before || commit == head, "the accepted head is {commit}");
    // The publish is atomic: every bundle is at the source's commit.
    hub.fleet.wait_settled(&commit)?;
    ensure!(bundles(&hub.fleet.status()?).len() == BUNDLES);
    std::fs::rename(&moved_source, &source)?;
    hub.fleet.wait_settled(&head).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn interrupted_publish_is_atomic() -> Result<()> {
    let files: Vec<(String, String)> = (0..BUNDLES)
        .map(|number| (format!("bundle-{number}/object.yaml"), config_map(&format!("object-{number}"), "one")))
        .collect();
    let declarations = declarations();
    let mut items: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    items.push(("drover.yaml", &declarations));
    let mut hub = Hub::start_with(&items)?;
    let mut head = hub.head()?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait_settled(&head)?;
    for millis in [0, 15, 60] {
        interrupt_publish(&mut hub, &head, &format!("cut-after-{millis}-ms"), Duration::from_millis(millis))?;
        head = hub.head()?;
    }
    // Once settled, another restart sends nothing.
    hub.restart()?;
    hub.fleet.wait("the spoke reconnects", |status| status["clusters"][0]["connected"] == true)?;
    hub.fleet.wait_settled(&head)?;
    ensure!(hub.fleet.cluster("a")?["sent_delta_bytes"] == 0, "{}", hub.fleet.cluster("a")?);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn restarted_hub_resends_nothing_to_current_spokes() -> Result<()> {
    let mut hub = Hub::start()?;
    for cluster in ["a", "b"] {
        hub.fleet.join(cluster, Backend::Memory)?;
    }
    let head = hub.head()?;
    let all_connected = |status: &Json| {
        status["clusters"].as_array().is_some_and(|items| items.iter().all(|item| item["connected"] == true))
    };
    hub.fleet.wait("both spokes attached", all_connected)?;
    hub.fleet.wait_settled(&head)?;
    let generation = hub.fleet.cluster("a")?["generation"].clone();
    for _ in 0..2 {
        hub.restart()?;
        hub.fleet.wait("both spokes attached again", all_connected)?;
        hub.fleet.wait_settled(&head)?;
        for cluster in ["a", "b"] {
            let known = hub.fleet.cluster(cluster)?;
            ensure!(known["sent_delta_bytes"] == 0, "{known}");
            ensure!(known["generation"] == generation, "{known}");
        }
    }
    // The restarted hub still deploys new commits.
    let next = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    hub.fleet.wait_settled(&next).map(drop)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn stopping_hub_redirects_its_spokes() -> Result<()> {
    let hub = Hub::start()?;
    let (_spoke, mut stream) = Spoke::attached(&hub, "a").await?;
    send_signal(hub.pid()?, libc::SIGTERM)?;
    // This hub has no other replica to suggest. A spoke with several addresses would try the next one.
    assert_eq!(stream.wait_redirect().await?, Vec::<String>::new());
    Ok(())
}
