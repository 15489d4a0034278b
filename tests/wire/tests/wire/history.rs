//! Tests the durable history: `drover get events` and `drover get assignments`, on one replica and on several.

use std::fs;

use anyhow::{Context as _, Result};
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{ListAssignmentsRequest, ListEventsRequest};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, run, wait_for};
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::replicas::Replicas;
use tonic::Code;

fn parse_lines(text: &str) -> Result<Vec<Json>> {
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

fn events(fleet: &Fleet, filters: &[&str]) -> Result<Vec<Json>> {
    parse_lines(&fleet.drover(&[&["get", "events", "-o", "jsonl"], filters].concat())?)
}

/// The assignment of `web` to cluster `a`.
fn assignment(fleet: &Fleet, at: &[&str]) -> Result<Json> {
    let text = fleet.drover(&[&["get", "assignments", "a", "-o", "json"], at].concat())?;
    Ok(serde_json::from_str::<Json>(&text)?["assignments"][0].clone())
}

/// Commits a change, waits until cluster `a` runs it, and returns the commit and the time of its assignment.
fn deploy(fleet: &Fleet, value: &str) -> Result<(String, String)> {
    fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    let commit = fleet.repo.commit(value)?;
    fleet.wait_settled(&commit)?;
    let assigned = assignment(fleet, &[])?;
    assert_eq!((&assigned["bundle"], &assigned["commit"]), (&"main/web".into(), &commit.as_str().into()));
    Ok((commit, assigned["assigned"].as_str().context("no time")?.to_owned()))
}

fn start() -> Result<Hub> {
    let mut hub = Hub::start()?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.wait_settled(&hub.head()?)?;
    Ok(hub)
}

#[test]
#[ignore = "slow end-to-end test"]
fn history_is_filtered_and_survives_a_crash() -> Result<()> {
    let mut hub = start()?;
    let (second, second_time) = deploy(&hub.fleet, "two")?;
    let (third, third_time) = deploy(&hub.fleet, "three")?;
    hub.fleet.drover(&["suspend", "b", "--for", "1h", "--reason", "stocktaking"])?;
    let before = events(&hub.fleet, &[])?;
    hub.restart()?;
    let fleet = &hub.fleet;
    assert_eq!(events(fleet, &[])?, before);
    assert_eq!(assignment(fleet, &["--at", &second_time])?["commit"], *second);
    assert_eq!(assignment(fleet, &["--at", &third_time])?["commit"], *third);

    let commits = events(fleet, &["--kind", "commit", "--bundle", "web", "--limit", "2"])?;
    assert_eq!(commits.iter().map(|event| &event["commit"]).collect::<Vec<_>>(), [&*third, &*second]);
    let [from, to] = [1, 0].map(|index| commits[index]["at"].as_str().unwrap());
    assert_eq!(events(fleet, &["--kind", "commit", "--since", from, "--until", to])?, commits[1..]);
    for filter in [["--cluster", "b"], ["-l", "!region"]] {
        assert_eq!(events(fleet, &filter)?, before[..1]);
    }
    assert!(events(fleet, &["-l", "region=eu"])?.is_empty());
    let table = fleet.drover(&["get", "events"])?;
    assert!(table.contains("suspended cluster b for 1h (reason: stocktaking)"), "{table}");
    let error = fleet.drover(&["get", "assignments", "a", "--at", "7d"]).unwrap_err();
    assert!(format!("{error:#}").contains("the history starts at"), "{error:#}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn commit_after_a_first_deployment_names_only_the_bundles_that_it_changes() -> Result<()> {
    let hub = start()?;
    let fleet = &hub.fleet;
    // Without this file, the built-in policy applies.
    fs::remove_file(fleet.repo.dir().join("rollout.drover.yaml"))?;
    for name in ["edited", "untouched"] {
        let bundle = serde_json::json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle",
            "metadata": {"name": name}, "spec": {"namespace": "default", "targets": [{"selector": {}}]}});
        fleet.repo.write(&format!("{name}/drover.yaml"), &bundle.to_string())?;
        fleet.repo.write(&format!("{name}/map.yaml"), &config_map(name, "one"))?;
    }
    fleet.wait_settled(&fleet.repo.commit("Add two bundles")?)?;

    fleet.repo.write("edited/map.yaml", &config_map("edited", "two"))?;
    let commit = fleet.repo.commit("Edit one")?;
    let names = |bundle: &str| -> Result<bool> {
        Ok(events(fleet, &["--kind", "commit", "--bundle", bundle])?.iter().any(|event| event["commit"] == *commit))
    };
    wait_for("the commit's event", || names("edited"))?;
    assert!(!names("untouched")?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn api_pages_and_rejects_bad_requests() -> Result<()> {
    let hub = start()?;
    let mut client = StatusServiceClient::new(hub.channel(Some(&hub.admin()))?);
    let all = client.list_events(ListEventsRequest::default()).await?.into_inner();
    assert!(all.events.len() > 1 && all.next_page_token.is_empty() && all.history_start_time.is_some());
    let mut request = ListEventsRequest { page_size: 1, ..Default::default() };
    for event in all.events {
        let page = client.list_events(request.clone()).await?.into_inner();
        assert_eq!(page.events, [event]);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");

    let at = proto_wire::timestamp;
    for (request, code) in [
        (ListEventsRequest { selector: "a in (".into(), ..Default::default() }, Code::InvalidArgument),
        (ListEventsRequest { page_token: "x".into(), ..Default::default() }, Code::InvalidArgument),
        (ListEventsRequest { kinds: vec![9], ..Default::default() }, Code::InvalidArgument),
        (ListEventsRequest { start_time: at(2), end_time: at(1), ..Default::default() }, Code::InvalidArgument),
        (ListEventsRequest { clusters: vec!["z".into()], ..Default::default() }, Code::NotFound),
        (ListEventsRequest { bundles: vec!["z".into()], ..Default::default() }, Code::NotFound),
    ] {
        assert_eq!(client.list_events(request.clone()).await.unwrap_err().code(), code, "{request:?}");
    }
    for (cluster, time, code) in [
        ("", None, Code::InvalidArgument),
        ("z", None, Code::NotFound),
        ("a", at(1), Code::OutOfRange),
        ("a", at(u64::MAX), Code::OutOfRange),
    ] {
        let request = ListAssignmentsRequest { cluster: cluster.into(), time, ..Default::default() };
        assert_eq!(client.list_assignments(request).await.unwrap_err().code(), code, "{cluster} {time:?}");
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn damaged_history_does_not_stop_deployments() -> Result<()> {
    let mut hub = start()?;
    let file = hub.fleet.hub_dir().join("history.redb");
    hub.fleet.kill_hub();
    fs::write(&file, "not a database")?;
    hub.fleet.start_hub()?;
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    hub.fleet.wait_settled(&commit)?;
    wait_for("a warning", || Ok(hub.fleet.hub_log().contains("cannot write the history")))?;
    fs::remove_file(&file)?;
    wait_for("a new history", || Ok(assignment(&hub.fleet, &[]).is_ok_and(|found| found["commit"] == *commit)))
}

/// A recovered hub has a snapshot instead of its earlier log, so a new replica can get that history only from its peer.
#[test]
#[ignore = "slow end-to-end test"]
fn replica_that_joins_later_fetches_the_history() -> Result<()> {
    let mut hub = Replicas::start(1, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a", "b"])?;
    let (second, second_time) = deploy(&hub.fleet, "two")?;
    deploy(&hub.fleet, "three")?;
    hub.kill(1);
    let mut recover = hub.fleet.command("drover-hub");
    recover.args(["recover", "--dir"]).arg(hub.dir(1));
    run(recover)?;
    hub.start_replica(1)?;
    hub.join(2)?;
    hub.wait_for("both replicas answer", |all| all.len() == 2 && all.iter().all(|one| one["reachable"] == true))?;
    hub.wait_converged()?;
    let expected = events(&hub.fleet, &[])?;
    let own = expected.iter().filter(|event| event["commit"] == *second);
    let steps = Vec::from_iter(own.map(|event| (event["type"].as_str(), event["result"].as_str())));
    let rollout = [(Some("ended"), Some("succeeded")), (Some("wave_started"), None), (Some("started"), None)];
    assert_eq!(steps, [&rollout[..], &[(None, None)]].concat(), "each event once, and the commit's last");

    let mut context: Json = serde_json::from_slice(&fs::read(hub.fleet.context())?)?;
    context["addresses"] = vec![format!("127.0.0.1:{}", fs::read_to_string(hub.dir(2).join("port"))?)].into();
    fs::write(hub.fleet.context(), context.to_string())?;
    wait_for("the same events on the new replica", || Ok(events(&hub.fleet, &[]).is_ok_and(|all| all == expected)))?;
    assert_eq!(assignment(&hub.fleet, &["--at", &second_time])?["commit"], *second);
    assert!(!events(&hub.fleet, &["--kind", "apply", "--cluster", "a", "--search", &second])?.is_empty());
    Ok(())
}
