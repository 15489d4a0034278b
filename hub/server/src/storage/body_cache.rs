//! Caches bodies from the content-addressed store in parsed and wire-encoded form, within a memory limit.
//!
//! A body is an immutable blob, such as a rendered object, that the log references by digest. This module also tracks
//! which bodies must be replicated, fetched or protected from garbage collection.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use hub_core::sync::session::Variants;
use hub_delivery::facts::NO_VARIABLES;
use hub_delivery::{Bodies, BodyKind, Made};
use hub_desired::desired::VariantMeta;
use hub_desired::source::catalog::Catalog;
use hub_store::{Kind, Store, StoreError};
use lru::LruCache;
use parking_lot::Mutex;
use proto_model::delta::{BodyPart, ToSpoke, VariantPart};
use proto_model::{Digest, Object, Variables, Variant};
use proto_wire::{Encoded, compress, sync as msg, to_spoke};
use tokio::sync::Notify;
use tracing::error;

use super::Defects;
use crate::limits;

/// A message encoded once and shared by many streams.
pub(crate) type EncodedPart = Encoded<msg::HubMessage>;

/// A variant's objects, each with a key that is the same for all versions of that object.
type Objects = Arc<Vec<(Digest, String)>>;

/// Encoded by the first caller; `None` if encoding failed.
type EncodeOnce = Arc<OnceLock<Option<EncodedPart>>>;

pub(crate) struct BodyCache {
    store: Arc<Store>,
    /// Recently stored bodies. They are not collected, because the entry that references them may still be in flight.
    pinned: Mutex<BTreeMap<Digest, Instant>>,
    /// Bodies stored here that have not been sent to the other replicas.
    unreplicated: Mutex<BTreeSet<Digest>>,
    /// Bodies that were requested but are not in the store.
    missing: Mutex<BTreeSet<Digest>>,
    missing_added: Notify,
    /// The kinds of disk write that are failing, and since when.
    failing: Mutex<BTreeMap<&'static str, Instant>>,
    /// How long a body stays pinned, and how long it must be unreferenced before it is collected.
    grace: Duration,
    /// The catalogs that are in use. A large fleet's takes long to decode, and too much memory to keep for nobody.
    catalogs: Mutex<BTreeMap<Digest, Weak<Catalog>>>,
    variables: Cache<Digest, Arc<Variables>>,
    metas: Cache<Digest, Arc<VariantMeta>>,
    objects: Cache<Digest, Objects>,
    parts: Cache<(Digest, Option<Digest>), EncodeOnce>,
}

