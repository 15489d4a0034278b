//! Serves queries about what a rollout changes, and about the commits behind it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_core::status::changes::{self, ChangeKind, ChangeSet, FieldChange, ObjectChange};
use hub_core::status::{RollbackCheck, Unrestored, UnrestoredCluster};
use proto_model::limits;
use proto_wire::{Timestamp, status as wire};
use tonic::Status;

use super::fleet_wire::count;
use super::{Reply, names};
use crate::api::auth::Caller;
use crate::api::read::read;
use crate::status::StatusStore;
use crate::storage::BodyCache;

pub(crate) struct ChangeQueries {
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
}

impl ChangeQueries {
    pub(crate) fn new(bodies: Arc<BodyCache>, status: Arc<StatusStore>) -> Self {
        Self { bodies, status }
    }

    pub(super) async fn get_rollout_changes(
        &self,
        caller: Caller,
        request: wire::GetRolloutChangesRequest,
    ) -> Reply<wire::GetRolloutChangesResponse> {
        let (bodies, status) = (Arc::clone(&self.bodies), Arc::clone(&self.status));
        read(caller, move |caller| rollout_changes(caller, &bodies, &status, &request)).await
    }

    pub(super) async fn get_commits(
        &self,
        caller: Caller,
        request: wire::GetCommitsRequest,
    ) -> Reply<wire::GetCommitsResponse> {
        let bodies = Arc::clone(&self.bodies);
        read(caller, move |caller| {
            let visible = caller.visible();
            let is_visible = |source: &&String| visible.as_ref().is_none_or(|visible| visible.has_source(source));
            let wanted: BTreeSet<&String> = request.commits.iter().collect();
            let mut commits = Vec::new();
            for source in request.sources.iter().filter(is_visible).collect::<BTreeSet<_>>() {
                let head = caller.state.fleet().sources.get(source).and_then(|known| known.head.as_ref());
                let notes = head.and_then(|head| bodies.defects(&head.defects)).unwrap_or_default().commits;
                commits.extend(notes.into_iter().filter(|note| wanted.contains(&note.id)).map(|note| {
                    wire::Commit {
                        source: source.clone(),
                        url: String::new(),
                        id: note.id,
                        author: note.author,
                        subject: note.subject,
                        // Git allows dates that a Timestamp does not.
                        time: (0..1 << 37)
                            .contains(&note.unix_secs)
                            .then_some(Timestamp { seconds: note.unix_secs, nanos: 0 }),
                    }
                }));
            }
            Ok(wire::GetCommitsResponse { commits })
        })
        .await
    }
}

fn rollout_changes(
    caller: &Caller,
    bodies: &BodyCache,
    status: &StatusStore,
    request: &wire::GetRolloutChangesRequest,
) -> Result<wire::GetRolloutChangesResponse, Status> {
    let (fleet, visible) = (caller.state.fleet(), caller.visible());
    let name = names::bundles(fleet, visible.as_ref(), std::slice::from_ref(&request.bundle))?;
    let name = name.into_iter().next().unwrap_or_default();
    let bundle = fleet.bundles.get(&name).ok_or_else(|| Status::not_found(format!("bundle {name} not found")))?;
    let covered = visible.as_ref().map(|visible| visible.clusters_of(&name));
    let (mut rollback_target, mut unreached) = (String::new(), Unrestored::default());
    let (release, commit, mut transitions) = if let Some(text) = &request.rollback_to {
        let refused = |reason| Status::failed_precondition(format!("{name}: {reason}"));
        let to = fleet.find_rollback_target(bundle, text).map_err(refused)?;
        let target = fleet.rollback_target(bundle, &to);
        let target = target.ok_or_else(|| refused("that release is no longer in the history".into()))?;
        rollback_target = to.to_string();
        unreached =
            RollbackCheck { fleet, replica: status, name: &name, bundle, covered: covered.as_ref() }.preview(&target);
        (target.release, target.commit.clone(), changes::rollback_transitions(fleet, bundle, &target))
    } else {
        let current = bundle.rollout.as_ref().map(|rollout| (rollout.release, rollout.commit.clone()));
        let latest = || Some((bundle.release, bundle.last_commit()?.to_owned()));
        let (release, commit) = current.or_else(latest).unwrap_or_default();
        (release, commit, changes::rollout_transitions(fleet, bundle))
    };
    if let Some(covered) = covered {
        transitions.retain(|transition| covered.contains(transition.cluster));
    }
    // Not through the cache, which would ask other replicas for content that a recovery has lost permanently.
    let found = changes::compare(&transitions, &|digest| bodies.store().get(digest).ok().flatten());
    let variables = found.variables.into_iter().map(|(change, clusters)| wire::VariableChange {
        change: Some(field(change)),
        clusters: count(clusters.len() as u64),
        example_clusters: examples(fleet, &clusters),
    });
    let cluster = |UnrestoredCluster { cluster, obstacle, message }| wire::UnreachedCluster {
        cluster,
        reason: obstacle.as_str().into(),
        message,
    };
    Ok(wire::GetRolloutChangesResponse {
        rollback_target,
        unreached_clusters: unreached.clusters.into_iter().map(cluster).collect(),
        unreached_clusters_omitted: count(unreached.more),
        goal: bundle.rollout.as_ref().map(|rollout| rollout.goal.0.to_vec().into()).unwrap_or_default(),
        release: release.to_string(),
        commit,
        change_sets: found.sets.into_iter().map(|set| change_set(fleet, set)).collect(),
        clusters_omitted: count(found.clusters_omitted as u64),
        variables: variables.collect(),
        variables_omitted: count(found.variables_omitted as u64),
    })
}

fn examples(fleet: &Fleet, clusters: &[u32]) -> Vec<String> {
    let names = clusters.iter().filter_map(|number| Some(fleet.by_number(*number)?.0.to_owned()));
    names.take(limits::SUMMARY_EXAMPLE_CLUSTERS_MAX).collect()
}

fn change_set(fleet: &Fleet, set: ChangeSet) -> wire::ChangeSet {
    wire::ChangeSet {
        clusters: count(set.clusters.len() as u64),
        example_clusters: examples(fleet, &set.clusters),
        objects: set.objects.into_iter().map(object).collect(),
        objects_omitted: count(set.objects_omitted as u64),
        settings: set.settings.into_iter().map(field).collect(),
        incomplete: set.is_incomplete,
    }
}

fn object(change: ObjectChange) -> wire::ObjectChange {
    let kind = match change.kind {
        ChangeKind::Added => wire::ChangeKind::Added,
        ChangeKind::Changed => wire::ChangeKind::Changed,
        ChangeKind::Removed => wire::ChangeKind::Removed,
    };
    wire::ObjectChange {
        object: change.object.to_string(),
        kind: kind.into(),
        fields: change.fields.into_iter().map(field).collect(),
        fields_omitted: count(change.fields_omitted as u64),
    }
}

fn field(FieldChange { path, before, after }: FieldChange) -> wire::FieldChange {
    wire::FieldChange { path, before, after }
}
