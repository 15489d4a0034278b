//! Computes the detailed views within a caller's scope.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::access::Visible;
use hub_core::leader::wall_clock::SKEW_MILLIS_MAX;
use hub_core::state::{Cluster, Fleet};
use hub_core::sync::blocker::Blocker;
use hub_desired::feature::LEVEL;
use hub_desired::source::selector::Selector;
use hub_desired::waves::missing_windows;
use hub_raft::{Leader, Member};
use hub_views::status::{self, BundleQuery, BundleView, ClusterView, StatusSource as _};
use proto_wire::{status as wire, timestamp};
use tonic::Status;

use super::convert::{self, defect};
use super::{rollouts, scoped, variables};
use crate::ROOT_SOURCE;
use crate::api::auth::Caller;
use crate::api::status::fleet_wire::count;
use crate::api::status::names;
use crate::replicas::Replicas;
use crate::status::StatusStore;
use crate::storage::{BodyCache, Defects};

pub(in crate::api) struct Views {
    pub(super) status: Arc<StatusStore>,
    pub(super) bodies: Arc<BodyCache>,
    pub(super) replicas: Replicas,
}

impl Views {
    /// `None` selects all clusters, and an empty `bundles` all of their deployments.
    pub(in crate::api) fn status(
        &self,
        caller: &Caller,
        clusters: Option<&[String]>,
        bundles: &[String],
    ) -> wire::FleetStatus {
        let (fleet, visible) = (caller.state.fleet(), caller.visible());
        let clusters = match clusters {
            Some([]) => Vec::new(),
            only => self.clusters(fleet, visible.as_ref(), only.unwrap_or_default(), bundles),
        };
        let now_millis = status::fleet_time(fleet, &*self.status);
        wire::FleetStatus {
            applied_index: caller.state.index,
            sources: self.sources(caller),
            recovery: convert::recovery(fleet, visible.as_ref()),
            clusters: clusters.into_iter().map(|view| convert::cluster(view, now_millis)).collect(),
        }
    }

    fn clusters(
        &self,
        fleet: &Fleet,
        visible: Option<&Visible>,
        only: &[String],
        bundles: &[String],
    ) -> Vec<ClusterView> {
        let views = status::clusters(fleet, &*self.status, only, bundles);
        match visible {
            Some(visible) => status::scoped::clusters(fleet, visible, views),
            None => views,
        }
    }

    pub(in crate::api) fn cluster(
        &self,
        caller: &Caller,
        request: &wire::GetClusterRequest,
    ) -> Result<wire::GetClusterResponse, Status> {
        names::require("cluster", &request.cluster)?;
        let (state, fleet) = (&caller.state, caller.state.fleet());
        let bundles: Vec<String> = Some(&request.bundle).filter(|name| !name.is_empty()).into_iter().cloned().collect();
        let bundles = names::lenient_bundles(caller, &bundles);
        let only = std::slice::from_ref(&request.cluster);
        let found = self.clusters(fleet, caller.visible().as_ref(), only, &bundles).pop();
        let (Some(view), Some(known)) = (found, fleet.clusters().get(&request.cluster)) else {
            return Err(Status::not_found(format!(
                "cluster {:?} not found; list clusters with `drover get clusters`",
                request.cluster
            )));
        };
        if !request.bundle.is_empty() && view.bundles.is_empty() {
            return Err(Status::not_found(format!(
                "cluster {} does not run bundle {:?} and is not selected by it; list bundles with `drover get \
                 bundles`, and errors in Git with `drover get sources -o json`",
                request.cluster, request.bundle
            )));
        }
        let variables = request.include_variables.then(|| variables::origins(&self.bodies, fleet, known, &view));
        Ok(wire::GetClusterResponse {
            applied_index: state.index,
            variables: variables.unwrap_or_default(),
            notes: [self.notes(fleet, &view), self.window_notes(fleet, known, &view)].concat(),
            cluster: Some(convert::cluster(view, status::fleet_time(fleet, &*self.status))),
        })
    }

