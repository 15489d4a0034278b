//! Counts and times one client's requests from an API server's audit log.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use tests_tools::Cluster;
use tests_tools::audit::Entry;

use super::content::PREFIX;

/// The prefix of the spoke's User-Agent.
pub(super) const SPOKE: &str = "drover-spoke/";

/// The current time in the audit log's format.
pub(super) fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string()
}

/// Path of a request, without its query.
pub(super) fn path(uri: &str) -> &str {
    uri.split('?').next().unwrap_or_default()
}

/// A request for a bundle's object, which the reference replays.
pub(super) struct Call {
    /// Path and query.
    pub(super) uri: String,
    /// True for an apply or dry run, false for a get.
    pub(super) is_apply: bool,
}

/// Requests in audit log order.
pub(super) struct Requests(Vec<Entry>);

impl Requests {
    /// The requests with this User-Agent prefix that arrived at or after `moment`.
    pub(super) fn since(cluster: &Cluster, agent: &str, moment: &str) -> Result<Self> {
        let mut entries = cluster.audit()?;
        entries.retain(|entry| entry.user_agent.starts_with(agent) && entry.at.as_str() >= moment);
        Ok(Self(entries))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The number of Lease renewals.
    pub(super) fn renewals(&self) -> usize {
        self.0.iter().filter(|entry| is_renewal(entry)).count()
    }

    /// Whether all requests are those of an idle spoke: Lease renewals, watches and gets of single objects.
    pub(super) fn is_idle(&self) -> bool {
        self.0.iter().all(|entry| is_renewal(entry) || entry.verb == "watch" || is_object_get(entry))
    }

    /// Applies, without dry-runs.
    pub(super) fn applies(&self) -> usize {
        self.0.iter().filter(|entry| is_apply(entry) && !is_dry(entry)).count()
    }

    /// All gets, dry runs and applies of objects, in order of arrival.
    pub(super) fn calls(&self) -> Vec<Call> {
        let mut calls: Vec<&Entry> = self.0.iter().filter(|entry| is_apply(entry) || is_object_get(entry)).collect();
        calls.sort_by(|one, other| one.at.cmp(&other.at));
        calls.into_iter().map(|entry| Call { uri: entry.uri.clone(), is_apply: is_apply(entry) }).collect()
    }

    /// The time from the first get, dry run or apply to the last.
    pub(super) fn duration(&self) -> Result<Duration> {
        let about = self.0.iter().filter(|entry| is_apply(entry) || is_object_get(entry));
        let mut times = about.map(|entry| entry.at.as_str());
        let first = times.clone().min().context("the audit log has no object requests")?;
        let last = times.by_ref().max().context("the audit log has no object requests")?;
        let (first, last): (jiff::Timestamp, jiff::Timestamp) = (first.parse()?, last.parse()?);
        Ok(last.duration_since(first).try_into()?)
    }

    /// Path and query of each watch, by path.
    pub(super) fn watches(&self) -> Vec<String> {
        let watches = self.0.iter().filter(|entry| entry.verb == "watch");
        let by_path: BTreeMap<&str, &str> = watches.map(|entry| (path(&entry.uri), entry.uri.as_str())).collect();
        by_path.into_values().map(str::to_owned).collect()
    }

    /// Counts by verb and resource. Bundle objects are counted together, and failed requests separately.
    pub(super) fn counts(&self) -> String {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for entry in &self.0 {
            *counts.entry(category(entry)).or_default() += 1;
        }
        let all: Vec<String> = counts.into_iter().map(|(label, count)| format!("{count} {label}")).collect();
        if all.is_empty() { "none".to_owned() } else { all.join(", ") }
    }
}

fn category(entry: &Entry) -> String {
    if is_apply(entry) && is_ok(entry) {
        return if is_dry(entry) { "dry-runs".to_owned() } else { "applies".to_owned() };
    }
    if is_object_get(entry) {
        let found = if is_ok(entry) { "" } else { " (not found)" };
        return format!("object gets{found}");
    }
    let resource = if entry.resource.is_empty() { path(&entry.uri) } else { &entry.resource };
    let refused = if is_ok(entry) { String::new() } else { format!(" ({})", entry.code) };
    format!("{} {resource}{refused}", entry.verb)
}

fn is_ok(entry: &Entry) -> bool {
    entry.code < 300
}

fn is_renewal(entry: &Entry) -> bool {
    entry.resource == "leases" && entry.verb == "update" && is_ok(entry)
}

fn is_object_get(entry: &Entry) -> bool {
    entry.verb == "get" && entry.name.starts_with(PREFIX)
}

/// Only server-side applies use `force`. The name check excludes the spoke's own records.
fn is_apply(entry: &Entry) -> bool {
    entry.verb == "patch" && entry.uri.contains("force=true") && entry.name.starts_with(PREFIX)
}

fn is_dry(entry: &Entry) -> bool {
    entry.uri.contains("dryRun=All")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn entry(verb: &str, resource: &str, uri: &str, at: &str, code: u16) -> Entry {
        let text = str::to_owned;
        Entry { verb: text(verb), resource: text(resource), uri: text(uri), at: text(at), code, ..Entry::default() }
    }

    #[test]
    fn classifies_requests() {
        let about = |verb, uri, at, code| Entry { name: "object-1".into(), ..entry(verb, "secrets", uri, at, code) };
        let requests = Requests(vec![
            about("patch", "/a?fieldManager=m&force=true&dryRun=All", "2026-01-01T00:00:01.600000Z", 200),
            about("patch", "/a?fieldManager=m&force=true", "2026-01-01T00:00:02.750000Z", 201),
            about("patch", "/b?fieldManager=m&force=true", "2026-01-01T00:00:02.700000Z", 409),
            about("get", "/a", "2026-01-01T00:00:01.500000Z", 404),
            entry("patch", "secrets", "/l?fieldManager=m&force=true", "2026-01-01T00:00:01.000000Z", 200),
            entry("update", "leases", "/l", "2026-01-01T00:00:09.000000Z", 200),
            entry("watch", "roles", "/roles?watch=true&resourceVersion=1", "2026-01-01T00:00:00.000000Z", 200),
            entry("watch", "roles", "/roles?watch=true&resourceVersion=2", "2026-01-01T00:00:03.000000Z", 200),
            entry("get", "", "/api", "2026-01-01T00:00:03.000000Z", 200),
        ]);
        assert_eq!(
            requests.counts(),
            "1 applies, 1 dry-runs, 1 get /api, 1 object gets (not found), 1 patch secrets, \
             1 patch secrets (409), 1 update leases, 2 watch roles"
        );
        assert_eq!(requests.duration().unwrap(), Duration::from_millis(1250));
        assert_eq!((requests.renewals(), requests.applies()), (1, 2));
        let calls: Vec<_> = requests.calls().into_iter().map(|call| (call.uri, call.is_apply)).collect();
        let expected = [
            ("/a", false),
            ("/a?fieldManager=m&force=true&dryRun=All", true),
            ("/b?fieldManager=m&force=true", true),
            ("/a?fieldManager=m&force=true", true),
        ];
        assert_eq!(calls, expected.map(|(uri, is_apply)| (uri.to_owned(), is_apply)));
        assert_eq!(requests.watches(), ["/roles?watch=true&resourceVersion=2"]);
        assert!(Requests(Vec::new()).duration().is_err());
    }

    #[test]
    fn idle_spoke_writes_only_its_lease() {
        let of = |verb, resource, uri| entry(verb, resource, uri, "2026-01-01T00:00:01.000000Z", 200);
        let (renewal, watch) = (of("update", "leases", "/l"), of("watch", "roles", "/roles?watch=true"));
        assert!(Requests(vec![renewal.clone(), watch]).is_idle());
        for other in [of("list", "roles", "/roles"), of("patch", "configmaps", "/drover-status"), of("get", "", "/api")]
        {
            assert!(!Requests(vec![renewal.clone(), other]).is_idle());
        }
    }
}
