//! The hub's side of one spoke's stream: tracks the spoke's assignments and decides what to send next.
//!
//! **Invariant:** a slow spoke costs a bounded amount of memory. The session queues only digests; the server looks up
//! the shared bytes when the transport is ready. One delta is in flight at a time, and later changes are merged into
//! the next.

mod parts;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hub_delivery::Library;
use proto_model::assign::{self, Entry};
use proto_model::delta::{Delta, Hello, Recount, Refusal, ToHub};
use proto_model::query::QueryResult;
use proto_model::resume::ReceivedVariants;
use proto_model::{Digest, Fence, Report, Variables, limits, suspend};

use super::notices::Notices;
use super::target::Holding;
use crate::state::{Cluster, Fleet, Suspensions};
use parts::ChangedBundle;

pub use super::target::Target;

pub trait Variants {
    /// The objects of a variant, each with a key that is the same for all versions of one object.
    fn objects(&self, variant: &Digest) -> Option<Arc<Vec<(Digest, String)>>>;
}

impl Variants for Library<'_> {
    fn objects(&self, variant: &Digest) -> Option<Arc<Vec<(Digest, String)>>> {
        let loaded = self.variant(variant)?;
        Some(Arc::new(loaded.meta.objects.iter().map(|object| (object.digest, object.identity.to_string())).collect()))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// The reply to a Hello.
    Welcome {
        /// Whether the spoke must list the digests of its assignments.
        want_holding: bool,
        /// Whether the spoke must resend all its reports.
        want_reports: bool,
        /// Whether the spoke must first send each assignment in full, for a resync.
        want_recount: bool,
    },
    /// Asks the spoke for the parts that it kept from an interrupted delta.
    ResumeRequest,
    /// The header of a delta. The server adds the MAC over its fence.
    Delta(Delta),
    /// A variant, encoded as a diff against `base` if the spoke has one.
    Variant {
        digest: Digest,
        base: Option<Digest>,
    },
    /// An object body, encoded as a diff against `base` if the spoke has one.
    Body {
        digest: Digest,
        base: Option<Digest>,
    },
    /// The cluster's suspensions. The server adds the remaining durations ([`remaining_suspensions`]).
    Suspensions(Suspensions),
    Notice(proto_model::verdict::RolloutNotice),
    /// Asks the spoke for the hub's suspensions, for a resync.
    SuspensionRequest,
    /// Ends the session.
    Refused(Refusal),
}

/// Converts suspensions to remaining durations for a spoke. A clock that was set back never extends one beyond its
/// original duration.
#[must_use]
pub fn remaining_suspensions(all: &Suspensions, now_unix_millis: u64) -> suspend::Suspensions {
    let remaining = all.iter().map(|(scope, one)| {
        let left_millis = one.until_unix_millis.saturating_sub(now_unix_millis.max(one.at_unix_millis));
        let (reason, by) = (one.reason.clone(), one.actor.clone());
        (scope.clone(), suspend::Suspension { id: one.id, remaining_millis: left_millis, reason, by })
    });
    remaining.filter(|(_, one)| one.remaining_millis > 0).collect()
}

