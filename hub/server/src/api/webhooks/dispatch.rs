//! Handles webhooks on the leader, the only replica that fetches sources. Other replicas forward them to it.

use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use proto_model::limits;
use proto_wire::peer::{HookRequest, HookResponse};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::{debug, error, warn};

use super::decide::{Answer, Known, Outcome, decide};
use super::secret;
use super::verify::Provider;
use crate::app::Hub;
use crate::sources::Followed;

/// Limits concurrent verifications: each one hashes the whole body once per secret.
static DECIDING: Semaphore = Semaphore::const_new(limits::HOOKS_DECIDED_AT_ONCE_MAX);

/// Verifies a webhook and triggers the matching sources. `memory` is the permit for a large body.
pub(super) async fn look(
    hub: &Hub,
    provider: Provider,
    headers: HeaderMap,
    body: Bytes,
    memory: Option<OwnedSemaphorePermit>,
) -> Answer {
    let followed = hub.pokes.all();
    // The semaphore is never closed.
    let permit = DECIDING.acquire().await.ok();
    let decided = spawn_blocking(move || {
        // The blocking task holds the permits, because it outlives a closed connection.
        let _held = (memory, permit);
        let known: Vec<Known> = followed.iter().map(|one| known(one)).collect();
        let answer = decide(provider, &headers, &body, &known);
        followed.iter().filter(|one| answer.sources.contains(&one.name)).for_each(|one| one.poke());
        answer
    });
    decided.await.unwrap_or_else(|_| {
        error!("handling a webhook panicked; this is a bug in drover-hub");
        Answer::new(StatusCode::INTERNAL_SERVER_ERROR, Outcome::Invalid, "internal error; see the hub's log")
    })
}

/// Forwards a webhook unchanged to the leader, which verifies it.
pub(super) async fn ask(hub: &Hub, provider: Provider, headers: &HeaderMap, body: Bytes) -> Answer {
    let text = |name: &HeaderName| Some((name.to_string(), headers.get(name)?.to_str().ok()?.to_owned()));
    let headers = headers.keys().filter_map(text).collect();
    let request = HookRequest { provider: provider.name().to_owned(), headers, body };
    let response = hub.replicas.hook(request).await;
    response.as_ref().ok().and_then(read).unwrap_or_else(|| {
        debug!(
            reason = response.err().map(|status| status.message().to_owned()),
            "cannot forward a webhook to the leader"
        );
        let message = "the hub has no leader; redeliver the webhook, or wait for the next poll";
        Answer::new(StatusCode::SERVICE_UNAVAILABLE, Outcome::Leaderless, message)
    })
}

/// Handles a webhook that another replica forwarded.
pub async fn brought(hub: &Hub, request: HookRequest) -> Result<HookResponse, Status> {
    let bad = |what: &str| Status::invalid_argument(format!("forwarded webhook has {what}"));
    let provider = Provider::of(&request.provider).ok_or_else(|| bad("an unknown provider"))?;
    let header = |(name, value): (&String, &String)| {
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    };
    let headers: Option<HeaderMap> = request.headers.iter().map(header).collect();
    let headers = headers.ok_or_else(|| bad("invalid headers"))?;
    let Answer { status, outcome, sources, message } = look(hub, provider, headers, request.body, None).await;
    Ok(HookResponse { status: u32::from(status.as_u16()), outcome: outcome.name().to_owned(), sources, message })
}

fn read(response: &HookResponse) -> Option<Answer> {
    let status = StatusCode::from_u16(u16::try_from(response.status).ok()?).ok()?;
    let answer = Answer::new(status, Outcome::named(&response.outcome)?, &*response.message);
    Some(Answer { sources: response.sources.clone(), ..answer })
}

/// Reads the source's current webhook secrets.
fn known(followed: &Followed) -> Known {
    let secrets = followed.hook_secret.as_deref().map_or_else(Vec::new, |path| {
        let read = secret::read(path);
        // Log only when the state changes, so that unauthenticated requests cannot flood the log.
        let changed = followed.found(read.is_ok());
        read.unwrap_or_else(|error| {
            if changed {
                warn!(source = followed.name, path = %path.display(), %error, "cannot read the webhook secret");
            }
            Vec::new()
        })
    });
    let (name, url, reference) = (followed.name.clone(), followed.url.clone(), followed.reference.clone());
    Known { name, url, reference, secrets }
}

const _: () =
    assert!(limits::HOOK_BYTES_MAX + limits::HOOK_HEADER_BYTES_MAX + 1024 < limits::REPLICA_MESSAGE_BYTES_MAX);
