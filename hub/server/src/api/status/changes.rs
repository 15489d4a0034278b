//! Serves queries about what a rollout changes, and about the commits behind it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::access::Coverage;
use hub_core::state::{Bundle, Column, Fleet, PairId, RollbackTarget};
use hub_desired::source::commit_link::commit_url;
use hub_views::status::changes::{self, ChangeKind, ChangeSet, FieldChange, ObjectChange};
use hub_views::status::coverage::Review;
use hub_views::status::preview::{Preview, ReleasedWave, Subject, following, join_renames, preview, released_waves};
use hub_views::status::{
    RollbackCheck, UnrestoredCluster, further_back_warnings, linked_rollback_note, newer_commit_note, review_notes,
    withdrawn_target_warning,
};
use proto_model::hook::Event;
use proto_model::limits;
use proto_wire::{Timestamp, status as wire};
use roaring::RoaringBitmap;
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

    fn range(&self, bundle: &str, preview: &Preview<'_>) -> wire::CommitRange {
        let found = range::between(&self.notes, bundle, &preview.bases, preview.oldest_commit);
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
    let bundle = fleet.bundles().get(&name).ok_or_else(|| Status::not_found(format!("bundle {name} not found")))?;
    let released = request.approve_wave.map(|wave| released_waves(fleet, bundle, wave));
    let approved =
        released.as_ref().map(|waves| waves.iter().fold(RoaringBitmap::new(), |all, wave| all | &wave.clusters));
    let covered = visible
        .as_ref()
        .map(|visible| visible.clusters_of(&name))
        .into_iter()
        .chain(approved)
        .reduce(|own, approved| own & approved);
    let refused = |reason: String| Status::failed_precondition(format!("{name}: {reason}"));
    let to = request.rollback_to.as_ref().map(|text| fleet.find_rollback_target(bundle, text));
    let to = to.transpose().map_err(refused)?;
    let target =
        to.map(|to| fleet.rollback_target(bundle, &to).ok_or("that release is no longer in the history".into()));
    let target = target.transpose().map_err(refused)?;
    let candidate = candidate(fleet, (&name, bundle), &request.candidate_commit).map_err(refused)?;
    let subject = subject(request, &name, bundle, target.as_ref(), candidate.as_ref())?;
    let check = RollbackCheck { fleet, replica: status, name: &name, bundle, covered: covered.as_ref() };
    let (preview, log) = (preview(&check, subject), CommitLog::of(fleet, bodies, source_of(&name)));
    let commit_range = Some(log.range(&name, &preview));
    let Preview { release, commit, is_rollback, mut transitions, unreached, .. } = preview;
    let is_visible =
        |other: &str| visible.as_ref().is_none_or(|visible| visible.coverage(fleet, other) == Coverage::Full);
    if !is_rollback {
        join_renames(&check, &mut transitions, is_visible);
    }
    for (other, more) in target.iter().flat_map(|target| following(&check, target)) {
        if is_visible(&other) {
            transitions.extend(more);
        }
    }
    let event =
        if is_rollback && !bundle.goals.rolls_back_with_upgrade_hooks() { Event::Rollback } else { Event::Upgrade };
    // Not through the cache, which would ask other replicas for content that a recovery has lost permanently.
    let found = changes::compare_together(&transitions, event, &|digest| bodies.store().get(digest).ok().flatten());
    let names_max = if request.all_clusters { usize::MAX } else { limits::SUMMARY_EXAMPLE_CLUSTERS_MAX };
    let changing: RoaringBitmap = transitions.iter().map(|transition| transition.cluster).collect();
    let variables = found.variables.into_iter().map(|(change, clusters)| variable(fleet, change, &clusters, names_max));

    Ok(wire::GetRolloutChangesResponse {
        rollback_target: to.map(|to| to.to_string()).unwrap_or_default(),
        released_waves: changed_waves(fleet, released.unwrap_or_default(), &changing),
        commit_range,
        title: log.title(&name, commit),
        is_rollback,
        has_queued: bundle.goals.queued().is_some(),
        notes: notes(caller, status, &name, bundle, subject),
        unreached_clusters: unreached.clusters.into_iter().map(unreached_cluster).collect(),
        unreached_clusters_omitted: count(unreached.more),
        goal: bundle.rollout.as_ref().map(|rollout| rollout.goal.0.to_vec().into()).unwrap_or_default(),
        release: if candidate.is_some() { String::new() } else { release.to_string() },
        commit: commit.to_owned(),
        change_sets: found.sets.into_iter().map(|set| change_set(fleet, set, names_max)).collect(),
        clusters_omitted: count(found.clusters_omitted as u64),
        variables: variables.collect(),
        variables_omitted: count(found.variables_omitted as u64),
    })
}