/// The meaning of a spoke's message for the rest of the hub.
#[derive(Clone, Debug, PartialEq)]
pub enum SessionEvent {
    /// The spoke has stored this generation durably.
    Acked(u64),
    /// The spoke rejected this generation, with a reason, and keeps its previous assignments.
    Nacked(u64, String),
    /// The spoke's assignment of one bundle, during a resync.
    ResyncItem(Recount),
    /// The spoke has sent all its assignments, and these suspensions.
    ResyncComplete(suspend::Suspensions),
    Report(Report),
    Strays(proto_model::delta::Strays),
    ClusterError(String),
    Fields(proto_model::live_fields::FieldReport),
    Profile(Box<proto_model::profile::Profile>),
    /// A certificate signing request, PEM.
    Renew(Vec<u8>),
    /// The response to the query with this id.
    Answer(u64, QueryResult),
    /// A protocol violation; the stream must be closed.
    ProtocolError(&'static str),
}

#[derive(Debug)]
struct InFlightDelta {
    fence: Fence,
    root: Digest,
    held: Holding,
    claimed: BTreeSet<Digest>,
    /// Bundles whose parts still have to be sent.
    bundles: VecDeque<ChangedBundle>,
    sent: BTreeSet<Digest>,
    /// The unanswered parts of the spoke's latest request.
    needed: BTreeSet<(Part, Digest)>,
    /// The bodies that the spoke may request, computed on its first request.
    allowed_bodies: Option<BTreeSet<Digest>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Variant,
    Body,
}

impl InFlightDelta {
    /// Answers a request with the full part, but only if it is assigned to the spoke's own cluster. Knowing a digest
    /// grants no access.
    fn part(&mut self, (part, digest): (Part, Digest), variants: &impl Variants) -> Option<Item> {
        let own = self.held.iter().filter_map(|(_, one)| one.variant);
        let own: BTreeSet<Digest> = own.filter(|variant| !self.claimed.contains(variant)).collect();
        match part {
            Part::Variant => own.contains(&digest).then_some(Item::Variant { digest, base: None }),
            Part::Body => {
                let allowed = self.allowed_bodies.get_or_insert_with(|| {
                    let lists = own.iter().filter_map(|variant| variants.objects(variant));
                    lists.flat_map(|list| list.iter().map(|(body, _)| *body).collect::<Vec<_>>()).collect()
                });
                allowed.contains(&digest).then_some(Item::Body { digest, base: None })
            }
        }
    }
}

#[derive(Debug)]
pub struct Session {
    /// `None` while the hub does not know the spoke's assignments and is resynchronizing.
    target: Option<Target>,
    /// Whether the result of the resync is in the log.
    is_resynced: bool,
    fence: Fence,
    held: Option<Holding>,
    /// The parts that the spoke kept from an interrupted delta; `None` until it has listed them.
    received: Option<ReceivedVariants>,
    items: VecDeque<Item>,
    in_flight: Option<InFlightDelta>,
    refused: Option<u64>,
    relisted_generation: Option<u64>,
    /// The suspensions that the spoke has; `None` if unknown.
    sent_suspensions: Option<Suspensions>,
    /// Suspensions to send before anything but the Welcome.
    unsent_suspensions: Option<Suspensions>,
    must_repeat_welcome: bool,
    /// `None` for a spoke that knows no notices.
    notices: Option<Notices>,
    /// Whether the resync still needs the spoke's suspensions.
    awaits_suspensions: bool,
    /// Those suspensions, if they have arrived before the end of its assignments.
    returned: suspend::Suspensions,
    /// Whether the spoke has sent nothing since the last probe.
    is_probed: bool,
}

impl Session {
    /// Answers a Hello whose certificate and MAC the server has verified. `target` is `None` if the spoke must
    /// resynchronize first. `level` is the digest of the reports that this replica has cached.
    pub fn open(hello: &Hello, target: Option<Target>, level: Option<Digest>) -> Result<Self, Refusal> {
        let fresh = hello.fence.hub_id.is_empty();
        let rank = |fence: &Fence| (fence.epoch, fence.incarnation, fence.generation);
        let is_foreign =
            |target: &Target| hello.fence.hub_id != target.fence.hub_id || rank(&hello.fence) > rank(&target.fence);
        if !fresh && target.as_ref().is_some_and(is_foreign) {
            return Err(Refusal::ForeignFence);
        }
        let held = target.as_ref().and_then(|target| {
            if hello.root == assign::root(&BTreeMap::new()) {
                return Some(Holding::default());
            }
            (hello.root == target.root() && !fresh).then(|| target.holding.clone())
        });
        let welcome = Item::Welcome {
            want_holding: held.is_none(),
            want_reports: level != Some(hello.reports_digest),
            want_recount: target.is_none(),
        };
        let awaits_suspensions = target.is_none() && hello.receipts.is_some();
        let requests =
            [(hello.interrupted.has_parts, Item::ResumeRequest), (awaits_suspensions, Item::SuspensionRequest)];
        let requests = requests.into_iter().filter_map(|(is_needed, request)| is_needed.then_some(request));
        let mut session = Self {
            target,
            is_resynced: false,
            fence: hello.fence.clone(),
            held,
            received: (!hello.interrupted.has_parts).then(ReceivedVariants::new),
            items: std::iter::once(welcome).chain(requests).collect(),
            in_flight: None,
            refused: None,
            relisted_generation: None,
            sent_suspensions: (!hello.suspended).then(Suspensions::new),
            unsent_suspensions: None,
            must_repeat_welcome: false,
            notices: (hello.apply_rules >= proto_model::verdict::APPLY_RULES
                && hello.backend == proto_model::ansible::Backend::Kubernetes)
                .then(Notices::default),
            awaits_suspensions,
            returned: suspend::Suspensions::new(),
            is_probed: false,
        };
        session.advance();
        Ok(session)
    }

