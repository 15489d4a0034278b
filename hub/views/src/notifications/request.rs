//! Builds the HTTP request for a message, without its credentials.

use hub_core::state::Fleet;
use hub_core::state::notifications::{Message, QueuedMessage, StatusState, Subject};
use hub_desired::source::catalog::is_repository;
use hub_desired::source::catalog::spec::{EventType, ReceiverSpec, ReceiverType};
use proto_model::{Digest, printable, time};
use serde_json::{Value as Json, json};

/// GitHub refuses a longer description.
const GITHUB_DESCRIPTION_CHARS_MAX: usize = 140;
const DESCRIPTION_CHARS_MAX: usize = 255;

/// A POST request with a JSON body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// To append to the receiver's address; empty or starting with a slash.
    pub path: String,
    pub body: String,
    /// The repository of a commit status.
    pub repository: Option<String>,
}

/// The same for each attempt, on any replica.
#[must_use]
pub fn delivery_id(fleet: &Fleet, queued: &QueuedMessage) -> String {
    let digest = Digest::of(format!("{} {} {}", fleet.hub_id(), fleet.epoch(), queued.number).as_bytes());
    format!("msg_{:.32}", digest.to_string())
}

/// `console` is the origin of the web console, if the hub serves one.
///
/// # Errors
/// The message can never be sent to this receiver. The text is for the log.
pub fn request(
    fleet: &Fleet,
    receiver: &ReceiverSpec,
    queued: &QueuedMessage,
    console: Option<&str>,
) -> Result<Request, String> {
    let message = &queued.message;
    let link = console.map(|origin| page(origin, message));
    let link = link.as_deref();
    let (path, body) = match (&message.subject, receiver.protocol) {
        (Subject::Status { state, context }, protocol) if protocol.is_commit_status() => {
            let source = fleet.sources().get(&message.source);
            let url = source.map(|source| source.url.as_str()).unwrap_or_default();
            let repository = receiver.repository.clone().or_else(|| repository(url, receiver)).ok_or_else(|| {
                format!("the URL of source {} names no repository; set repository in the Receiver", message.source)
            })?;
            let (path, mut body) = status(protocol, &repository, message, (*state, context));
            // Without a ref, GitLab uses the commit's newest pipeline, which can change between two statuses.
            if protocol == ReceiverType::Gitlab
                && let Some(name) = source.and_then(|source| branch_or_tag(&source.reference))
            {
                body["ref"] = name.into();
            }
            // An http console is on a loopback address, which is of no use to the readers of a repository.
            if let Some(link) = link.filter(|link| link.starts_with("https://")) {
                body["target_url"] = link.into();
            }
            return Ok(Request { path, body: body.to_string(), repository: Some(repository) });
        }
        (Subject::Rollout { .. } | Subject::Defects, ReceiverType::Webhook) => {
            (String::new(), webhook(fleet, queued, link))
        }
        (Subject::Rollout { .. } | Subject::Defects, ReceiverType::Slack) => (String::new(), slack(message, link)),
        (Subject::Rollout { .. } | Subject::Defects, ReceiverType::Teams) => (String::new(), teams(message, link)),
        (Subject::Rollout { .. } | Subject::Defects, ReceiverType::GoogleChat) => {
            (String::new(), google_chat(message, link))
        }
        _ => return Err("the receiver's type changed after the message was queued".into()),
    };
    Ok(Request { path, body: body.to_string(), repository: None })
}

/// The console's page for a message. Valid names and commit ids need no escaping.
fn page(origin: &str, message: &Message) -> String {
    match &message.subject {
        Subject::Rollout { bundle, .. } => format!("{origin}/rollouts/{bundle}"),
        Subject::Defects => format!("{origin}/sources"),
        Subject::Status { .. } => format!("{origin}/audit?q={}", message.commit),
    }
}

fn webhook(fleet: &Fleet, QueuedMessage { at_unix_millis, message, .. }: &QueuedMessage, link: Option<&str>) -> Json {
    let (event, bundle, rollout) = match &message.subject {
        Subject::Rollout { event, bundle, number } => (*event, Some(bundle), Some(number)),
        _ => (EventType::Defects, None, None),
    };
    let data = json!({
        "hub": fleet.hub_id(),
        "source": message.source,
        "commit": message.commit,
        "bundle": bundle,
        "rollout": rollout,
        "message": sentence(message),
        "url": link,
    });
    json!({"type": event, "timestamp": time::utc(*at_unix_millis), "data": data})
}

fn slack(message: &Message, link: Option<&str>) -> Json {
    let (mut text, mut previous) = (String::new(), ' ');
    for c in sentence(message).chars() {
        match c {
            '&' => text.push_str("&amp;"),
            '<' => text.push_str("&lt;"),
            '>' => text.push_str("&gt;"),
            // Some compatible servers treat a plain @channel as a mention. A zero-width space prevents that.
            '@' if !previous.is_alphanumeric() => text.push_str("@\u{200b}"),
            c => text.push(c),
        }
        previous = c;
    }
    text.extend(link.map(|link| format!("\n{link}")));
    json!({"text": text, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false})
}

