//! Decides how to respond to a webhook, without I/O.
//!
//! The signature is verified before the payload is parsed, so a sender without a secret learns nothing.

use std::collections::BTreeSet;

use hyper::{HeaderMap, StatusCode};
use serde_json::json;
use zeroize::Zeroizing;

use super::payload::{self, Event, Push};
use super::repository::{Repository, follows};
use super::verify::{Provider, Signature};

/// How much of a sender's text a response may echo.
const ECHO_CHARS_MAX: usize = 60;

/// A source that a webhook can trigger.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) reference: String,
    /// A signature by any of these is accepted.
    pub(super) secrets: Vec<Zeroizing<String>>,
}

/// The result of a webhook; also a metric label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Outcome {
    /// A fetch was triggered.
    Triggered,
    Ping,
    /// No source follows the pushed ref.
    Unmatched,
    /// The event is not a push.
    Ignored,
    /// The signature is missing or invalid.
    Refused,
    Invalid,
    TooLarge,
    TooSlow,
    TooMany,
    /// There is no leader to fetch the sources.
    NoLeader,
}

impl Outcome {
    const ALL: [Self; 10] = [
        Self::Triggered,
        Self::Ping,
        Self::Unmatched,
        Self::Ignored,
        Self::Refused,
        Self::Invalid,
        Self::TooLarge,
        Self::TooSlow,
        Self::TooMany,
        Self::NoLeader,
    ];

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// The value used in responses and metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Triggered => "poked",
            Self::Ping => "ping",
            Self::Unmatched => "unmatched",
            Self::Ignored => "ignored",
            Self::Refused => "refused",
            Self::Invalid => "invalid",
            Self::TooLarge => "tooLarge",
            Self::TooSlow => "tooSlow",
            Self::TooMany => "tooMany",
            Self::NoLeader => "leaderless",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) outcome: Outcome,
    /// The sources to fetch.
    pub(super) sources: Vec<String>,
    pub(super) message: String,
}

impl Reply {
    pub(super) fn new(status: StatusCode, outcome: Outcome, message: impl Into<String>) -> Self {
        Self { status, outcome, sources: Vec::new(), message: message.into() }
    }

    /// The same response for a missing signature, a wrong signature and a hub without a secret.
    pub(super) fn refused() -> Self {
        let message = "the signature is missing or does not match the webhook secret of any source; configure the same \
             secret on the Git server and the hub";
        Self::new(StatusCode::UNAUTHORIZED, Outcome::Refused, message)
    }

    /// The response body: one line of JSON.
    pub(super) fn text(&self) -> String {
        let Self { outcome, sources, message, .. } = self;
        format!("{}\n", json!({"outcome": outcome.name(), "sources": sources, "message": message}))
    }
}

/// The response to a request without a signature. Bitbucket Data Center does not always sign its connection test.
pub(super) fn unsigned(provider: Provider, headers: &HeaderMap) -> Reply {
    if provider == Provider::Bitbucket && payload::bitbucket::is_ping(headers) {
        let message = "the hub is reachable; this test was not signed, so the secret was not checked";
        return Reply::new(StatusCode::OK, Outcome::Ping, message);
    }
    Reply::refused()
}

/// A secret authorizes only the sources that are configured with it.
pub(super) fn authorized<'a>(
    provider: Provider,
    headers: &HeaderMap,
    body: &[u8],
    candidates: &'a [Candidate],
) -> Vec<&'a Candidate> {
    let Some(signature) = Signature::of(provider, headers) else { return Vec::new() };
    // Try each distinct secret once: every attempt hashes the whole body.
    let secrets: BTreeSet<&str> =
        candidates.iter().flat_map(|one| &one.secrets).map(|secret| secret.as_str()).collect();
    let valid: BTreeSet<&str> = secrets.into_iter().filter(|secret| signature.verify(secret, body)).collect();
    let is_authorized = |one: &&Candidate| one.secrets.iter().any(|secret| valid.contains(secret.as_str()));
    candidates.iter().filter(is_authorized).collect()
}

pub(super) fn decide(provider: Provider, headers: &HeaderMap, body: &[u8], candidates: &[Candidate]) -> Reply {
    let authorized = authorized(provider, headers, body, candidates);
    if authorized.is_empty() {
        return Reply::refused();
    }
    match payload::read(provider, headers, body) {
        Err(message) => Reply::new(StatusCode::BAD_REQUEST, Outcome::Invalid, message),
        Ok(Event::Ping) => {
            Reply::new(StatusCode::OK, Outcome::Ping, "the signature is valid; push events will trigger a fetch")
        }
        Ok(Event::Other(kind)) => {
            let message = format!("ignored event {}; only push events are needed", sanitize(&kind));
            Reply::new(StatusCode::ACCEPTED, Outcome::Ignored, message)
        }
        Ok(Event::Push(push)) => pushed(&push, &authorized),
    }
}