impl BodyCache {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        let bytes = limits::SHARED_BODIES_BYTES_MAX / 4;
        Self {
            store,
            pinned: Mutex::default(),
            unreplicated: Mutex::default(),
            missing: Mutex::default(),
            missing_added: Notify::new(),
            failing: Mutex::default(),
            grace: Duration::from_secs(limits::UNREFERENCED_BODY_SECS),
            catalogs: Mutex::default(),
            variables: Cache::new(bytes),
            metas: Cache::new(bytes),
            objects: Cache::new(bytes),
            parts: Cache::new(limits::SHARED_PARTS_BYTES_MAX),
        }
    }

    pub(crate) fn with_grace(self, grace: Duration) -> Self {
        Self { grace, ..self }
    }

    pub(crate) fn grace(&self) -> Duration {
        self.grace
    }

    /// Stores bodies durably, pins them and queues them for replication.
    pub(crate) fn put(&self, bodies: &[(Digest, Kind, &[u8])]) -> Result<(), StoreError> {
        self.put_local(bodies)?;
        self.unreplicated.lock().extend(bodies.iter().map(|(digest, ..)| *digest));
        Ok(())
    }

    /// Like [`Self::put`], for the bodies that decisions have made.
    pub(crate) fn put_made(&self, made: &Made) -> Result<(), StoreError> {
        self.put(&Vec::from_iter(made.iter().map(|(digest, (kind, body))| (*digest, stored_kind(*kind), &**body))))
    }

    /// Like [`Self::put`], but does not queue the bodies for replication.
    pub(crate) fn put_local(&self, bodies: &[(Digest, Kind, &[u8])]) -> Result<(), StoreError> {
        // Pin first, so that a body that already exists is not collected in between.
        self.pin(bodies.iter().map(|(digest, ..)| *digest));
        let stored = self.store.put(bodies);
        self.record_disk_write("bodies", stored.is_ok());
        stored
    }

    /// Records whether a disk write of this kind succeeded.
    pub(crate) fn record_disk_write(&self, kind: &'static str, succeeded: bool) {
        let mut failing = self.failing.lock();
        if succeeded {
            failing.remove(kind);
        } else {
            failing.entry(kind).or_insert_with(Instant::now);
        }
    }

    /// Since when some kind of disk write has failed without a success in between.
    pub(crate) fn disk_failing_since(&self) -> Option<Instant> {
        self.failing.lock().values().min().copied()
    }

    /// Protects bodies from garbage collection until the log has had time to reference them.
    pub(crate) fn pin(&self, digests: impl Iterator<Item = Digest>) {
        let now = Instant::now();
        self.pinned.lock().extend(digests.map(|digest| (digest, now)));
    }

    pub(crate) fn take_unreplicated(&self) -> Vec<Digest> {
        std::mem::take(&mut *self.unreplicated.lock()).into_iter().collect()
    }

    /// Requests a body from the other replicas.
    pub(crate) fn mark_missing(&self, digest: Digest) {
        let mut missing = self.missing.lock();
        if missing.len() < limits::MISSING_BODIES_MAX {
            missing.insert(digest);
            self.missing_added.notify_one();
        }
    }

    pub(crate) fn take_missing(&self) -> BTreeSet<Digest> {
        std::mem::take(&mut *self.missing.lock())
    }

    /// Resolves when a body is marked as missing.
    pub(crate) async fn missing_added(&self) {
        self.missing_added.notified().await;
    }

    /// Deletes those of `digests` that are not pinned, and returns their number.
    pub(crate) fn collect(&self, digests: &[Digest], now: Instant) -> Result<usize, StoreError> {
        let mut pinned = self.pinned.lock();
        pinned.retain(|_, at| now.saturating_duration_since(*at) < self.grace);
        let old: Vec<Digest> = digests.iter().filter(|digest| !pinned.contains_key(*digest)).copied().collect();
        // The lock is held during the deletion, so a concurrent `put` stores its body again afterwards.
        self.store.remove(&old)
    }

    /// Drops what has not been read since the last call. Otherwise every hub would in time fill its caches with the
    /// content of earlier commits.
    pub(crate) fn evict_idle(&self) {
        self.variables.evict_idle();
        self.metas.evict_idle();
        self.objects.evict_idle();
        self.parts.evict_idle();
    }

    pub(crate) fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Reads a body. If it is not in the store, requests it from the other replicas and returns `None`.
    pub(crate) fn get(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        // The state does not keep that one alive.
        if *digest == *NO_VARIABLES {
            return Some(Variables::default().encode().into());
        }
        match self.store.get(digest) {
            Ok(None) => {
                self.mark_missing(*digest);
                None
            }
            Ok(found) => found,
            Err(error) => {
                // A failing disk usually shows here first. Callers treat the body as missing and wait.
                error!(%digest, %error, "cannot read a body from the store");
                None
            }
        }
    }

    pub(crate) fn variables(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.variables.get_or(*digest, || {
            let bytes = self.get(digest)?;
            Some((Arc::new(Variables::decode(&bytes).ok()?), bytes.len() * 2))
        })
    }

    pub(crate) fn variant(&self, digest: &Digest) -> Option<Variant> {
        Variant::decode(&self.get(digest)?).ok()
    }

    pub(crate) fn catalog(&self, digest: &Digest) -> Option<Arc<Catalog>> {
        self.decode_catalog(digest)?.ok()
    }

    /// `None` if the body is missing.
    pub(crate) fn decode_catalog(&self, digest: &Digest) -> Option<Result<Arc<Catalog>, serde_json::Error>> {
        if let Some(shared) = self.shared_catalog(digest) {
            return Some(Ok(shared));
        }
        let decoded = Catalog::decode(&self.get(digest)?).map(Arc::new);
        Some(decoded.inspect(|catalog| self.share_catalog(*digest, catalog)))
    }

    /// The catalog, if something else holds it in memory.
    pub(crate) fn shared_catalog(&self, digest: &Digest) -> Option<Arc<Catalog>> {
        self.catalogs.lock().get(digest)?.upgrade()
    }

    pub(crate) fn share_catalog(&self, digest: Digest, catalog: &Arc<Catalog>) {
        let mut catalogs = self.catalogs.lock();
        catalogs.retain(|_, known| known.strong_count() > 0);
        catalogs.insert(digest, Arc::downgrade(catalog));
    }

    pub(crate) fn defects(&self, digest: &Digest) -> Option<Defects> {
        Defects::decode(&self.get(digest)?)
    }

    /// Metadata of a variant's objects.
    pub(crate) fn meta(&self, digest: &Digest) -> Option<Arc<VariantMeta>> {
        self.metas.get_or(*digest, || {
            let variant = self.variant(digest)?;
            let bodies = variant.objects.iter().map(|one| Object::from_body(self.get(one)?).ok());
            let objects = bodies.collect::<Option<Vec<Object>>>()?;
            let meta = VariantMeta::of(&variant.settings, &objects).ok()?;
            let crds = meta.objects.iter().filter_map(|one| one.crd.as_ref()).map(|crd| crd.definition.bytes());
            let bytes = meta.objects.iter().map(|one| 256 + one.uses.len() * 128).chain(crds).sum::<usize>();
            Some((Arc::new(meta), bytes))
        })
    }

    /// A variant encoded for streams, as a difference from `base` if given.
    pub(crate) fn variant_part(&self, digest: Digest, base: Option<Digest>) -> Option<EncodedPart> {
        self.part(digest, base, |bytes| ToSpoke::Variant(VariantPart { digest, base, bytes }))
    }

    /// An object encoded for streams, as a difference from `base` if given.
    pub(crate) fn body_part(&self, digest: Digest, base: Option<Digest>) -> Option<EncodedPart> {
        self.part(digest, base, |bytes| ToSpoke::Body(BodyPart { digest, base, bytes }))
    }

    /// Encodes once, however many streams ask concurrently.
    fn part(
        &self,
        digest: Digest,
        base: Option<Digest>,
        message: impl FnOnce(Arc<[u8]>) -> ToSpoke,
    ) -> Option<EncodedPart> {
        let key = (digest, base);
        let cell = self.parts.get_or(key, || Some((Arc::new(OnceLock::new()), 0)))?;
        let part = cell.get_or_init(|| {
            let bytes = self.get(&digest)?;
            let prefix = match base {
                Some(base) => Some(self.get(&base)?),
                None => None,
            };
            let packed = compress::compress(&bytes, prefix.as_deref()).ok()?;
            let part = to_spoke::encode_shared(&message(packed.into())).ok()?;
            self.parts.resize(&key, part.blob_bytes() + 256);
            Some(part)
        });
        if part.is_none() {
            // Do not cache the failure: the body may arrive later.
            self.parts.remove(&key);
        }
        part.clone()
    }
}

