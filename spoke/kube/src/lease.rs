//! Leader election on a Lease, so that only one spoke acts in a cluster.
//!
//! Another holder's Lease expires by this process's monotonic clock, counted from the last observed change. The clocks
//! of different machines therefore need not agree.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use http::Method;
use k8s_openapi::jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use spoke_core::port::{Failure, SYSTEM_NAMESPACE};

use crate::api::{Call, JSON};
use crate::cluster::Inner;
use crate::failure::{Error, Subject};

const NAME: &str = "drover-spoke";
/// Annotation that identifies the process that last wrote the Lease.
const PROCESS: &str = "drover.dev/process";
const COLLECTION_PATH: &str = "/apis/coordination.k8s.io/v1/namespaces/drover-system/leases";

#[derive(Default)]
pub(crate) struct Lease {
    /// The Lease as we last wrote it. Its resourceVersion lets the next renewal be a single conditional update.
    last_written: Mutex<Option<Json>>,
    /// Distinguishes this process from one that runs on a copy of its directory and so has the same holder name.
    process: OnceLock<String>,
    /// Whether this process has held the Lease and not released it.
    has_held: AtomicBool,
    /// resourceVersion of our last confirmed write.
    last_version: AtomicU64,
    /// The other holder's Lease, and when we first saw that version.
    observed: Mutex<Option<Observed>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Observed {
    resource_version: String,
    at: Instant,
}

impl Lease {
    /// Acquires or renews the Lease, or releases it if `secs` is 0. Returns false while another spoke holds it.
    pub(crate) async fn renew(&self, inner: &Inner, holder: &str, secs: u32) -> Result<bool, Failure> {
        // Take the cached copy: if this write fails, the copy may be stale.
        let cached = self.last_written.lock().take().filter(|cached| cached["spec"]["holderIdentity"] == holder);
        if let Some(cached) = cached {
            match self.write(inner, Some(&cached), holder, secs).await {
                // It has changed since our last write; read it to find the current holder.
                Err(error) if error.is_code(409) || error.is_code(404) => {}
                Err(error) => return Err(error.failure(&subject("update"))),
                Ok(()) => return Ok(true),
            }
        }
        let found = match inner.lease_api.call(Call::get(lease_path())).await {
            Ok(found) => Some(found),
            Err(error) if error.is_missing_object(&subject("get")) => None,
            Err(error) => return Err(error.failure(&subject("get"))),
        };
        if self.has_held.load(Ordering::Relaxed) && (self.is_restored(found.as_ref()) || inner.is_replaced().await?) {
            // The cluster was restored from a backup or replaced, so our state is stale. Report the Lease as lost,
            // which forces a full reload when it is next acquired.
            self.has_held.store(false, Ordering::Relaxed);
            return Ok(false);
        }
        if let Some(found) = &found
            && !self.may_take(found, holder, Instant::now())
        {
            return Ok(false);
        }
        let verb = if found.is_some() { "update" } else { "create" };
        match self.write(inner, found.as_ref(), holder, secs).await {
            Ok(()) => Ok(true),
            // Another spoke was faster, or the Lease was just deleted. The next attempt will show which.
            Err(error) if error.is_code(409) => Ok(false),
            Err(error) => Err(error.failure(&subject(verb))),
        }
    }

    async fn write(&self, inner: &Inner, found: Option<&Json>, holder: &str, secs: u32) -> Result<(), Error> {
        let mut body = manifest(found, holder, secs, &Timestamp::now());
        body["metadata"]["annotations"][PROCESS] = self.process().into();
        let (verb, method, path) = match found {
            Some(_) => ("update", Method::PUT, lease_path()),
            None => ("create", Method::POST, COLLECTION_PATH.to_owned()),
        };
        let written = inner.in_system_namespace(&inner.lease_api, &subject(verb), method, &path, JSON, &body).await?;
        self.last_version.store(version(&written).unwrap_or(0), Ordering::Relaxed);
        *self.last_written.lock() = Some(written);
        self.has_held.store(secs > 0, Ordering::Relaxed);
        Ok(())
    }

    fn process(&self) -> &str {
        self.process.get_or_init(|| format!("{:016x}", rand::random::<u64>()))
    }

    /// Whether the Lease is older than our last write, which means that the cluster was restored to an earlier state.
    fn is_restored(&self, found: Option<&Json>) -> bool {
        found.and_then(version).is_some_and(|found| found < self.last_version.load(Ordering::Relaxed))
    }

