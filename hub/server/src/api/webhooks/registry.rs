//! Handles the webhooks of container registries. A payload only selects the repositories to poll.

use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{HeaderMap, Request, StatusCode};
use serde_json::Value as Json;

use super::decide::{Candidate, Outcome, Reply, authorized};
use super::verify::Provider;
use crate::sources::ImageScheduler;

/// More repositories than this in one payload count as all of them.
const NAMES_MAX: usize = 100;

#[derive(Debug, PartialEq, Eq)]
enum Pushed {
    /// Paths, with or without a host. Empty for an event other than a push.
    Named(Vec<String>),
    Unknown,
}

/// Docker Hub and Quay cannot set a header, so `?token=SECRET` stands in for one.
pub(super) fn move_token_to_header<B>(request: &mut Request<B>) {
    // A secret in base64 may contain a plus sign, which form decoding would turn into a space.
    let token = request.uri().query().unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("token="));
    let token = token.map(|token| percent_encoding::percent_decode_str(token).decode_utf8_lossy());
    if let Some(Ok(value)) = token.map(|token| HeaderValue::from_str(&format!("Bearer {token}"))) {
        request.headers_mut().insert(AUTHORIZATION, value);
    }
}

/// A secret authorizes polls only for the policies of the sources that are configured with it.
pub(super) fn handle(images: &ImageScheduler, headers: &HeaderMap, body: &[u8], candidates: &[Candidate]) -> Reply {
    let authorized = authorized(Provider::Registry, headers, body, candidates);
    if authorized.is_empty() {
        return Reply::refused();
    }
    let pushed = match read(body) {
        Ok(Pushed::Named(names)) if names.is_empty() => {
            return Reply::new(StatusCode::ACCEPTED, Outcome::Ignored, "ignored; only push events are needed");
        }
        Ok(pushed) => pushed,
        Err(message) => return Reply::new(StatusCode::BAD_REQUEST, Outcome::Invalid, message),
    };
    let is_triggered = |source: &String| {
        let found = images.with(|scheduler| {
            scheduler.trigger(source, |repository| match &pushed {
                Pushed::Named(names) => names.iter().any(|name| repository.is_named(name)),
                Pushed::Unknown => true,
            })
        });
        found.unwrap_or_default()
    };
    let sources: Vec<String> = authorized.iter().map(|one| one.name.clone()).filter(is_triggered).collect();
    let (outcome, message) = match sources.is_empty() {
        true => (Outcome::Unmatched, "no source with this secret has an ImagePolicy for that repository"),
        false => (Outcome::Triggered, "poll triggered"),
    };
    Reply { sources, ..Reply::new(StatusCode::ACCEPTED, outcome, message) }
}

fn read(body: &[u8]) -> Result<Pushed, &'static str> {
    if body.trim_ascii().is_empty() {
        return Ok(Pushed::Unknown);
    }
    let payload: Json = serde_json::from_slice(body).map_err(|_| "the body must be JSON or empty")?;
    let text = |value: &Json| value.as_str().map(str::to_owned);
    // Distribution and Harbor also report pulls. Polling on those would answer the hub's own requests without end.
    let mut names: Vec<String> = if let Some(events) = payload["events"].as_array() {
        events
            .iter()
            .filter(|one| one["action"] == "push")
            .filter_map(|one| text(&one["target"]["repository"]))
            .collect()
    } else if let Some(name) = text(&payload["event_data"]["repository"]["repo_full_name"]) {
        (payload["type"] == "PUSH_ARTIFACT").then_some(name).into_iter().collect()
    } else if let Some(name) = text(&payload["target"]["repository"]) {
        // Azure Container Registry.
        (payload["action"] == "push").then_some(name).into_iter().collect()
    } else {
        let package = ["package", "registry_package"].into_iter().find_map(|key| {
            Some(format!("{}/{}", payload[key]["owner"]["login"].as_str()?, payload[key]["name"].as_str()?))
        });
        // GitHub and Gitea; Docker Hub; Quay and any other sender.
        let name =
            package.or_else(|| text(&payload["repository"]["repo_name"])).or_else(|| text(&payload["repository"]));
        let Some(name) = name else { return Ok(Pushed::Unknown) };
        vec![name]
    };
    names.dedup();
    Ok(if names.len() > NAMES_MAX { Pushed::Unknown } else { Pushed::Named(names) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_repository_of_each_registry() {
        for body in [
            r#"{"events": [{"action": "pull", "target": {"repository": "x"}}, {"action": "push", "target": {"repository": "acme/web"}}]}"#,
            r#"{"type": "PUSH_ARTIFACT", "event_data": {"repository": {"repo_full_name": "acme/web"}}}"#,
            r#"{"action": "push", "target": {"repository": "acme/web"}}"#,
            r#"{"push_data": {"tag": "1"}, "repository": {"repo_name": "acme/web", "name": "web"}}"#,
            r#"{"package": {"name": "web", "owner": {"login": "acme"}}, "repository": {"name": "code"}}"#,
            r#"{"registry_package": {"name": "web", "owner": {"login": "acme"}}}"#,
            r#"{"repository": "acme/web", "updated_tags": ["1"]}"#,
        ] {
            assert_eq!(read(body.as_bytes()), Ok(Pushed::Named(vec!["acme/web".into()])), "{body}");
        }
        let pull = r#"{"type": "PULL_ARTIFACT", "event_data": {"repository": {"repo_full_name": "acme/web"}}}"#;
        assert_eq!(read(pull.as_bytes()), Ok(Pushed::Named(Vec::new())));
        assert_eq!((read(b""), read(b"{}")), (Ok(Pushed::Unknown), Ok(Pushed::Unknown)));
        assert!(read(b"a=b").is_err());
    }
}