impl Bodies for BodyCache {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.get(digest)
    }

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.variables(digest)
    }
}

impl Variants for BodyCache {
    fn objects(&self, variant: &Digest) -> Option<Objects> {
        self.objects.get_or(*variant, || {
            let meta = self.meta(variant)?;
            // Names without variables substituted are enough: they are the same in all versions of an object.
            let keyed = meta.objects.iter().map(|one| (one.digest, one.identity.to_string()));
            let out: Vec<(Digest, String)> = keyed.collect();
            let bytes = out.iter().map(|(_, key)| key.len() + 96).sum::<usize>() + 64;
            Some((Arc::new(out), bytes))
        })
    }
}

pub(crate) fn stored_kind(kind: BodyKind) -> Kind {
    match kind {
        BodyKind::Variant => Kind::Variant,
        BodyKind::Variables => Kind::Variables,
        BodyKind::Identities => Kind::Identities,
        BodyKind::Defects => Kind::Catalog,
    }
}

/// The memory overhead of one cache entry.
const ENTRY_BYTES: usize = 160;

/// An LRU cache with a limit in bytes.
struct Cache<K, V> {
    bytes_max: usize,
    state: Mutex<CacheState<K, V>>,
}

struct CacheState<K, V> {
    entries: LruCache<K, CacheEntry<V>>,
    bytes: usize,
}

