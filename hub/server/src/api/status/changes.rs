//! Serves queries about what a rollout changes, and about the commits behind it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::access::Coverage;
use hub_core::state::Fleet;
use hub_desired::source::catalog::spec::RollbackHooks;
use hub_desired::source::commit_link::commit_url;
use hub_views::status::changes::{self, ChangeKind, ChangeSet, FieldChange, ObjectChange};
use hub_views::status::context::Context;
use hub_views::status::coverage::Review;
use hub_views::status::preview::{Preview, ReleasedWave, Subject, preview, wave_named};
use hub_views::status::rollback_progress::UnrestoredCluster;
use proto_model::hook::Event;
use proto_model::limits;
use proto_wire::{Timestamp, status as wire};
use tonic::Status;

use super::fleet_wire::count;
use super::{Reply, names};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::read::read;
use crate::status::StatusStore;
use crate::storage::BodyCache;
use crate::storage::commit_notes::{CommitNote, range};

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
            let fleet = caller.state.fleet();
            let mut response = wire::GetCommitsResponse::default();
            for source in request.sources.iter().filter(is_visible).collect::<BTreeSet<_>>() {
                let log = CommitLog::of(fleet, &bodies, source);
                let notes = log.notes.iter().filter(|note| wanted.contains(&note.id));
                response.commits.extend(notes.map(|note| log.commit(note)));
                let releases = request.releases.iter().filter(|release| source_of(&release.bundle) == source);
                for release in releases.take(limits::PAGE_ITEMS_MAX) {
                    let Some(title) = range::title(&log.notes, &release.bundle, &release.commit) else { continue };
                    if visible.as_ref().is_none_or(|visible| visible.coverage(fleet, &release.bundle) != Coverage::None)
                    {
                        let (release, commit) = (Some(release.clone()), Some(log.commit(title)));
                        response.titles.push(wire::ReleaseTitle { release, commit });
                    }
                }
            }
            Ok(response)
        })
        .await
    }
}

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}

/// The commits of one source that are stored with its head, so every replica has them.
struct CommitLog<'a> {
    source: &'a str,
    url: &'a str,
    notes: Vec<CommitNote>,
}

impl<'a> CommitLog<'a> {
    fn of(fleet: &'a Fleet, bodies: &BodyCache, source: &'a str) -> Self {
        let known = fleet.sources().get(source);
        let notes = known.and_then(|known| bodies.defects(&known.head.as_ref()?.defects)).unwrap_or_default().commits;
        Self { source, url: known.map_or("", |known| known.url.as_str()), notes }
    }

    fn commit(&self, note: &CommitNote) -> wire::Commit {
        wire::Commit {
            source: self.source.to_owned(),
            id: note.id.clone(),
            author: note.author.clone(),
            subject: note.subject.clone(),
            // Git allows dates that a Timestamp does not.
            time: (0..1 << 37).contains(&note.unix_secs).then_some(Timestamp { seconds: note.unix_secs, nanos: 0 }),
            url: commit_url(self.url, &note.id).unwrap_or_default(),
        }
    }

    /// `bundles` are the current and former names of a stage's bundles.
    fn range(&self, bundles: &[&str], preview: &Preview) -> wire::CommitRange {
        let bases = Vec::from_iter(preview.bases.iter().map(String::as_str));
        let found = range::between(&self.notes, bundles, &bases, &preview.oldest_commit);
        // Only a rollback goes backwards. For a rollout, it means that its own commit has no note.
        let is_unknown = found.is_undone && !preview.is_rollback;
        wire::CommitRange {
            commits: found.commits.iter().filter(|_| !is_unknown).map(|note| self.commit(note)).collect(),
            undone: preview.is_rollback && (found.is_undone || found.commits.is_empty()),
            incomplete: found.is_incomplete || is_unknown,
            base_commit: found.base.unwrap_or_default().to_owned(),
        }
    }

