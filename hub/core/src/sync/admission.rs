//! Decides whether a spoke may open a session, by checking its Hello against `Fleet`.
//!
//! **Invariant:** a report counts only in the cluster's latest session, whichever replica forwards it and whatever the
//! clocks say.

use proto_model::delta::{Hello, Refusal};
use proto_model::variant::BASELINE_APPLY_RULES;
use proto_model::{Digest, Fence};

use crate::state::command::{Command, Quarantine};
use crate::state::{Cluster, Fleet, SessionId};

/// Verifies the fences and session tokens that this hub issued.
pub trait MacVerifier {
    /// Whether this hub issued this fence to this cluster.
    fn knows_fence(&self, cluster: &str, fence: &Fence, mac: &[u8]) -> bool;
    /// The session number in a token, if this hub issued it to this cluster.
    fn read_session(&self, cluster: &str, incarnation: u64, token: &[u8]) -> Option<u64>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub session: SessionId,
    /// The session whose token the spoke presented, or 0.
    pub presented: u64,
}

impl Admitted {
    #[must_use]
    pub fn attach(&self, cluster: &str, hello: &Hello) -> Command {
        Command::Attach {
            cluster: cluster.to_owned(),
            session: self.session.number,
            presented: self.presented,
            uid: hello.cluster_uid.clone(),
            incarnation: self.session.incarnation,
            backend: hello.backend,
            observing: hello.is_observing,
            is_fresh: hello.fence.hub_id.is_empty(),
        }
    }
}

/// The command that stores the apply rules from a spoke's Hello; `None` if they are stored already.
#[must_use]
pub fn spoke_rules(fleet: &Fleet, cluster: &str, session: SessionId, reported: u32) -> Option<Command> {
    let known = fleet.clusters().get(cluster).filter(|known| known.session_id() == session)?;
    let apply_rules = reported.max(BASELINE_APPLY_RULES);
    (known.supported_rules() != apply_rules).then(|| Command::SpokeRules {
        cluster: cluster.to_owned(),
        incarnation: session.incarnation,
        session: session.number,
        apply_rules,
    })
}

#[must_use]
pub fn quarantine(known: &Cluster, cluster: &str, reason: Quarantine) -> Command {
    Command::Quarantine { cluster: cluster.to_owned(), reason, incarnation: known.incarnation }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denied {
    Refused(Refusal),
    /// The identity must not be served until an operator replaces it.
    Quarantined(Quarantine),
    /// The spoke has newer state than this replica. If this replica is the leader, the hub's data directory is out of
    /// date.
    Ahead,
}

/// Checks that the holder of a certificate may be served. Runs at Hello, on every change of `Fleet` and at each
/// renewal, because a resumed TLS session skips the certificate verifier.
pub fn check_identity<'a>(fleet: &'a Fleet, cluster: &str, key: Digest) -> Result<&'a Cluster, Refusal> {
    let known = fleet.clusters().get(cluster).ok_or(Refusal::Removed)?;
    // After a replacement no key is valid until the new cluster enrolls.
    if known.revoked || known.key != Some(key) {
        return Err(Refusal::Revoked);
    }
    match known.quarantine {
        Some(reason) => Err(refusal(reason)),
        None => Ok(known),
    }
}

/// The number of the newest of the sessions that the replicas know as confirmed, or 0. A replica may still remember a
/// session of an earlier cluster with this name.
#[must_use]
pub fn newest_confirmed(known: &Cluster, sessions: &[SessionId]) -> u64 {
    let own = sessions.iter().filter(|one| one.incarnation == known.incarnation && one.number <= known.session);
    own.map(|session| session.number).max().unwrap_or_default()
}

/// Checks a Hello and picks its session number. `confirmed` is the last session in which any replica saw the spoke
/// send a message after the Welcome, which it does only once it has stored the token durably.
pub fn admit(
    fleet: &Fleet,
    known: &Cluster,
    cluster: &str,
    hello: &Hello,
    mac: &impl MacVerifier,
    confirmed: u64,
) -> Result<Admitted, Denied> {
    if !hello.fence.hub_id.is_empty() {
        if hello.fence.hub_id != fleet.hub_id() {
            return Err(Denied::Refused(Refusal::ForeignFence));
        }
        if !mac.knows_fence(cluster, &hello.fence, &hello.fence_mac) {
            return Err(Denied::Quarantined(Quarantine::ForeignFence));
        }
        let rank = |fence: &Fence| (fence.epoch, fence.incarnation, fence.generation);
        if rank(&hello.fence) > rank(&fleet.fence(known)) {
            return Err(Denied::Ahead);
        }
    }
    if known.uid.as_ref().is_some_and(|uid| *uid != hello.cluster_uid) {
        return Err(Denied::Quarantined(Quarantine::OtherCluster));
    }
    let presented = if hello.session_token.is_empty() {
        0
    } else {
        // A forged token, or one from an earlier incarnation, counts as no token.
        mac.read_session(cluster, known.incarnation, &hello.session_token).unwrap_or(0)
    };
    // A recovered hub has forgotten sessions, so a newer token is expected until the cluster has resynchronized.
    if presented > known.session && fleet.is_resynced(known) {
        return Err(Denied::Ahead);
    }
    // Any number of Welcomes may have been lost. A token is too old only once the spoke has presented or confirmed a
    // newer one.
    if presented >= known.presented.max(confirmed) {
        let number = known.session.max(presented) + 1;
        Ok(Admitted { session: SessionId { incarnation: known.incarnation, number }, presented })
    } else {
        Err(Denied::Quarantined(Quarantine::DuplicateIdentity))
    }
}