    /// Records that the resync is in the log. If there is still no target after that, the cluster has enrolled again,
    /// and only a new session repeats the resync.
    pub fn mark_resynced(&mut self) {
        self.is_resynced = true;
    }

    #[must_use]
    pub fn is_resyncing(&self) -> bool {
        self.target.is_none() && !self.is_resynced
    }

    /// The cluster's current assignments, computed from this session's last target. `None` while a variable table is
    /// missing.
    #[must_use]
    pub fn next_target(
        &self,
        fleet: &Fleet,
        known: &Cluster,
        variables: impl Fn(&Digest) -> Option<Arc<Variables>>,
    ) -> Option<Target> {
        match &self.target {
            Some(last) => last.updated(fleet, known, variables),
            None => Target::of(fleet, known, variables),
        }
    }

    /// Call this when the assignments change.
    pub fn retarget(&mut self, target: Target) {
        if self.target.as_ref() != Some(&target) {
            self.target = Some(target);
            self.advance();
        }
    }

    /// Queues the cluster's suspensions if they changed.
    pub fn suspend(&mut self, all: &Suspensions) {
        if self.sent_suspensions.as_ref() != Some(all) {
            self.sent_suspensions = Some(all.clone());
            self.unsent_suspensions = Some(all.clone());
        }
    }

    /// Queues the notices for the cluster's rollouts. Call it before [`Self::retarget`].
    pub fn follow_rollouts(&mut self, fleet: &Fleet, known: &Cluster) {
        // The spoke keeps one notice for each bundle, and has yet to use those for the delta in flight.
        let is_behind = self.in_flight.as_ref().is_some_and(|delta| delta.fence.generation != known.generation);
        if let Some(notices) = self.notices.as_mut().filter(|_| !is_behind) {
            notices.update(fleet, known.number);
        }
    }

    /// Queues a Welcome that requests nothing. Spokes of every release take the replicas' addresses from it.
    pub fn repeat_welcome(&mut self) {
        self.must_repeat_welcome = true;
    }

    /// Asks a spoke for a sign of life while a wave judges its cluster. Returns `false` if it has not answered the last request.
    pub fn probe(&mut self, fleet: &Fleet, known: &Cluster) -> bool {
        // On a slow link, the request or its answer could be waiting behind a delta.
        if self.in_flight.is_some() || self.held.is_none() {
            self.is_probed = false;
            return true;
        }
        if self.is_probed {
            return false;
        }
        self.is_probed = fleet.delivery().is_on_trial(known.number);
        // The smallest request that every spoke answers.
        self.items.extend(self.is_probed.then_some(Item::ResumeRequest));
        true
    }