    fn title(&self, bundle: &str, commit: &str) -> Option<wire::Commit> {
        let own = || self.notes.iter().find(|note| note.id == commit);
        range::title(&self.notes, bundle, commit).or_else(own).map(|note| self.commit(note))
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
    let bundle = fleet.bundle(&name).ok_or_else(|| Status::not_found(format!("bundle {name} not found")))?;
    let mask = |text: String| visible.as_ref().map_or_else(|| text.clone(), |visible| visible.mask(fleet, &text));
    let covered = visible.as_ref().map(|visible| visible.clusters_of(&name));
    let subject = subject(fleet, &name, request)?;
    let preview = preview(&Context::new(fleet, status), &name, subject, covered.as_ref());
    let preview = preview.map_err(|refusal| Status::failed_precondition(mask(refusal)))?;
    let log = CommitLog::of(fleet, bodies, source_of(&name));
    let names =
        fleet.delivery().names.iter().filter(|(_, id)| fleet.delivery().bundles[*id].spec.home == bundle.spec.home);
    let commit_range = Some(log.range(&Vec::from_iter(names.map(|(name, _)| name.as_str())), &preview));
    let Preview { goal, commit, is_rollback, mut transitions, moved, unreached, mut notes, .. } = preview;

    // An application is approved and rolled back as a whole, and objects can move between its bundles.
    for (other, more) in preview.fellows {
        if visible.as_ref().is_none_or(|visible| visible.coverage(fleet, &other) == Coverage::Full) {
            transitions.extend(more);
        }
    }
    let is_upgrade = !is_rollback || bundle.spec.policy.rollback_hooks == Some(RollbackHooks::Upgrade);
    let event = if is_upgrade { Event::Upgrade } else { Event::Rollback };
    // Not through the cache, which would ask other replicas for content that a recovery has lost permanently.
    let mut found = changes::compare_together(&transitions, event, &|digest| bodies.store().get(digest).ok().flatten());
    found.leave_out(&moved);
    let names_max = if request.all_clusters { usize::MAX } else { limits::SUMMARY_EXAMPLE_CLUSTERS_MAX };
    let variables = found.variables.into_iter().map(|(change, clusters)| variable(fleet, change, &clusters, names_max));
    let current = fleet.delivery().goal(&name);
    notes = notes.into_iter().map(mask).collect();
    if matches!(subject, Subject::CurrentRollout | Subject::Approval { .. }) && Some(goal) == current {
        notes.extend(coverage_notes(caller, status, &name));
    }
    Ok(wire::GetRolloutChangesResponse {
        rollback_target: if request.rollback_to.is_some() { goal.to_string() } else { String::new() },
        released_waves: preview.released.into_iter().map(|wave| released_wave(fleet, wave)).collect(),
        approved_goal: preview.wave.map(|_| goal.0.to_vec().into()).unwrap_or_default(),
        approved_wave: preview.wave,
        commit_range,
        title: log.title(&name, &commit),
        is_rollback,
        has_queued: preview.has_queued,
        notes,
        unreached_clusters: unreached.clusters.into_iter().map(unreached_cluster).collect(),
        unreached_clusters_omitted: count(unreached.more),
        goal: current.map(|goal| goal.0.to_vec().into()).unwrap_or_default(),
        release: preview.release.to_string(),
        commit,
        change_sets: found.sets.into_iter().map(|set| change_set(fleet, set, names_max)).collect(),
        clusters_omitted: count(found.clusters_omitted as u64),
        variables: variables.collect(),
        variables_omitted: count(found.variables_omitted as u64),
    })
}

fn released_wave(fleet: &Fleet, wave: ReleasedWave) -> wire::ReleasedWave {
    let mut clusters = examples(fleet, &Vec::from_iter(wave.clusters), usize::MAX);
    clusters.sort();
    wire::ReleasedWave { label: wave.label, clusters }
}

fn unreached_cluster(UnrestoredCluster { cluster, obstacle, message }: UnrestoredCluster) -> wire::UnreachedCluster {
    wire::UnreachedCluster { cluster, reason: obstacle.as_str().into(), message }
}

fn subject<'a>(fleet: &Fleet, name: &str, request: &'a wire::GetRolloutChangesRequest) -> Result<Subject<'a>, Status> {
    let commit = Some(request.candidate_commit.as_str()).filter(|text| !text.is_empty());
    let wave = match request.approve_wave_name.as_str() {
        "" => request.approve_wave,
        named => Some(wave_named(fleet, name, commit, named).map_err(Status::failed_precondition)?),
    };
    let is_approval = request.approval || wave.is_some();
    match (request.rollback_to.as_deref(), request.queued, commit) {
        (None, false, _) if is_approval => Ok(Subject::Approval { commit, wave }),
        _ if is_approval => Err(invalid_field("approve_wave", "an approval applies to no rollback or queued release")),
        (None, false, None) => Ok(Subject::CurrentRollout),
        (Some(to), false, None) => Ok(Subject::Rollback { to: Some(to).filter(|text| !text.is_empty()) }),
        (None, true, None) => Ok(Subject::Queued),
        (None, false, Some(commit)) => Ok(Subject::Candidate(commit)),
        _ => Err(invalid_field("rollback_to", "set only one of rollback_to, queued and candidate_commit")),
    }
}

/// The canaries of `cover` and the kinds that are still untested, within the caller's scope.
pub(super) fn coverage_notes(caller: &Caller, status: &dyn hub_views::status::StatusSource, name: &str) -> Vec<String> {
    let fleet = caller.state.fleet();
    let Some(bundle) = fleet.bundle(name) else { return Vec::new() };
    let scope = caller.visible().map(|visible| visible.clusters_of(name));
    Review { fleet, name, bundle, scope: scope.as_ref() }.notes(&status.planner_inputs().connectivity.offline)
}

fn examples(fleet: &Fleet, clusters: &[u32], max: usize) -> Vec<String> {
    let names = clusters.iter().filter_map(|number| Some(fleet.by_number(*number)?.0.to_owned()));
    names.take(max).collect()
}

pub(super) fn change_set(fleet: &Fleet, set: ChangeSet, names_max: usize) -> wire::ChangeSet {
    wire::ChangeSet {
        clusters: count(set.clusters.len() as u64),
        example_clusters: examples(fleet, &set.clusters, names_max),
        objects: set.objects.into_iter().map(object).collect(),
        objects_omitted: count(set.objects_omitted as u64),
        settings: set.settings.into_iter().map(field).collect(),
        incomplete: set.is_incomplete,
        restarts: set.restarts.iter().map(ToString::to_string).collect(),
        restarts_omitted: count(set.restarts_omitted as u64),
        values_from_cluster: examples(fleet, set.values_from.as_slice(), 1).pop().unwrap_or_default(),
    }
}

fn variable(fleet: &Fleet, change: FieldChange, clusters: &[u32], names_max: usize) -> wire::VariableChange {
    wire::VariableChange {
        change: Some(field(change)),
        clusters: count(clusters.len() as u64),
        example_clusters: examples(fleet, clusters, names_max),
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

pub(super) fn field(FieldChange { path, before, after }: FieldChange) -> wire::FieldChange {
    wire::FieldChange { path, before, after }
}
