//! Reads kube-apiserver's audit log, so that tests can assert on the requests that were made.

use std::collections::HashMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

/// One request. Fields that do not apply, such as the namespace of a node, are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// Arrival time, RFC 3339 with microseconds.
    pub at: String,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, …
    pub verb: String,
    /// The API group; empty for the core group.
    pub group: String,
    /// The plural name: `deployments`.
    pub resource: String,
    /// For example `status` in `deployments/status`.
    pub subresource: String,
    pub namespace: String,
    /// Empty for list and create requests.
    pub name: String,
    /// `admin` for a test's kubeconfig, otherwise the name of a component.
    pub user: String,
    pub user_agent: String,
    /// Path and query.
    pub uri: String,
    /// The HTTP status.
    pub code: u16,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    #[serde(rename = "auditID")]
    audit_id: String,
    request_received_timestamp: String,
    verb: String,
    #[serde(rename = "requestURI")]
    request_uri: String,
    user: User,
    #[serde(default)]
    user_agent: String,
    object_ref: Option<ObjectRef>,
    response_status: Option<ResponseStatus>,
}

#[derive(Deserialize)]
struct User {
    #[serde(default)]
    username: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ObjectRef {
    api_group: String,
    resource: String,
    subresource: String,
    namespace: String,
    name: String,
}

#[derive(Deserialize)]
struct ResponseStatus {
    #[serde(default)]
    code: u16,
}

impl From<Event> for Entry {
    fn from(event: Event) -> Self {
        let object = event.object_ref.unwrap_or_default();
        Self {
            at: event.request_received_timestamp,
            verb: event.verb,
            group: object.api_group,
            resource: object.resource,
            subresource: object.subresource,
            namespace: object.namespace,
            name: object.name,
            user: event.user.username,
            user_agent: event.user_agent,
            uri: event.request_uri,
            code: event.response_status.map_or(0, |status| status.code),
        }
    }
}

/// The requests in an audit log, each once and in log order. Reads incrementally.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    entries: Vec<Entry>,
    /// Index into `entries` by audit ID. A watch is logged twice, when it starts and when it ends.
    index_by_id: HashMap<String, usize>,
    bytes: u64,
    lines: usize,
}

impl Audit {
    /// Reads new entries and returns all of them. A missing log is empty.
    pub(crate) fn follow(&mut self, path: &Path) -> Result<&[Entry]> {
        if path.exists() {
            self.read(path).with_context(|| format!("in the audit log {}", path.display()))?;
        }
        Ok(&self.entries)
    }

    fn read(&mut self, path: &Path) -> Result<()> {
        let mut log = File::open(path)?;
        log.seek(SeekFrom::Start(self.bytes))?;
        let mut text = String::new();
        log.read_to_string(&mut text)?;
        self.parse(&text)
    }

    fn parse(&mut self, text: &str) -> Result<()> {
        for line in text.split_inclusive('\n') {
            // The last line may still be incomplete.
            let Some(event) = line.strip_suffix('\n') else { break };
            self.lines += 1;
            self.bytes += line.len() as u64;
            // A killed apiserver can leave a partial line that its successor appends to. Quotes inside strings are
            // escaped, so the last match is the start of the last event.
            let event = &event[event.rfind(r#"{"kind":"Event""#).unwrap_or_default()..];
            let event: Event =
                serde_json::from_str(event).with_context(|| format!("line {} is not an audit event", self.lines))?;
            if let Some(index) = self.index_by_id.get(&event.audit_id) {
                self.entries[*index] = event.into();
            } else {
                self.index_by_id.insert(event.audit_id.clone(), self.entries.len());
                self.entries.push(event.into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn line(id: &str, verb: &str, code: u16) -> String {
        format!(
            r#"{{"kind":"Event","auditID":"{id}","verb":"{verb}","requestURI":"/api/v1/pods","user":{{"username":"admin"}},"objectRef":{{"resource":"pods","apiVersion":"v1"}},"responseStatus":{{"code":{code}}},"requestReceivedTimestamp":"2026-01-01T00:00:00.000000Z"}}"#
        )
    }

    #[test]
    fn a_watch_counts_once_and_partial_lines_are_skipped() {
        let (watch, list) = (line("a", "watch", 200), line("b", "list", 200));
        let text = format!("{watch}\n{}{list}\n{watch}\n{}", &watch[..50], &list[..20]);
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut audit = Audit::default();
        // The result is the same wherever the reads split the log.
        for end in [0, 10, watch.len() + 1, watch.len() + 60, text.len(), text.len()] {
            std::fs::write(log.path(), &text[..end]).unwrap();
            audit.follow(log.path()).unwrap();
        }
        let seen: Vec<_> = audit.entries.iter().map(|entry| (entry.verb.as_str(), entry.resource.as_str())).collect();
        assert_eq!(seen, [("watch", "pods"), ("list", "pods")]);
    }
}
