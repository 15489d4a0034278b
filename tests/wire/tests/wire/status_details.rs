//! Checks what `StatusService` says about the paused rollout of `rollout_actions`.

use anyhow::{Context as _, Result};
use proto_wire::status;
use proto_wire::status::{HoldKind, RolloutPhase, RolloutState, WaveState};
use tests_wire::hub::Hub;
use tests_wire::status_client;

/// The canary `a` runs the commit `new`. `b` and `c` are two groups of the next wave, and run `old`.
pub(super) fn check_paused_rollout(hub: &Hub, old: &str, new: &str) -> Result<()> {
    tokio::runtime::Runtime::new()?.block_on(check_status_service(hub, old, new))
}

async fn check_status_service(hub: &Hub, old: &str, new: &str) -> Result<()> {
    let mut client = status_client::client(&hub.context, hub.address()?)?;
    let rollout = client
        .get_rollout(status::GetRolloutRequest { bundle: "web".into() })
        .await?
        .into_inner()
        .rollout
        .context("no rollout")?;
    assert_eq!((rollout.state(), rollout.phase(), &*rollout.commit), (RolloutState::Paused, RolloutPhase::Paused, new));
    let waves: Vec<_> = rollout.waves.iter().map(|wave| (wave.index, wave.state(), wave.healthy)).collect();
    assert_eq!(waves, [(0, WaveState::Done, 1), (1, WaveState::Paused, 0), (1, WaveState::Pending, 0)]);
    assert_eq!(rollout.history.last().map(|past| (past.phase(), &*past.commit)), Some((RolloutPhase::Done, old)));
    let summary = client.list_rollouts(status::ListRolloutsRequest::default()).await?.into_inner().rollouts.remove(0);
    assert_eq!((summary.state, summary.message), (rollout.state, rollout.message));
    let by = rollout.stopped_by.context("nobody paused it")?;
    assert!(!by.actor.is_empty() && by.reason == "a test", "{by:?}");

    let filter = Some(status::Filter { clusters: vec!["b".into()], ..Default::default() });
    let mut listed = client
        .list_bundle_deployments(status::ListBundleDeploymentsRequest { filter, ..Default::default() })
        .await?
        .into_inner();
    let found = client
        .get_cluster(status::GetClusterRequest { cluster: "b".into(), bundle: "web".into(), include_variables: false })
        .await?;
    let details = found.into_inner().cluster.context("no cluster")?.deployments.remove(0);
    assert_eq!((details.up_to_date, &*details.change_commit), (false, old));
    for hold in [listed.deployments.remove(0).hold, details.hold] {
        let hold = hold.context("no hold")?;
        assert_eq!((hold.kind(), &hold.actor, &*hold.wave), (HoldKind::Paused, &by.actor, "rest, eu"));
    }
    Ok(())
}