    /// Whether the Lease is ours, is free, or has not been renewed for its full duration.
    fn may_take(&self, found: &Json, holder: &str, now: Instant) -> bool {
        let spec = &found["spec"];
        let current_holder = spec["holderIdentity"].as_str().unwrap_or_default();
        let mut observed = self.observed.lock();
        // A starting process takes over from its predecessor with the same holder name. Once it has held the Lease,
        // another writer with that name must be a copy. Of the two, the one that started last wins.
        let writer = found["metadata"]["annotations"][PROCESS].as_str();
        let is_copy = self.has_held.load(Ordering::Relaxed) && writer.is_some_and(|writer| writer != self.process());
        if current_holder.is_empty() || current_holder == holder && !is_copy {
            *observed = None;
            return true;
        }
        let version = found["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        let duration = Duration::from_secs(spec["leaseDurationSeconds"].as_u64().unwrap_or(0));
        match &*observed {
            Some(before) if before.resource_version == version => now.duration_since(before.at) >= duration,
            _ => {
                *observed = Some(Observed { resource_version: version.into(), at: now });
                false
            }
        }
    }
}

fn version(lease: &Json) -> Option<u64> {
    lease["metadata"]["resourceVersion"].as_str()?.parse().ok()
}

fn lease_path() -> String {
    format!("{COLLECTION_PATH}/{NAME}")
}

fn subject(verb: &'static str) -> Subject {
    Subject {
        verb,
        resource: "leases.coordination.k8s.io".into(),
        namespace: SYSTEM_NAMESPACE.into(),
        name: NAME.into(),
    }
}

/// The desired Lease. The resourceVersion from `found` makes the update conditional.
fn manifest(found: Option<&Json>, holder: &str, secs: u32, now: &Timestamp) -> Json {
    let now = now.strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string();
    let mut body = found.cloned().unwrap_or_else(|| {
        json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {"name": NAME, "namespace": SYSTEM_NAMESPACE}, "spec": {},
        })
    });
    let spec = &mut body["spec"];
    if secs == 0 {
        // The API server rejects a duration of 0. A Lease without a holder is free whatever its duration.
        spec["holderIdentity"] = "".into();
        return body;
    }
    if spec["holderIdentity"] != holder {
        let transitions = spec["leaseTransitions"].as_u64();
        spec["leaseTransitions"] = transitions.map_or(0, |n| n.saturating_add(1)).into();
        spec["acquireTime"] = now.as_str().into();
        spec["holderIdentity"] = holder.into();
    }
    spec["leaseDurationSeconds"] = secs.into();
    spec["renewTime"] = now.into();
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held(version: &str) -> Json {
        json!({"metadata": {"resourceVersion": version}, "spec": {"holderIdentity": "a", "leaseDurationSeconds": 10}})
    }

    #[test]
    fn takes_over_only_after_full_duration_without_renewal() {
        let (lease, start) = (Lease::default(), Instant::now());
        let after = |secs| start + Duration::from_secs(secs);
        assert!(lease.may_take(&held("1"), "a", start));
        assert!(!lease.may_take(&held("1"), "b", start));
        assert!(!lease.may_take(&held("1"), "b", after(9)));
        assert!(!lease.may_take(&held("2"), "b", after(11)));
        assert!(!lease.may_take(&held("2"), "b", after(20)));
        assert!(lease.may_take(&held("2"), "b", after(21)));
    }

    #[test]
    fn newer_process_wins_when_holder_names_are_equal() {
        let (first, second, start) = (Lease::default(), Lease::default(), Instant::now());
        let written = |by: &Lease, version: &str| {
            let mut lease = held(version);
            lease["metadata"]["annotations"] = json!({PROCESS: by.process()});
            lease
        };
        assert!(second.may_take(&written(&first, "1"), "a", start), "a restarted process takes over");
        first.has_held.store(true, Ordering::Relaxed);
        second.has_held.store(true, Ordering::Relaxed);
        assert!(first.may_take(&written(&first, "2"), "a", start), "the response to its own write was lost");
        assert!(!first.may_take(&written(&second, "3"), "a", start), "a copy has started");
        assert!(second.may_take(&written(&second, "3"), "a", start));
        assert!(
            first.may_take(&written(&second, "3"), "a", start + Duration::from_secs(11)),
            "the copy has stopped renewing"
        );
    }

    #[test]
    fn detects_restored_cluster_by_resource_version() {
        let lease = Lease { last_version: 10.into(), ..Lease::default() };
        assert!(lease.is_restored(Some(&held("9"))));
        assert!(!lease.is_restored(Some(&held("10"))) && !lease.is_restored(Some(&held("11"))));
        assert!(!lease.is_restored(None), "a deleted Lease is not a restore");
    }

    #[test]
    fn manifest_sets_new_holder() {
        let body = manifest(Some(&held("1")), "b", 15, &Timestamp::UNIX_EPOCH);
        assert_eq!(body["spec"]["holderIdentity"], "b");
        assert_eq!(body["spec"]["renewTime"], "1970-01-01T00:00:00.000000Z");
        assert_eq!(body["metadata"]["resourceVersion"], "1");
    }

    #[test]
    fn released_lease_has_no_holder() {
        let body = manifest(Some(&held("1")), "a", 0, &Timestamp::UNIX_EPOCH);
        assert_eq!(body["spec"], json!({"holderIdentity": "", "leaseDurationSeconds": 10}));
        assert!(Lease::default().may_take(&body, "b", Instant::now()));
    }
}