    /// Without their assessments, which need the index. An empty `bundles` selects all.
    pub(in crate::api) fn bundles(
        &self,
        caller: &Caller,
        bundles: BTreeSet<String>,
        selector: Selector,
    ) -> Vec<wire::BundleDetails> {
        let query = BundleQuery { bundles, selector, visible: caller.visible() };
        status::bundles(caller.state.fleet(), &*self.status, &query).into_iter().map(convert::bundle).collect()
    }

    /// Like [`rollouts::rollouts`]. The fields that come from a rollout's summary, such as its state, are not set.
    pub(in crate::api) fn rollouts(&self, caller: &Caller, bundles: &[String]) -> Vec<wire::RolloutDetails> {
        match caller.visible() {
            Some(visible) => scoped::rollouts(&self.status, caller.state.fleet(), &visible, bundles),
            None => rollouts::rollouts(&self.status, caller.state.fleet(), bundles),
        }
    }

    pub(in crate::api) fn replicas(&self, caller: &Caller) -> Vec<wire::Replica> {
        let (own_id, leader) = (self.replicas.own_id(), *self.replicas.leader().borrow());
        let view = |member: Member| {
            let is_own = member.id == own_id;
            let progress = self.status.remote().progress(member.id);
            let here = || (caller.state.index, self.status.connected_count() as u64);
            let (applied_index, clusters) = if is_own { here() } else { progress.unwrap_or_default() };
            let (peer_address, advertised) = crate::replicas::address::split(&member.address);
            let readiness = self.replicas.readiness_of(member.id);
            let clock_skew_millis = self.replicas.clock_skew_millis(member.id);
            let is_skewed = clock_skew_millis.is_some_and(|skew| skew.unsigned_abs() > SKEW_MILLIS_MAX);
            wire::Replica {
                ready: readiness.as_ref().map(|readiness| readiness.reason.is_empty()),
                faulty: is_skewed || readiness.as_ref().is_some_and(|readiness| readiness.is_fault),
                not_ready_reason: readiness.unwrap_or_default().reason,
                clock_skew_millis,
                id: member.id,
                address: advertised.to_owned(),
                peer_address: peer_address.unwrap_or_default().to_owned(),
                voter: member.votes,
                not_voting_reason: String::new(),
                level: if is_own || progress.is_some() { LEVEL } else { 0 },
                leader: leader == Leader::Other(member.id) || (is_own && self.replicas.is_leader()),
                reachable: is_own || progress.is_some(),
                applied_index,
                // Every client needs the addresses to fail over, but the spoke counts cover the whole fleet.
                clusters: if caller.scope().is_some() { 0 } else { count(clusters) },
            }
        };
        self.replicas.members().into_iter().map(view).collect()
    }

    pub(in crate::api) fn blockers(&self, caller: &Caller) -> Vec<wire::Blocker> {
        let mut blockers = self.replicas.blockers();
        // Every command of the CLI lists the replicas, so the sources are read in full only if one fails.
        let has_failure = self.status.source_names().iter().any(|name| self.status.source_error(name).is_some());
        if has_failure && *self.replicas.leader().borrow() != Leader::Unknown {
            let failing = self.sources(caller).into_iter().filter(|source| !source.error.is_empty());
            blockers.extend(failing.map(|source| Blocker::SourceUnavailable {
                is_root: source.name == ROOT_SOURCE,
                name: source.name,
                cause: source.error,
            }));
        }
        let to_wire = |blocker: Blocker| wire::Blocker {
            reason: blocker.reason().into(),
            message: blocker.to_string(),
            fault: blocker.is_fault(),
            unreachable_replica: blocker.unreachable_replica(),
        };
        blockers.into_iter().map(to_wire).collect()
    }

    /// A watch has no ages, which would change with every message.
    pub(super) fn with_fetch_age(&self, source: wire::SourceDetails) -> wire::SourceDetails {
        let Some(fetch) = self.status.last_fetch(&source.name) else { return source };
        let fetch_age_millis = Some(crate::runtime::unix_millis().saturating_sub(fetch.began_unix_millis));
        wire::SourceDetails { fetched_commit: fetch.commit, fetch_age_millis, ..source }
    }