#[must_use]
pub fn refusal(reason: Quarantine) -> Refusal {
    match reason {
        Quarantine::DuplicateIdentity => Refusal::DuplicateIdentity,
        Quarantine::OtherCluster => Refusal::OtherCluster,
        Quarantine::ForeignFence => Refusal::ForeignFence,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use proto_model::ansible::Backend;
    use proto_model::assign::{self, RULES};

    use super::*;

    const HUB: &str = "ab12";

    /// Uses the plain input as its MAC.
    struct FakeMac;

    impl FakeMac {
        fn fence(cluster: &str, fence: &Fence) -> Vec<u8> {
            format!("{cluster} {fence:?}").into_bytes()
        }

        fn session(cluster: &str, incarnation: u64, session: u64) -> Vec<u8> {
            format!("{cluster} {incarnation} {session}").into_bytes()
        }
    }

    impl MacVerifier for FakeMac {
        fn knows_fence(&self, cluster: &str, fence: &Fence, mac: &[u8]) -> bool {
            Self::fence(cluster, fence) == mac
        }

        fn read_session(&self, cluster: &str, incarnation: u64, token: &[u8]) -> Option<u64> {
            (0..20).find(|session| Self::session(cluster, incarnation, *session) == token)
        }
    }

    fn admit(fleet: &Fleet, known: &Cluster, hello: &Hello, confirmed: u64) -> Result<u64, Denied> {
        super::admit(fleet, known, "a", hello, &FakeMac, confirmed).map(|admitted| {
            assert_eq!(admitted.session.number, known.session.max(admitted.presented) + 1);
            admitted.presented
        })
    }

    fn cluster(session: u64) -> Cluster {
        Cluster {
            number: 0,
            incarnation: 1,
            generation: 3,
            declared: None,
            declared_by: None,
            declaration_removed: false,
            token_labels: std::collections::BTreeMap::new().into(),
            key: Some(Digest::of(b"key")),
            token: None,
            uid: (session > 0).then(|| "uid".into()),
            session,
            presented: session.saturating_sub(1),
            revoked: false,
            revoked_at: 0,
            quarantine: None,
            since_unix_millis: 0,
            leaving: None,
            age_recipients: None,
            observing: false,
            resynced_in: 0,
            expired_unix_millis: None,
            last_seen: None,
            apply_rules: None,
            spoke_backend: Backend::Kubernetes,
            profile: None,
        }
    }

    fn hello(session: Option<u64>) -> Hello {
        Hello {
            fence: Fence::default(),
            fence_mac: Vec::new(),
            root: assign::root(&std::collections::BTreeMap::new()),
            reports_digest: Digest::of(b""),
            session_token: session.map(|one| FakeMac::session("a", 1, one)).unwrap_or_default(),
            cluster_uid: "uid".into(),
            rules: RULES,
            version: "1".into(),
            queries: Default::default(),
            interrupted: Default::default(),
            backend: Backend::Kubernetes,
            receipts: None,
            suspended: false,
            age_recipients: Default::default(),
            is_observing: false,
            apply_rules: 0,
        }
    }

    fn admitted(session: u64, presented: Option<u64>, confirmed: u64) -> Result<u64, Denied> {
        admit(&Fleet::new(HUB), &cluster(session), &hello(presented), confirmed)
    }

    const DUPLICATE: Result<u64, Denied> = Err(Denied::Quarantined(Quarantine::DuplicateIdentity));

    #[test]
    fn admits_the_current_token_and_quarantines_an_older_one() {
        assert_eq!(admitted(0, None, 0), Ok(0));
        assert_eq!(admitted(5, Some(5), 5), Ok(5));
        assert_eq!(admitted(5, Some(4), 5), DUPLICATE);
        assert_eq!(admitted(5, Some(3), 0), DUPLICATE);
        assert_eq!(admitted(5, None, 5), DUPLICATE);
        // A forged token counts as no token.
        let mut forged = hello(Some(5));
        forged.session_token[0] ^= 1;
        assert_eq!(admit(&Fleet::new(HUB), &cluster(5), &forged, 5), DUPLICATE);
    }

    #[test]
    fn a_session_that_any_replica_has_confirmed_exposes_a_clone() {
        let session = |incarnation, number| SessionId { incarnation, number };
        let confirmed = |sessions: &[SessionId]| newest_confirmed(&cluster(5), sessions);
        assert_eq!(admitted(5, Some(4), confirmed(&[session(1, 3), session(1, 5), session(1, 4)])), DUPLICATE);
        // Sessions of a replaced or removed cluster prove nothing.
        assert_eq!(admitted(5, Some(4), confirmed(&[session(1, 4), session(2, 5), session(1, 9)])), Ok(4));
    }

    #[test]
    fn lost_welcome_is_not_a_duplicate_identity() {
        assert_eq!(admitted(5, Some(4), 4), Ok(4));
        assert_eq!(admitted(1, None, 0), Ok(0));
        // The same for several lost Welcomes. After a restart, the last presented token is known from the log.
        let lost = Cluster { presented: 2, ..cluster(5) };
        let with = |token| admit(&Fleet::new(HUB), &lost, &hello(Some(token)), 0);
        assert_eq!((with(2), with(1)), (Ok(2), DUPLICATE));
    }

    #[test]
    fn outdated_hub_does_not_quarantine() {
        assert_eq!(admitted(5, Some(6), 0), Err(Denied::Ahead));
        let fence = Fence { hub_id: HUB.into(), epoch: 1, incarnation: 1, generation: 4 };
        let mut ahead = hello(Some(5));
        ahead.fence_mac = FakeMac::fence("a", &fence);
        ahead.fence = fence;
        let denied = admit(&Fleet::new(HUB), &cluster(5), &ahead, 5);
        assert_eq!(denied, Err(Denied::Ahead));
    }

    #[test]
    fn recovered_hub_admits_a_spoke_that_is_ahead() {
        let fleet = Fleet::new(HUB).recovered(1_700_000_000_000);
        let fence = Fence { hub_id: HUB.into(), epoch: 1, incarnation: 1, generation: 9 };
        let mut ahead = hello(Some(8));
        ahead.fence_mac = FakeMac::fence("a", &fence);
        ahead.fence = fence;
        assert_eq!(admit(&fleet, &cluster(5), &ahead, 5), Ok(8));
        // After the resync, a newer token is refused again.
        let resynced = Cluster { resynced_in: fleet.epoch(), ..cluster(5) };
        assert_eq!(admit(&fleet, &resynced, &ahead, 5), Err(Denied::Ahead));
    }

    #[test]
    fn first_session_after_a_replacement_needs_no_token() {
        let replaced = Cluster { incarnation: 2, ..cluster(0) };
        assert_eq!(admit(&Fleet::new(HUB), &replaced, &hello(None), 0), Ok(0));
        // A token of the previous incarnation is ignored.
        assert_eq!(admit(&Fleet::new(HUB), &replaced, &hello(Some(5)), 0), Ok(0));
    }

    #[test]
    fn quarantines_a_forged_fence_and_a_different_cluster() {
        let fence = Fence { hub_id: HUB.into(), epoch: 1, incarnation: 1, generation: 3 };
        let mut known = hello(Some(5));
        known.fence_mac = FakeMac::fence("a", &fence);
        known.fence = fence;
        assert_eq!(admit(&Fleet::new(HUB), &cluster(5), &known, 5), Ok(5));

        let mut forged = known.clone();
        forged.fence.generation = 9;
        let foreign = Err(Denied::Quarantined(Quarantine::ForeignFence));
        assert_eq!(admit(&Fleet::new(HUB), &cluster(5), &forged, 5), foreign);

        let mut moved = known.clone();
        moved.cluster_uid = "other".into();
        let other = Err(Denied::Quarantined(Quarantine::OtherCluster));
        assert_eq!(admit(&Fleet::new(HUB), &cluster(5), &moved, 5), other);

        let mut other_hub = known;
        other_hub.fence.hub_id = "cd34".into();
        let refused = Err(Denied::Refused(Refusal::ForeignFence));
        assert_eq!(admit(&Fleet::new(HUB), &cluster(5), &other_hub, 5), refused);
    }

    #[test]
    fn refuses_removed_replaced_revoked_and_quarantined_clusters() {
        let mut fleet = Fleet::new(HUB);
        let key = Digest::of(b"key");
        assert_eq!(check_identity(&fleet, "a", key).err(), Some(Refusal::Removed));
        fleet.edit_for_test().clusters.insert("a".into(), cluster(1));
        assert!(check_identity(&fleet, "a", key).is_ok());
        fleet.edit_for_test().clusters.insert("a".into(), Cluster { key: None, ..cluster(1) });
        assert_eq!(check_identity(&fleet, "a", key).err(), Some(Refusal::Revoked));
        fleet.edit_for_test().clusters.insert("a".into(), Cluster { revoked: true, ..cluster(1) });
        assert_eq!(check_identity(&fleet, "a", key).err(), Some(Refusal::Revoked));
        let quarantine = Some(Quarantine::OtherCluster);
        fleet.edit_for_test().clusters.insert("a".into(), Cluster { quarantine, ..cluster(1) });
        assert_eq!(check_identity(&fleet, "a", key).err(), Some(Refusal::OtherCluster));
    }
}
