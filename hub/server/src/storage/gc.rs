//! Garbage-collects bodies (stored blobs) that are no longer referenced, so that the store does not grow with every
//! commit.
//!
//! A body is deleted only after Fleet has not referenced it for a grace period, so that a publish or a delta in flight
//! still finds it. Each replica collects on its own, outside the log: Fleet references variants, but a variant's object
//! list exists only in the store, so a log entry could not be validated against it. Before the leader references a
//! body, it asks the replicas whether they have it, which pins it ([`BodyCache::pin`]). A body that is missing anyway
//! is fetched from another replica.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::Fleet;
use hub_store::{Store, StoreError};
use proto_model::{Digest, Variant};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::body_cache::BodyCache;
use super::state_machine::LogReader;
use crate::limits;
use crate::runtime::StopSignal;

/// Collects periodically until the hub stops.
pub(crate) async fn run(log: LogReader, bodies: Arc<BodyCache>, mut stop: StopSignal) {
    let mut unreferenced = Unreferenced::default();

    let mut interval = tokio::time::interval(Duration::from_secs(limits::GC_INTERVAL_SECS).min(bodies.grace() / 2));
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            _ = interval.tick() => {}
        }
        let pass = {
            let (log, bodies) = (log.clone(), Arc::clone(&bodies));
            spawn_blocking(move || {
                bodies.evict_idle();
                let collected = collect(log.state().fleet(), &bodies, &mut unreferenced, Instant::now());
                (unreferenced, collected)
            })
        };
        // A panic has already been printed to stderr; the next pass starts from scratch.
        let (updated, collected) = pass.await.unwrap_or_else(|_| (Unreferenced::default(), Ok(0)));
        unreferenced = updated;
        match collected {
            Ok(0) => {}
            Ok(bodies) => info!(bodies, "garbage-collected unreferenced bodies"),
            Err(error) => warn!(%error, "cannot garbage-collect bodies"),
        }
    }
}

/// When each body was first found unreferenced.
#[derive(Debug, Default)]
struct Unreferenced(BTreeMap<Digest, Instant>);

impl Unreferenced {
    /// The bodies in `page` that have been unreferenced for the whole grace period.
    fn expired(&mut self, page: &[Digest], needed: &BTreeSet<Digest>, now: Instant, grace: Duration) -> Vec<Digest> {
        let mut expired = Vec::new();
        for digest in page {
            if needed.contains(digest) {
                self.0.remove(digest);
            } else if now.saturating_duration_since(*self.0.entry(*digest).or_insert(now)) >= grace {
                expired.push(*digest);
            }
        }
        expired
    }
}

/// One pass over the store. Returns the number of bodies deleted.
fn collect(
    fleet: &Fleet,
    bodies: &BodyCache,
    unreferenced: &mut Unreferenced,
    now: Instant,
) -> Result<usize, StoreError> {
    let needed = needed(fleet, bodies.store())?;
    let (mut removed, mut after) = (0, None);
    loop {
        let page = bodies.store().list(after.as_ref(), limits::GC_BATCH_BODIES)?;
        let Some(last) = page.last() else { return Ok(removed) };
        after = Some(*last);
        let expired = unreferenced.expired(&page, &needed, now, bodies.grace());
        if !expired.is_empty() {
            removed += bodies.collect(&expired, now)?;
            for digest in &expired {
                unreferenced.0.remove(digest);
            }
        }
    }
}

/// Referenced bodies that are not in the store. The objects of a missing variant are unknown and not included.
pub(crate) fn missing(fleet: &Fleet, store: &Store) -> Result<Vec<Digest>, StoreError> {
    store.missing(needed(fleet, store)?)
}

/// Everything that Fleet references, including the objects of its variants. A lost body counts only if it is here again.
/// Fails if a variant cannot be decoded, so that nothing is deleted on incomplete information.
pub(crate) fn needed(fleet: &Fleet, store: &Store) -> Result<BTreeSet<Digest>, StoreError> {
    let mut needed = fleet.referenced();
    let mut variants = fleet.variants();
    for digest in fleet.lost() {
        if !is_stored(store, digest, &variants)? {
            needed.remove(digest);
            variants.remove(digest);
        }
    }
    for digest in variants {
        if let Some(list) = store.get(&digest)? {
            let corrupt = |_| StoreError::Mismatch { digest };
            needed.extend(Variant::decode(&list).map_err(corrupt)?.objects);
        }
    }
    Ok(needed)
}

/// Whether a variant and all its objects are in the store.
pub(crate) fn is_complete(store: &Store, variant: &Digest) -> Result<bool, StoreError> {
    let Some(list) = store.get(variant)? else { return Ok(false) };
    let list = Variant::decode(&list).map_err(|_| StoreError::Mismatch { digest: *variant })?;
    Ok(store.missing(list.objects)?.is_empty())
}