    pub(in crate::api) fn sources(&self, caller: &Caller) -> Vec<wire::SourceDetails> {
        let fleet = caller.state.fleet();
        let sources = fleet.sources().iter().map(|(name, source)| {
            let head = source.head.as_ref();
            let found = head.and_then(|head| self.bodies.defects(&head.defects)).unwrap_or_default();
            wire::SourceDetails {
                name: name.clone(),
                commit: head.map(|head| head.commit.clone()).unwrap_or_default(),
                defects: found.defects.into_iter().map(defect).collect(),
                url: source.url.clone(),
                r#ref: source.reference.clone(),
                path: source.path.clone(),
                error: self.status.source_error(name).unwrap_or_default(),
                rewind_commit: source.rewind.as_ref().map(|rewind| rewind.commit.clone()).unwrap_or_default(),
                defects_omitted: count(found.more),
                fetch_time: self.status.fetched_unix_millis(name).and_then(timestamp),
                fetched_commit: self.status.last_fetch(name).map(|fetch| fetch.commit).unwrap_or_default(),
                fetch_age_millis: None,
            }
        });
        // Also list declared sources that could not be added to the log, with their errors.
        let others = self.status.source_names().into_iter().filter(|name| !fleet.sources().contains_key(name));
        let others = others.filter_map(|source| {
            let error = self.status.source_error(&source)?;
            Some(wire::SourceDetails { name: source, error, ..wire::SourceDetails::default() })
        });
        scoped::sources(fleet, caller.visible().as_ref(), sources.chain(others).collect())
    }

    /// A note for each bundle in `view` whose policy relies on a maintenance window that the cluster lacks.
    fn window_notes(&self, fleet: &Fleet, known: &Cluster, view: &ClusterView) -> Vec<wire::Defect> {
        let uses_windows = |one: &&BundleView| {
            let policy = fleet.bundle(&one.bundle).map(|bundle| &bundle.spec.policy);
            one.goal_variant.is_some() && policy.is_some_and(|policy| policy.has_cluster_windows())
        };
        let labels = known.labels();
        // Decoding a catalog is costly, so each is read once, and only if needed.
        let mut catalogs = BTreeMap::new();
        let mut catalog = |source: &str| {
            let read = || self.bodies.catalog(&fleet.sources().get(source)?.head.as_ref()?.catalog);
            catalogs.entry(source.to_owned()).or_insert_with(read).clone()
        };
        let mut notes = Vec::new();
        for one in view.bundles.iter().filter(uses_windows) {
            let source = one.bundle.split('/').next().unwrap_or_default();
            let (Some(own), Some(root)) = (catalog(source), catalog(ROOT_SOURCE)) else { continue };
            let Some(item) = own.bundles.get(&one.bundle) else { continue };
            let found = missing_windows(&own, &root, item, [(view.cluster.as_str(), &labels)]);
            notes.extend(found.into_iter().map(|note| wire::Defect { bundle: one.bundle.clone(), ..defect(note) }));
        }
        notes
    }

    /// Rendering notes for the bundles in `view`, from the current heads of their sources.
    fn notes(&self, fleet: &Fleet, view: &ClusterView) -> Vec<wire::Defect> {
        let head = |name: &str| fleet.sources().get(name)?.head.as_ref();
        let stored: BTreeMap<&str, Defects> = fleet
            .sources()
            .keys()
            .filter_map(|name| Some((&**name, self.bodies.defects(&head(name)?.defects)?)))
            .collect();
        let of_bundle = |one: &BundleView| {
            let stored = one.bundle.split('/').next().and_then(|name| stored.get(name));
            stored.map(|stored| stored.notes_of(&one.bundle)).unwrap_or_default()
        };
        view.bundles.iter().flat_map(of_bundle).cloned().map(defect).collect()
    }
}