fn changed_waves(fleet: &Fleet, waves: Vec<ReleasedWave>, changing: &RoaringBitmap) -> Vec<wire::ReleasedWave> {
    let waves = waves.into_iter().map(|wave| {
        let mut clusters = examples(fleet, &Vec::from_iter(wave.clusters & changing), usize::MAX);
        clusters.sort();
        wire::ReleasedWave { label: wave.label, clusters }
    });
    waves.filter(|wave| !wave.clusters.is_empty()).collect()
}

fn unreached_cluster(UnrestoredCluster { cluster, obstacle, message }: UnrestoredCluster) -> wire::UnreachedCluster {
    wire::UnreachedCluster { cluster, reason: obstacle.as_str().into(), message }
}

fn subject<'a>(
    request: &wire::GetRolloutChangesRequest,
    name: &str,
    bundle: &Bundle,
    target: Option<&'a RollbackTarget>,
    candidate: Option<&'a (String, Column<PairId>)>,
) -> Result<Subject<'a>, Status> {
    match (target, request.queued, candidate) {
        (None, false, None) => Ok(Subject::CurrentRollout),
        _ if request.approve_wave.is_some() => {
            Err(invalid_field("approve_wave", "approve_wave applies only to the current rollout"))
        }
        (Some(target), false, None) => Ok(Subject::Rollback(target)),
        (None, true, None) if bundle.goals.queued().is_some() => Ok(Subject::Queued),
        (None, true, None) => Err(Status::failed_precondition(format!(
            "{name}: no release is queued; `drover rollout diff {name}` shows the current one"
        ))),
        (None, false, Some((commit, goal))) => Ok(Subject::Candidate { commit, goal }),
        _ => Err(invalid_field("rollback_to", "set only one of rollback_to, queued and candidate_commit")),
    }
}

/// The canaries of `cover` and the kinds that are still untested, within the caller's scope.
pub(super) fn coverage_notes(caller: &Caller, status: &dyn hub_views::status::StatusSource, name: &str) -> Vec<String> {
    let fleet = caller.state.fleet();
    let Some(bundle) = fleet.bundles().get(name) else { return Vec::new() };
    let scope = caller.visible().map(|visible| visible.clusters_of(name));
    Review { fleet, name, bundle, scope: scope.as_ref() }.notes(&status.planner_inputs().connectivity.offline)
}

fn notes(
    caller: &Caller,
    status: &dyn hub_views::status::StatusSource,
    name: &str,
    bundle: &Bundle,
    subject: Subject<'_>,
) -> Vec<String> {
    let fleet = caller.state.fleet();
    let is_whole = caller.visible().is_none_or(|visible| visible.coverage(fleet, name) == Coverage::Full);
    let mask = |note: String| match caller.visible() {
        Some(visible) => visible.mask(fleet, &note),
        None => note,
    };
    match subject {
        Subject::CurrentRollout => review_notes(fleet, name, bundle)
            .into_iter()
            .map(String::from)
            .chain(hub_views::status::lapse_warning(fleet, name, bundle).filter(|_| is_whole).map(mask))
            .chain(coverage_notes(caller, status, name))
            .chain(newer_commit_note(fleet, name, bundle))
            .collect(),
        Subject::Rollback(target) => {
            let linked = linked_rollback_note(fleet, name, &target.id);
            let withdrawn = withdrawn_target_warning(fleet, bundle, target);
            withdrawn.into_iter().chain(linked).chain(further_back_warnings(fleet, target)).map(mask).collect()
        }
        Subject::Queued | Subject::Candidate { .. } => Vec::new(),
    }
}

/// The full id and the goal of a commit that can be promoted; `None` if `text` is empty.
fn candidate(
    fleet: &Fleet,
    (name, bundle): (&str, &Bundle),
    text: &str,
) -> Result<Option<(String, Column<PairId>)>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let goal = fleet.delivery().candidate_goal(bundle, text).ok_or_else(|| {
        format!("commit {text:.12} is not waiting for promotion; `drover get stages {name}` lists those that are")
    })?;
    let mut heads = fleet.sources().get(source_of(name)).into_iter().flat_map(|source| &source.heads);
    Ok(Some((heads.find(|head| head.starts_with(text)).map_or(text, String::as_str).to_owned(), goal)))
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