    pub fn receive(&mut self, message: ToHub) -> Option<SessionEvent> {
        self.is_probed = false;
        match message {
            ToHub::Hello(_) => Some(SessionEvent::ProtocolError("second Hello in one session")),
            ToHub::Holding(entries) => {
                if self.held.is_some() || self.in_flight.is_some() {
                    return None;
                }
                self.held = Some(entries.into());
                self.advance();
                self.complete_resync()
            }
            ToHub::Returned(returned) if std::mem::take(&mut self.awaits_suspensions) => {
                self.returned = returned.suspensions;
                self.complete_resync()
            }
            ToHub::Returned(_) => Some(SessionEvent::ProtocolError("unrequested Returned message")),
            ToHub::Recount(_) if self.target.is_some() => {
                Some(SessionEvent::ProtocolError("unrequested Recount message"))
            }
            ToHub::Recount(recount) => Some(SessionEvent::ResyncItem(recount)),
            ToHub::Resume(received) => {
                self.received.get_or_insert(received);
                None
            }
            ToHub::Need { variants, bodies } => {
                let Some(in_flight) = &mut self.in_flight else {
                    return Some(SessionEvent::ProtocolError("Need message without a delta in flight"));
                };
                let variants = variants.into_iter().map(|digest| (Part::Variant, digest));
                let bodies = bodies.into_iter().map(|digest| (Part::Body, digest));
                in_flight.needed = variants.chain(bodies).collect();
                (in_flight.needed.len() > limits::SYNC_NEED_DIGESTS_MAX).then_some(SessionEvent::ProtocolError(
                    "Need message requests more digests than a delta can contain",
                ))
            }
            ToHub::Ack { generation, root } => self.acked(generation, root),
            ToHub::Nack { generation, message } => self.nacked(generation, message),
            ToHub::Report(report) => Some(SessionEvent::Report(report)),
            ToHub::ClusterError(message) => Some(SessionEvent::ClusterError(message)),
            ToHub::Strays(strays) => Some(SessionEvent::Strays(strays)),
            ToHub::Fields(report) => Some(SessionEvent::Fields(report)),
            ToHub::Profile(profile) => Some(SessionEvent::Profile(profile)),
            ToHub::Renew(csr) => Some(SessionEvent::Renew(csr)),
            ToHub::Answer { id, result } => Some(SessionEvent::Answer(id, result)),
        }
    }

    fn complete_resync(&mut self) -> Option<SessionEvent> {
        let is_complete = self.target.is_none() && self.held.is_some() && !self.awaits_suspensions;
        is_complete.then(|| SessionEvent::ResyncComplete(std::mem::take(&mut self.returned)))
    }

    /// Resends a rejected generation, because the cause may have been temporary.
    pub fn retry_rejected(&mut self) {
        if self.refused.take().is_some() {
            self.relisted_generation = None;
            self.advance();
        }
    }

    pub fn next(&mut self, variants: &impl Variants) -> Option<Item> {
        loop {
            if !matches!(self.items.front(), Some(Item::Welcome { .. }))
                && let Some(item) = self.next_urgent()
            {
                return Some(item);
            }
            if let Some(item) = self.items.pop_front() {
                return Some(item);
            }
            // A Welcome cancels the requests of the previous one, so it waits for their answers.
            if self.held.is_some() && std::mem::take(&mut self.must_repeat_welcome) {
                return Some(Item::Welcome { want_holding: false, want_reports: false, want_recount: false });
            }
            let in_flight = self.in_flight.as_mut()?;
            let received = self.received.as_ref()?;
            if let Some(bundle) = in_flight.bundles.pop_front() {
                self.items = bundle.parts(received.get(&bundle.name), &mut in_flight.sent, variants);
                continue;
            }
            // Requests come last, because an older spoke on a slow link also requests parts that are on their way.
            let needed = in_flight.needed.pop_first()?;
            self.items.extend(in_flight.part(needed, variants));
        }
    }

