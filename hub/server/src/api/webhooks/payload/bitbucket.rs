//! Parses the webhooks of Bitbucket Cloud and Bitbucket Data Center, which differ in their event keys.

use hyper::HeaderMap;
use serde::Deserialize;

use super::{Event, Push, Repository, parse};

const EVENT_KEY: &str = "x-event-key";

#[derive(Deserialize)]
struct CloudPayload {
    repository: CloudRepository,
    push: CloudPush,
}

#[derive(Deserialize)]
struct CloudRepository {
    /// `WORKSPACE/SLUG`.
    full_name: String,
}

#[derive(Deserialize)]
struct CloudPush {
    changes: Vec<CloudChange>,
}

#[derive(Deserialize)]
struct CloudChange {
    /// Null if the ref was deleted.
    new: Option<CloudRef>,
    old: Option<CloudRef>,
}

#[derive(Deserialize)]
struct CloudRef {
    #[serde(rename = "type")]
    kind: String,
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DataCenterPayload {
    repository: DataCenterRepository,
    changes: Vec<DataCenterChange>,
    /// Set by a mirror, which then lists no changes.
    #[serde(default)]
    ref_limit_exceeded: bool,
}

#[derive(Deserialize)]
struct DataCenterRepository {
    slug: String,
    project: Project,
}

#[derive(Deserialize)]
struct Project {
    /// `~USER` for a personal repository.
    key: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DataCenterChange {
    ref_id: String,
}

/// Whether this is Data Center's connection test. Cloud has none.
pub(in crate::api::webhooks) fn is_ping(headers: &HeaderMap) -> bool {
    headers.get(EVENT_KEY).is_some_and(|key| key == "diagnostics:ping")
}

pub(super) fn read(headers: &HeaderMap, body: &[u8]) -> Result<Event, String> {
    match headers.get(EVENT_KEY).and_then(|key| key.to_str().ok()).ok_or("the header X-Event-Key is missing")? {
        _ if is_ping(headers) => Ok(Event::Ping),
        "repo:push" => parse(body).map(cloud),
        "repo:refs_changed" | "mirror:repo_synchronized" => parse(body).map(data_center),
        other => Ok(Event::Other(other.to_owned())),
    }
}

fn cloud(CloudPayload { repository, push }: CloudPayload) -> Event {
    let refs = push.changes.into_iter().filter_map(|change| change.new.or(change.old));
    let refs = refs.map(|CloudRef { kind, name }| match kind.as_str() {
        "tag" | "annotated_tag" => format!("refs/tags/{name}"),
        _ => format!("refs/heads/{name}"),
    });
    // The payload has no clone URL.
    let repositories = Repository::of(&format!("https://bitbucket.org/{}", repository.full_name)).into_iter().collect();
    Event::Push(Push { repositories, refs: refs.collect(), ..Push::default() })
}

/// Not every version sends clone URLs, but those of the server and of its mirrors all end in `PROJECT/SLUG`.
fn data_center(DataCenterPayload { repository, changes, ref_limit_exceeded }: DataCenterPayload) -> Event {
    Event::Push(Push {
        path_suffix: Some(format!("{}/{}", repository.project.key, repository.slug)),
        refs: changes.into_iter().map(|change| change.ref_id).collect(),
        omits_refs: ref_limit_exceeded,
        ..Push::default()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn event(key: &str, body: &str) -> Result<Event, String> {
        let mut headers = HeaderMap::new();
        headers.insert(EVENT_KEY, key.parse().unwrap());
        read(&headers, body.as_bytes())
    }

    fn push(key: &str, body: &str) -> Push {
        let Ok(Event::Push(push)) = event(key, body) else { panic!("not a push: {:?}", event(key, body)) };
        push
    }

    fn assert_matches(push: &Push, urls: &[(&str, bool)]) {
        for (url, expected) in urls {
            assert_eq!(push.is_to(&Repository::of(url).unwrap()), *expected, "{url}");
        }
    }

    #[test]
    fn parses_a_push_to_bitbucket_cloud() {
        let body = r#"{"repository": {"full_name": "acme/fleet", "name": "The Fleet", "scm": "git",
                "links": {"html": {"href": "https://bitbucket.org/acme/fleet"}}},
            "push": {"changes": [
                {"new": {"type": "branch", "name": "main", "target": {"hash": "b0"}},
                 "old": {"type": "branch", "name": "main"}, "forced": false},
                {"new": {"type": "tag", "name": "v1"}, "old": null, "created": true},
                {"new": null, "old": {"type": "branch", "name": "feature/x"}, "closed": true}]}}"#;
        let push = push("repo:push", body);
        assert_eq!(push.refs, ["refs/heads/main", "refs/tags/v1", "refs/heads/feature/x"]);
        let urls = [
            ("https://bitbucket.org/acme/fleet.git", true),
            ("git@bitbucket.org:acme/fleet.git", true),
            ("ssh://git@altssh.bitbucket.org:443/acme/fleet.git", true),
            ("https://github.com/acme/fleet.git", false),
        ];
        assert_matches(&push, &urls);
    }

    #[test]
    fn parses_a_push_to_bitbucket_data_center() {
        let body = r#"{"eventKey": "repo:refs_changed",
            "repository": {"slug": "fleet", "name": "The Fleet", "project": {"key": "OPS", "name": "Operations"}},
            "changes": [{"ref": {"id": "refs/heads/main", "displayId": "main", "type": "BRANCH"},
                "refId": "refs/heads/main", "fromHash": "a0", "toHash": "b0", "type": "UPDATE"}]}"#;
        let found = push("repo:refs_changed", body);
        assert!(found.refs == ["refs/heads/main"] && !found.omits_refs, "{found:?}");
        let urls = [
            ("https://git.example.com/scm/ops/fleet.git", true),
            ("https://example.com/bitbucket/scm/OPS/fleet.git", true),
            ("ssh://git@ssh.example.com:7999/ops/fleet.git", true),
            ("https://git.example.com/scm/devops/fleet.git", false),
            ("https://git.example.com/scm/ops/fleet-2.git", false),
        ];
        assert_matches(&found, &urls);
        let mirrored = r#"{"refLimitExceeded": true, "changes": [],
            "repository": {"slug": "fleet", "project": {"key": "~ADA"}}}"#;
        let found = push("mirror:repo_synchronized", mirrored);
        assert!(found.omits_refs);
        assert_matches(&found, &[("https://mirror.example.com/scm/main/~ada/fleet.git", true)]);
    }

    #[test]
    fn recognizes_other_events_and_rejects_invalid_payloads() {
        assert_eq!(event("diagnostics:ping", r#"{"test": true}"#), Ok(Event::Ping));
        assert_eq!(event("pr:opened", "{}"), Ok(Event::Other("pr:opened".into())));
        assert!(event("repo:push", "{}").unwrap_err().contains("invalid JSON"));
        assert!(read(&HeaderMap::new(), b"{}").unwrap_err().contains("X-Event-Key"));
    }
}