fn is_stored(store: &Store, digest: &Digest, variants: &BTreeSet<Digest>) -> Result<bool, StoreError> {
    if variants.contains(digest) { is_complete(store, digest) } else { store.has(digest) }
}

/// The variants of clusters and releases that are incomplete, and their tables and lists that are missing.
pub(crate) fn lost(fleet: &Fleet, store: &Store) -> Result<BTreeSet<Digest>, StoreError> {
    let (variants, mut lost) = (fleet.variants(), BTreeSet::new());
    for digest in &fleet.delivery().referenced() | &variants {
        if !is_stored(store, &digest, &variants)? {
            lost.insert(digest);
        }
    }
    Ok(lost)
}

/// The lost bodies that are in the store again, or that nothing references any more.
pub(crate) fn found(fleet: &Fleet, store: &Store) -> Result<BTreeSet<Digest>, StoreError> {
    let mut found = BTreeSet::new();
    if fleet.lost().is_empty() {
        return Ok(found);
    }
    let (referenced, variants) = (fleet.referenced(), fleet.variants());
    for digest in fleet.lost() {
        if !referenced.contains(digest) || is_stored(store, digest, &variants)? {
            found.insert(*digest);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use hub_core::state::command::{Command, Entry};
    use hub_delivery::facts::Recounted;
    use hub_desired::goal::Pair;
    use hub_store::{Kind, SealingKey};
    use proto_model::{Object, Variables};
    use serde_json::json;

    use super::*;

    #[test]
    fn deletes_only_bodies_unreferenced_for_the_grace_period() {
        let temp = tempfile::tempdir().unwrap();
        let key = SealingKey::create(&temp.path().join("key")).unwrap();
        let bodies = BodyCache::new(Arc::new(Store::open(temp.path(), key).unwrap()));
        let object = Object::new(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})).unwrap();
        let variant = Variant { objects: vec![object.digest], ..Variant::default() }.encode();
        let (list, stray) = (Digest::of(&variant), Digest::of(b"stray"));
        let all: [(Digest, Kind, &[u8]); 3] = [
            (object.digest, Kind::Object, &object.body),
            (list, Kind::Variant, &variant),
            (stray, Kind::Object, b"stray"),
        ];
        bodies.store().put(&all).unwrap();
        let mut fleet = Fleet::new("h");
        let commands = vec![Command::Rendered { renderings: vec![(Digest::of(b"input"), list)] }];
        fleet.apply(&Entry { parent: 0, at_unix_millis: 0, commands }).unwrap();

        let (start, mut unreferenced) = (Instant::now(), Unreferenced::default());
        let grace = Duration::from_secs(limits::UNREFERENCED_BODY_SECS);
        assert_eq!(collect(&fleet, &bodies, &mut unreferenced, start).unwrap(), 0);
        assert_eq!(collect(&fleet, &bodies, &mut unreferenced, start + grace / 2).unwrap(), 0);
        // Storing it again pins it.
        bodies.put(&[(stray, Kind::Object, b"stray")]).unwrap();
        assert_eq!(collect(&fleet, &bodies, &mut unreferenced, start + grace).unwrap(), 0);
        assert!(bodies.store().has(&stray).unwrap());
        assert_eq!(
            collect(&fleet, &bodies, &mut unreferenced, start + 2 * grace).unwrap(),
            0,
            "the grace period starts again"
        );
        assert_eq!(collect(&fleet, &bodies, &mut unreferenced, start + 3 * grace).unwrap(), 1);
        assert!(bodies.store().missing([object.digest, list]).unwrap().is_empty());
    }

    #[test]
    fn nothing_waits_for_a_lost_variant_and_it_is_kept_once_it_is_back() {
        let temp = tempfile::tempdir().unwrap();
        let store = Store::open(temp.path(), SealingKey::create(&temp.path().join("key")).unwrap()).unwrap();
        let variant = Variant::default().encode();
        let run = Some(Pair { variant: Digest::of(&variant), variables: Variables::default().digest() });
        let mut delivery = Fleet::new("h").delivery().clone();
        delivery.resync(
            0,
            &[Recounted { bundle: "main/web".into(), run, permit: Default::default(), objects: None }],
            &[],
        );
        let fleet = Fleet::new("h").with_delivery(delivery);
        let own = BTreeSet::from([Digest::of(&variant)]);
        assert_eq!(lost(&fleet, &store).unwrap(), own);

        let fleet = fleet.with_lost_bodies(&own);
        assert!(missing(&fleet, &store).unwrap().is_empty() && found(&fleet, &store).unwrap().is_empty());
        store.put(&[(Digest::of(&variant), Kind::Variant, &variant)]).unwrap();
        assert_eq!((needed(&fleet, &store).unwrap(), found(&fleet, &store).unwrap()), (own.clone(), own));
    }
}