fn pushed(push: &Push, authorized: &[&Candidate]) -> Reply {
    let of_repository = |one: &&&Candidate| Repository::of(&one.url).is_some_and(|url| push.is_to(&url));
    let same: Vec<_> = authorized.iter().filter(of_repository).collect();
    let branch = push.default_branch.as_deref();
    let is_followed =
        |one: &Candidate| push.omits_refs || push.refs.iter().any(|pushed| follows(&one.reference, pushed, branch));
    let sources: Vec<String> = same.iter().filter(|one| is_followed(one)).map(|one| one.name.clone()).collect();
    let message = match (same.is_empty(), sources.is_empty()) {
        (true, _) => {
            "no source with this secret uses that repository; compare the source's url with the repository's \
             clone URL"
        }
        (false, true) => "no source follows that ref",
        (false, false) => "fetch triggered",
    };
    let outcome = if sources.is_empty() { Outcome::Unmatched } else { Outcome::Triggered };
    Reply { sources, ..Reply::new(StatusCode::ACCEPTED, outcome, message) }
}

fn sanitize(text: &str) -> String {
    text.chars().filter(|one| !one.is_control()).take(ECHO_CHARS_MAX).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use aws_lc_rs::hmac;

    use super::*;

    fn candidate(name: &str, url: &str, reference: &str, secret: &str) -> Candidate {
        let secrets = vec![secret.to_owned().into()];
        Candidate { name: name.into(), url: url.into(), reference: reference.into(), secrets }
    }

    fn sources() -> Vec<Candidate> {
        vec![
            candidate("main", "https://git.example.com/acme/fleet.git", "main", "root"),
            candidate("next", "git@git.example.com:acme/fleet.git", "next", "root"),
            candidate("team", "https://git.example.com/acme/fleet", "main", "team"),
        ]
    }

    fn push(secret: &str, event: &str, body: &str) -> Reply {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), body.as_bytes());
        let mut headers = HeaderMap::new();
        headers.insert("x-hub-signature-256", format!("sha256={}", hex::encode(tag)).parse().unwrap());
        headers.insert("x-github-event", event.parse().unwrap());
        decide(Provider::Github, &headers, body.as_bytes(), &sources())
    }

    const MAIN: &str =
        r#"{"ref": "refs/heads/main", "repository": {"clone_url": "https://GIT.example.com/acme/fleet.git"}}"#;

    #[test]
    fn triggers_only_sources_with_matching_ref_and_secret() {
        assert_eq!(push("root", "push", MAIN).sources, ["main"]);
        assert_eq!(push("team", "push", MAIN).sources, ["team"]);
        let next = MAIN.replace("heads/main", "heads/next");
        assert_eq!(push("root", "push", &next).sources, ["next"]);
        let none = push("team", "push", &next);
        assert_eq!((none.status, none.outcome), (StatusCode::ACCEPTED, Outcome::Unmatched));
        let other = push("root", "push", &MAIN.replace("acme", "else"));
        assert!(other.outcome == Outcome::Unmatched && other.sources.is_empty(), "{other:?}");
    }

    #[test]
    fn invalid_signatures_all_get_the_same_response() {
        let other = MAIN.replace("acme", "else");
        for (event, body) in [("push", MAIN), ("push", &*other), ("push", "{"), ("ping", "{}"), ("issues", "{}")] {
            assert_eq!(push("guess", event, body), Reply::refused(), "{event}");
            assert_eq!(push("", event, body), Reply::refused(), "{event}");
        }
        let unsigned = decide(Provider::Github, &HeaderMap::new(), MAIN.as_bytes(), &sources());
        assert_eq!(unsigned, Reply::refused());
        // An empty secret never matches, not even a signature made with an empty key.
        let mut bare = sources();
        bare.iter_mut().for_each(|one| one.secrets = vec![String::new().into()]);
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b""), MAIN.as_bytes());
        let mut headers = HeaderMap::new();
        headers.insert("x-hub-signature-256", format!("sha256={}", hex::encode(tag)).parse().unwrap());
        assert_eq!(decide(Provider::Github, &headers, MAIN.as_bytes(), &bare), Reply::refused());
    }

    #[test]
    fn response_is_one_line_of_json() {
        for (event, body, status, outcome) in [
            ("ping", "{}", 200, "ping"),
            ("push", MAIN, 202, "poked"),
            ("push", "{", 400, "invalid"),
            ("star", "{}", 202, "ignored"),
        ] {
            let reply = push("root", event, body);
            let text = reply.text();
            let json: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert!(text.ends_with('\n') && text.lines().count() == 1, "{text}");
            assert_eq!((reply.status.as_u16(), json["outcome"].as_str()), (status, Some(outcome)), "{text}");
        }
    }
}
