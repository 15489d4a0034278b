//! Parses the service hooks of Azure DevOps.

use serde::Deserialize;

use super::{Event, Push, Repository, parse};

/// Parsed first, because the type decides the form of `resource`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Envelope {
    event_type: String,
}

#[derive(Deserialize)]
struct Payload {
    resource: Option<Resource>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Resource {
    ref_updates: Option<Vec<RefUpdate>>,
    repository: Option<AzureRepository>,
}

#[derive(Deserialize)]
struct RefUpdate {
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AzureRepository {
    remote_url: Option<String>,
    /// A full ref name.
    default_branch: Option<String>,
}

pub(super) fn read(body: &[u8]) -> Result<Event, String> {
    let Envelope { event_type } = parse(body)?;
    if event_type != "git.push" {
        return Ok(Event::Other(event_type));
    }
    let Payload { resource } = parse(body)?;
    let incomplete = "the push event has no refs or repository URL; set \"Resource details to send\" to All";
    resource.and_then(push).map(Event::Push).ok_or_else(|| incomplete.to_owned())
}

fn push(resource: Resource) -> Option<Push> {
    let AzureRepository { remote_url, default_branch } = resource.repository?;
    Some(Push {
        repositories: vec![Repository::of(&remote_url?)?],
        refs: resource.ref_updates?.into_iter().map(|update| update.name).collect(),
        default_branch: default_branch.and_then(|name| Some(name.strip_prefix("refs/heads/")?.to_owned())),
        ..Push::default()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn parses_a_push() {
        let body = br#"{"eventType": "git.push", "publisherId": "tfs", "message": null, "resource": {
            "refUpdates": [{"name": "refs/heads/next", "oldObjectId": "a0", "newObjectId": "b0"}], "pushId": 4,
            "repository": {"name": "fleet", "url": "https://dev.azure.com/acme/_apis/git/repositories/1",
                "defaultBranch": "refs/heads/main", "remoteUrl": "https://dev.azure.com/acme/Shop/_git/fleet"}}}"#;
        let expected = Push {
            repositories: vec![Repository::of("git@ssh.dev.azure.com:v3/acme/Shop/fleet").unwrap()],
            refs: vec!["refs/heads/next".into()],
            default_branch: Some("main".into()),
            ..Push::default()
        };
        assert_eq!(read(body), Ok(Event::Push(expected)));
    }

    #[test]
    fn recognizes_other_events_and_rejects_pushes_without_details() {
        let build = br#"{"eventType": "build.complete", "resource": {"repository": "fleet"}}"#;
        assert_eq!(read(build), Ok(Event::Other("build.complete".into())));
        for resource in ["null", r#"{"pushId": 4, "url": "https://dev.azure.com/acme/_apis/git/pushes/4"}"#] {
            let error = read(format!(r#"{{"eventType": "git.push", "resource": {resource}}}"#).as_bytes()).unwrap_err();
            assert!(error.contains("Resource details to send"), "{error}");
        }
        assert!(read(b"{}").unwrap_err().contains("invalid JSON"));
    }
}