struct CacheEntry<V> {
    value: V,
    bytes: usize,
    /// Whether it has not been read since the last [`Cache::evict_idle`].
    is_idle: bool,
}

impl<K: Hash + Eq + Copy, V: Clone> Cache<K, V> {
    fn new(bytes_max: usize) -> Self {
        Self { bytes_max, state: Mutex::new(CacheState { entries: LruCache::unbounded(), bytes: 0 }) }
    }

    /// Calls `make` on a miss, without holding the lock. If two callers race, the first value is kept.
    fn get_or(&self, key: K, make: impl FnOnce() -> Option<(V, usize)>) -> Option<V> {
        if let Some(value) = self.state.lock().get(&key) {
            return Some(value);
        }
        let (value, bytes) = make()?;
        let mut state = self.state.lock();
        if let Some(value) = state.get(&key) {
            return Some(value);
        }
        state.insert(key, value.clone(), bytes, self.bytes_max);
        Some(value)
    }

    /// Updates the size of a value that has grown.
    fn resize(&self, key: &K, bytes: usize) {
        let mut state = self.state.lock();
        if let Some(value) = state.remove(key) {
            state.insert(*key, value, bytes, self.bytes_max);
        }
    }

    fn remove(&self, key: &K) {
        self.state.lock().remove(key);
    }

    fn evict_idle(&self) {
        let mut state = self.state.lock();
        while state.entries.peek_lru().is_some_and(|(_, entry)| entry.is_idle) {
            state.evict_oldest();
        }
        state.entries.iter_mut().for_each(|(_, entry)| entry.is_idle = true);
    }
}

impl<K: Hash + Eq, V: Clone> CacheState<K, V> {
    fn get(&mut self, key: &K) -> Option<V> {
        let entry = self.entries.get_mut(key)?;
        entry.is_idle = false;
        Some(entry.value.clone())
    }

    fn evict_oldest(&mut self) {
        self.bytes -= self.entries.pop_lru().map_or(0, |(_, entry)| entry.bytes);
    }

    /// Inserts a new key and evicts down to `bytes_max`. The new entry stays whatever its size, because it is in use.
    fn insert(&mut self, key: K, value: V, bytes: usize, bytes_max: usize) {
        self.bytes += bytes + ENTRY_BYTES;
        self.entries.put(key, CacheEntry { value, bytes: bytes + ENTRY_BYTES, is_idle: false });
        while self.bytes > bytes_max && self.entries.len() > 1 {
            self.evict_oldest();
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        let CacheEntry { value, bytes, .. } = self.entries.pop(key)?;
        self.bytes -= bytes;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_least_recently_used() {
        let cache = Cache::new(3 * (100 + ENTRY_BYTES));
        let insert = |key: u32| cache.get_or(key, || Some((key, 100)));
        for key in [1, 2, 3] {
            assert_eq!(insert(key), Some(key));
        }
        assert_eq!(cache.get_or(1, || None), Some(1), "a hit refreshes the entry");
        insert(4);
        assert_eq!(cache.get_or(2, || None), None, "the oldest entry was evicted");
        for key in [1, 3, 4] {
            assert_eq!(cache.get_or(key, || None), Some(key));
        }
    }

    #[test]
    fn evicts_what_was_not_read_for_a_whole_interval() {
        let cache = Cache::new(1_000);
        for key in [1, 2, 3] {
            cache.get_or(key, || Some((key, 10)));
        }
        cache.evict_idle();
        assert_eq!(cache.get_or(2, || None), Some(2));
        cache.evict_idle();
        assert_eq!(cache.state.lock().bytes, 10 + ENTRY_BYTES);
        assert_eq!([1, 2, 3].map(|key| cache.get_or(key, || None)), [None, Some(2), None]);
    }

    #[test]
    fn evicts_when_a_value_grows() {
        let cache = Cache::new(1_000);
        for key in [1, 2, 3] {
            cache.get_or(key, || Some((key, 0)));
        }
        cache.resize(&3, 900);
        assert_eq!(cache.get_or(3, || None), Some(3));
        assert_eq!(cache.get_or(1, || None), None);
        assert_eq!(cache.state.lock().bytes, 900 + ENTRY_BYTES);
    }
}