/// A `TextRun` is not read as Markdown, so the text cannot disguise a link.
fn teams(message: &Message, link: Option<&str>) -> Json {
    let mut card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "msteams": {"width": "Full"},
        "body": [{"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": sentence(message)}]}],
    });
    if let Some(link) = link {
        card["actions"] = json!([{"type": "Action.OpenUrl", "title": "Open in Drover", "url": link}]);
    }
    let attachment =
        json!({"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card});
    json!({"type": "message", "attachments": [attachment]})
}

/// Google Chat refuses unknown fields. It has no escape for `<users/all>` or `<URL|text>`, so the bracket is replaced.
fn google_chat(message: &Message, link: Option<&str>) -> Json {
    let mut text = sentence(message).replace('<', "‹").replace('>', "›");
    text.extend(link.map(|link| format!("\n{link}")));
    json!({"text": text})
}

/// An event as one line.
fn sentence(Message { source, commit, subject, text }: &Message) -> String {
    let text = printable::reveal_bidi(text.clone());
    let Subject::Rollout { event, bundle, .. } = subject else {
        return format!("Commit {commit:.8} of source {source} has errors: {text}");
    };
    let rollout = format!("Rollout of {bundle} at commit {commit:.8}");
    match event {
        EventType::Started => format!("{rollout} started"),
        EventType::Succeeded => format!("{rollout} succeeded: {text}"),
        EventType::Failed => format!("{rollout} failed: {text}"),
        // These causes start with the verb.
        EventType::Paused | EventType::Aborted | EventType::RolledBack => format!("{rollout} was {text}"),
        EventType::AwaitingApproval | EventType::DeletionsBlocked | EventType::Defects => format!("{rollout}: {text}"),
    }
}

fn status(
    protocol: ReceiverType,
    repository: &str,
    message: &Message,
    (state, context): (StatusState, &str),
) -> (String, Json) {
    let state = match (state, protocol) {
        (StatusState::Pending, ReceiverType::Gitlab) => "running",
        (StatusState::Pending, _) => "pending",
        (StatusState::Success, _) => "success",
        (StatusState::Failure, ReceiverType::Gitlab) => "failed",
        (StatusState::Failure, _) => "failure",
        (StatusState::Canceled, ReceiverType::Gitlab) => "canceled",
        (StatusState::Canceled, ReceiverType::Gitea) => "warning",
        (StatusState::Canceled, _) => "error",
    };
    let (prefix, name, chars_max) = match protocol {
        ReceiverType::Gitlab => {
            (format!("/api/v4/projects/{}", repository.replace('/', "%2F")), "name", DESCRIPTION_CHARS_MAX)
        }
        ReceiverType::Gitea => (format!("/api/v1/repos/{repository}"), "context", DESCRIPTION_CHARS_MAX),
        _ => (format!("/repos/{repository}"), "context", GITHUB_DESCRIPTION_CHARS_MAX),
    };
    let body = json!({"state": state, name: context, "description": description(&message.text, chars_max)});
    (format!("{prefix}/statuses/{}", message.commit), body)
}

/// The short name in a source's ref; `None` for `HEAD`, a commit or another kind of ref.
fn branch_or_tag(reference: &str) -> Option<&str> {
    let is_commit = reference.len() == 40 && reference.bytes().all(|byte| byte.is_ascii_hexdigit());
    match reference.strip_prefix("refs/") {
        Some(name) => name.strip_prefix("heads/").or_else(|| name.strip_prefix("tags/")),
        None => (!is_commit && !matches!(reference, "" | "HEAD")).then_some(reference),
    }
}

/// Shortens a text, and replaces the characters of four bytes, which GitHub refuses.
fn description(text: &str, chars_max: usize) -> String {
    let chars = text.chars().map(|c| if c.len_utf8() == 4 { char::REPLACEMENT_CHARACTER } else { c });
    match text.chars().count() > chars_max {
        true => chars.take(chars_max - 1).chain(['…']).collect(),
        false => chars.collect(),
    }
}

/// The repository in a source's URL; `None` for a local path.
fn repository(url: &str, receiver: &ReceiverSpec) -> Option<String> {
    let path = match url.split_once("://") {
        Some(("file", _)) => return None,
        Some((_, rest)) => rest.split_once('/')?.1,
        None => url.split_once(':').filter(|(host, _)| !host.contains('/'))?.1,
    };
    let path = path.trim_matches('/');
    let path = path.strip_suffix(".git").unwrap_or(path);
    // A server can be installed under a path, which is part of its HTTP URLs only.
    let base = receiver.address.as_deref().and_then(|address| address.trim_end_matches('/').splitn(4, '/').nth(3));
    let within = base.filter(|_| url.starts_with("http")).and_then(|base| path.strip_prefix(base)?.strip_prefix('/'));
    Some(within.unwrap_or(path).to_owned()).filter(|path| is_repository(path))
}