    /// These precede a delta, so that the spoke never starts suspended work. Only a Welcome goes earlier.
    fn next_urgent(&mut self) -> Option<Item> {
        let suspensions = self.unsent_suspensions.take().map(Item::Suspensions);
        suspensions.or_else(|| self.notices.as_mut()?.take_unsent().map(Item::Notice))
    }

    /// Whether the spoke has exactly the current assignments.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.target.as_ref().is_some_and(|target| self.fence == target.fence) && self.in_flight.is_none()
    }

    /// Whether the spoke has durably stored the assignments of this fence.
    #[must_use]
    pub fn holds(&self, fence: &Fence) -> bool {
        self.fence == *fence && self.in_flight.is_none()
    }

    #[must_use]
    pub fn has_delta_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    fn acked(&mut self, generation: u64, root: Digest) -> Option<SessionEvent> {
        let in_flight = self.in_flight.take()?;
        if in_flight.fence.generation != generation || in_flight.root != root {
            self.in_flight = Some(in_flight);
            return Some(SessionEvent::ProtocolError("Ack does not match the delta that was sent"));
        }
        self.held = Some(in_flight.held);
        self.fence = in_flight.fence;
        self.end_delta();
        self.advance();
        Some(SessionEvent::Acked(generation))
    }

    /// After a Nack the spoke's assignments are uncertain, so it is asked to list them. A generation that is rejected
    /// twice is not resent until [`Self::retry_rejected`].
    fn nacked(&mut self, generation: u64, message: String) -> Option<SessionEvent> {
        self.in_flight.take()?;
        self.end_delta();
        if self.relisted_generation == Some(generation) {
            self.refused = Some(generation);
        } else {
            self.relisted_generation = Some(generation);
            self.held = None;
            self.items.push_back(Item::Welcome { want_holding: true, want_reports: false, want_recount: false });
        }
        Some(SessionEvent::Nacked(generation, message))
    }

    /// The spoke drops its kept parts when it answers a delta.
    fn end_delta(&mut self) {
        // Most streams are idle most of the time, so the queue's memory is freed too.
        self.items = VecDeque::new();
        self.received = Some(ReceivedVariants::new());
    }

    /// Starts a delta if the spoke is behind the target and none is in flight.
    fn advance(&mut self) {
        let (Some(held), Some(target)) = (&self.held, &self.target) else { return };
        let generation = target.fence.generation;
        if self.in_flight.is_some() || self.fence == target.fence || self.refused == Some(generation) {
            return;
        }
        let (wanted, claimed) = target.deliverable(held);
        let mut set = target.missing_from(held);
        set.retain(|name, _| wanted.get(name) != held.get(name));
        let forget = held.iter().filter(|(name, _)| wanted.get(name).is_none()).map(|(name, _)| name.into()).collect();
        let bundles = set
            .iter()
            .filter_map(|(name, entry)| match entry {
                Entry::Run(run) => {
                    let replaced = held.get(name).and_then(|one| one.variant);
                    (replaced != Some(run.variant)).then(|| ChangedBundle {
                        name: name.clone(),
                        variant: run.variant,
                        replaced,
                    })
                }
                Entry::Remove(_) => None,
            })
            .collect();
        let root = wanted.root();
        self.items.push_back(Item::Delta(Delta {
            fence: target.fence.clone(),
            fence_mac: Vec::new(),
            base: held.root(),
            root,
            set,
            forget,
        }));
        self.in_flight = Some(InFlightDelta {
            fence: target.fence.clone(),
            root,
            // A bundle that is being removed stays in the ledger until that is done, and serves as a base too.
            held: wanted,
            claimed,
            bundles,
            sent: BTreeSet::new(),
            needed: BTreeSet::new(),
            allowed_bodies: None,
        });
    }
}

#[cfg(test)]
mod tests;
