//! Parses the repository and refs out of a webhook payload, without I/O.

mod azure_devops;
pub(super) mod bitbucket;

use hyper::HeaderMap;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::repository::Repository;
use super::verify::Provider;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Event {
    Ping,
    Push(Push),
    /// An event that changes no ref.
    Other(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Push {
    /// The repository under each of its URLs.
    pub(super) repositories: Vec<Repository>,
    /// The end of the repository's path on any host, from a server that may not send its URLs.
    pub(super) path_suffix: Option<String>,
    /// Full ref names, starting with `refs/`.
    pub(super) refs: Vec<String>,
    /// More refs changed than the server lists.
    pub(super) omits_refs: bool,
    pub(super) default_branch: Option<String>,
}

impl Push {
    pub(super) fn is_to(&self, repository: &Repository) -> bool {
        self.repositories.contains(repository) || self.path_suffix.as_ref().is_some_and(|end| repository.ends_with(end))
    }
}

#[derive(Deserialize)]
struct Payload {
    #[serde(default, rename = "ref")]
    reference: Option<String>,
    /// `branch` or `tag`, in create and delete events of GitHub and Gitea.
    ref_type: Option<String>,
    /// Set by GitLab system hooks, which report several refs at once.
    #[serde(default)]
    refs: Vec<String>,
    object_kind: Option<String>,
    event_name: Option<String>,
    #[serde(default)]
    repository: RepositoryUrls,
    #[serde(default)]
    project: RepositoryUrls,
}

/// The fields in which the providers send a repository's URLs.
#[derive(Default, Deserialize)]
struct RepositoryUrls {
    clone_url: Option<String>,
    ssh_url: Option<String>,
    html_url: Option<String>,
    git_url: Option<String>,
    http_url: Option<String>,
    web_url: Option<String>,
    git_http_url: Option<String>,
    git_ssh_url: Option<String>,
    default_branch: Option<String>,
}

impl RepositoryUrls {
    fn urls(&self) -> impl Iterator<Item = &str> {
        let all = [
            &self.clone_url,
            &self.ssh_url,
            &self.html_url,
            &self.git_url,
            &self.http_url,
            &self.web_url,
            &self.git_http_url,
            &self.git_ssh_url,
        ];
        all.into_iter().filter_map(Option::as_deref)
    }
}

/// Parses an authenticated webhook. Error messages never contain payload content.
pub(super) fn read(provider: Provider, headers: &HeaderMap, body: &[u8]) -> Result<Event, String> {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let event_header = match provider {
        Provider::Github => header("x-github-event"),
        Provider::Gitea => header("x-gitea-event").or_else(|| header("x-forgejo-event")),
        Provider::Gitlab => None,
        Provider::Bitbucket => return bitbucket::read(headers, body),
        Provider::AzureDevops => return azure_devops::read(body),
        Provider::Registry => return Err("a registry sends no Git events".into()),
    };
    if event_header.as_deref() == Some("ping") {
        return Ok(Event::Ping);
    }
    let payload: Payload = parse(body)?;
    let kind = match provider {
        Provider::Gitlab => payload.object_kind.clone().or_else(|| payload.event_name.clone()),
        _ => event_header,
    };
    let kind = kind.ok_or("the event type is missing from the headers and the body")?;
    let refs = match (kind.as_str(), payload.ref_type.as_deref(), payload.reference) {
        ("push" | "tag_push", _, Some(full)) => vec![full],
        ("create" | "delete", Some("branch"), Some(name)) => vec![format!("refs/heads/{name}")],
        ("create" | "delete", Some("tag"), Some(name)) => vec![format!("refs/tags/{name}")],
        ("repository_update", ..) => payload.refs,
        ("push" | "tag_push" | "create" | "delete", ..) => return Err("the push event has no ref".into()),
        _ => return Ok(Event::Other(kind)),
    };
    let names = [&payload.repository, &payload.project];
    let mut repositories: Vec<Repository> =
        names.iter().flat_map(|one| one.urls()).filter_map(Repository::of).collect();
    repositories.sort();
    repositories.dedup();
    if repositories.is_empty() {
        return Err("the push event has no repository URL".into());
    }
    let default_branch = payload.repository.default_branch.or(payload.project.default_branch);
    Ok(Event::Push(Push { repositories, refs, default_branch, ..Push::default() }))
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        format!("invalid JSON for a push event (line {line}, column {column})")
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn event(provider: Provider, name: &str, body: &str) -> Result<Event, String> {
        let mut headers = HeaderMap::new();
        let header = match provider {
            Provider::Github => "x-github-event",
            Provider::Gitea => "x-gitea-event",
            Provider::Gitlab => "x-gitlab-event",
            Provider::Bitbucket | Provider::AzureDevops | Provider::Registry => {
                panic!("{provider:?} has its own tests")
            }
        };
        headers.insert(header, name.parse().unwrap());
        read(provider, &headers, body.as_bytes())
    }

    fn push(event: Event) -> Push {
        let Event::Push(push) = event else { panic!("unexpected event: {event:?}") };
        push
    }

    #[test]
    fn parses_pushes_of_every_provider() {
        let github = r#"{"ref": "refs/heads/main", "after": "b0", "commits": [{"id": "b0"}], "repository": {
            "id": 1, "clone_url": "https://h/a/b.git", "ssh_url": "git@h:a/b.git", "html_url": "https://h/a/b",
            "url": "https://api.h/repos/a/b", "default_branch": "main"}}"#;
        let gitlab = r#"{"object_kind": "push", "event_name": "push", "ref": "refs/heads/main",
            "project": {"git_http_url": "https://h/a/b.git", "git_ssh_url": "git@h:a/b.git", "default_branch": "main"},
            "repository": {"url": "git@h:a/b.git", "git_http_url": "https://h/a/b.git"}}"#;
        for (provider, name, body) in [
            (Provider::Github, "push", github),
            (Provider::Gitea, "push", github),
            (Provider::Gitlab, "Push Hook", gitlab),
        ] {
            let found = push(event(provider, name, body).unwrap());
            assert_eq!(found.repositories, [Repository::of("https://h/a/b").unwrap()]);
            assert_eq!(found.refs, ["refs/heads/main"]);
            assert_eq!(found.default_branch.as_deref(), Some("main"));
        }
    }

    #[test]
    fn parses_tags_and_system_hooks() {
        let tag = r#"{"ref": "v1", "ref_type": "tag", "repository": {"clone_url": "https://h/a/b"}}"#;
        assert_eq!(push(event(Provider::Gitea, "create", tag).unwrap()).refs, ["refs/tags/v1"]);
        let tag = r#"{"object_kind": "tag_push", "ref": "refs/tags/v1", "project": {"web_url": "https://h/a/b"}}"#;
        assert_eq!(push(event(Provider::Gitlab, "Tag Push Hook", tag).unwrap()).refs, ["refs/tags/v1"]);
        let many = r#"{"event_name": "repository_update", "refs": ["refs/heads/a", "refs/heads/b"],
            "project": {"web_url": "https://h/a/b"}}"#;
        assert_eq!(push(event(Provider::Gitlab, "System Hook", many).unwrap()).refs.len(), 2);
    }

    #[test]
    fn recognizes_other_events_and_rejects_invalid_payloads() {
        assert_eq!(event(Provider::Github, "ping", "{\"zen\": \"…\"}"), Ok(Event::Ping));
        assert_eq!(event(Provider::Github, "issues", "{}"), Ok(Event::Other("issues".into())));
        for (provider, name, body, expected) in [
            (Provider::Github, "push", "not json", "invalid JSON"),
            (Provider::Github, "push", "{\"ref\": 5}", "invalid JSON"),
            (Provider::Github, "push", "{}", "has no ref"),
            (Provider::Gitlab, "Push Hook", "{}", "event type is missing"),
            (Provider::Github, "push", "{\"ref\": \"refs/heads/main\"}", "no repository URL"),
        ] {
            let error = event(provider, name, body).unwrap_err();
            assert!(error.contains(expected), "{body}: {error}");
        }
        let deep = "[".repeat(100_000);
        assert!(event(Provider::Github, "push", &deep).is_err());
    }
}
