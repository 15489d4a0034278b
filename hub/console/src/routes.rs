//! Maps requests to pages, and API errors to what the user sees.

use std::time::Duration;

use axum::body::Bytes;
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use http::{StatusCode, Uri};
use maud::html;
use tonic::{Code, Status};

use crate::client::{Client, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone};
use crate::{ROUTES, Session, actions, layout, limits, live, pages};

pub(crate) fn router() -> Router {
    let streams = live::Streams::new();
    let add = |router: Router, &(method, path): &(&str, &str)| match (method, path) {
        ("POST", _) => router.route(path, post(submit)),
        (_, "/live") => router.route(path, get(live::serve).with_state(streams.clone())),
        (_, "/audit/export") => router.route(path, get(export)),
        _ => router.route(path, get(show)),
    };
    ROUTES.iter().fold(Router::new(), add).fallback(show)
}

async fn show(Extension(session): Extension<Session>, uri: Uri) -> Response {
    let (client, location) =
        (Client::new(session), Location::parse(uri.path_and_query().map_or("/", |it| it.as_str())));
    let ((page, _), caller) = tokio::join!(render(&client, &location), client.caller());
    (page.status, layout::document(&page, &location, caller.ok().as_ref(), &client.session, !page.is_static))
        .into_response()
}

async fn export(Extension(session): Extension<Session>, uri: Uri) -> Response {
    let location = Location::parse(uri.path()).with_form(uri.query().unwrap_or_default().as_bytes());
    let client = Client::new(session);
    pages::audit::export::download(&client, &location).await.unwrap_or_else(|error| {
        let mut page = Page::default();
        add_error(&mut page, &error);
        (page.status, layout::document(&page, &location, None, &client.session, false)).into_response()
    })
}

async fn submit(Extension(session): Extension<Session>, uri: Uri, form: Bytes) -> Response {
    let (client, location) = (Client::new(session), Location::parse(uri.path()).with_form(&form));
    let error = match actions::execute(&client, &location).await {
        Ok(next) => return Redirect::to(&next.to_string()).into_response(),
        Err(error) => error,
    };
    let ((mut page, _), caller) = tokio::join!(render(&client, &location), client.caller());
    // After a timeout, the command may still have been committed.
    let is_uncertain = is_transient(&error);
    let title = if is_uncertain { "The hub did not confirm the action" } else { "Nothing was changed" };
    page.add_banner("refusal", view::notice(Tone::Bad, title, view::message(error.message())));
    let document = layout::document(&page, &location, caller.ok().as_ref(), &client.session, false);
    (describe(&error).0, document).into_response()
}

/// Renders a page. After an error, the page has what was rendered until then, and the error.
pub(crate) async fn render(client: &Client, location: &Location) -> (Page, Option<Status>) {
    let mut page = Page::default();
    let limit = Duration::from_secs(limits::CONSOLE_PAGE_SECS_MAX);
    let filled = tokio::time::timeout(limit, Box::pin(fill(&mut page, client, location))).await;
    let error = filled.unwrap_or_else(|_| Err(Status::deadline_exceeded("the hub took too long to answer"))).err();
    if let Some(error) = &error {
        add_error(&mut page, error);
    }
    if client.take_leaderless() {
        let cause = html! { "This replica cannot reach the hub's leader. " a href="/hub" { "See the replicas" } "." };
        page.add_banner("leaderless", view::notice(Tone::Wait, "This data may be stale", cause));
    }
    (page, error)
}

async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    match at.segments()[..] {
        [] => pages::fleet::fill(page, client, at).await,
        ["clusters"] => pages::clusters::fill(page, client, at).await,
        ["clusters", cluster] => pages::cluster::fill(page, client, at, cluster).await,
        ["clusters", cluster, "logs"] => pages::logs::fill(page, client, at, cluster).await,
        ["clusters", cluster, "object"] => pages::object::fill(page, client, at, cluster).await,
        ["rollouts"] => pages::rollouts::fill(page, client, at).await,
        ["rollouts", source, name] => pages::rollout::fill(page, client, at, &format!("{source}/{name}")).await,
        ["stages"] => pages::stages::fill(page, client, at).await,
        ["actions", "promote" | "hotfix"] => actions::promotion::confirm(page, client, at).await,
        ["bundles"] => pages::bundles::fill(page, client, at).await,
        ["bundles", source, name] => pages::bundle::fill(page, client, at, &format!("{source}/{name}")).await,
        ["versions"] => pages::versions::fill(page, client, at).await,
        ["images"] => pages::images::fill(page, client, at).await,
        ["sources"] | ["actions", "fetch"] => pages::sources::fill(page, client, at).await,
        ["audit"] => pages::audit::fill(page, client, at).await,
        ["search"] => pages::search::fill(page, client, at).await,
        ["hub"] => pages::hub::fill(page, client).await,
        ["actions", "freeze"] => actions::freeze::confirm_start(page, client, at).await,
        ["actions", "unfreeze"] => actions::freeze::confirm_end(page, client, at).await,
        ["actions", "through-freeze"] => actions::freeze::confirm_expedite(page, client, at).await,
        ["actions", "suspend" | "unsuspend"] => actions::suspension::confirm(page, client, at).await,
        ["actions", _] => actions::confirm(page, client, at).await,
        _ => Err(Status::not_found("The console has no page at this address.")),
    }
}

/// Whether trying again may succeed.
pub(crate) fn is_transient(error: &Status) -> bool {
    describe(error).0 == StatusCode::SERVICE_UNAVAILABLE
}

fn describe(error: &Status) -> (StatusCode, &'static str) {
    match error.code() {
        Code::NotFound => (StatusCode::NOT_FOUND, "Not found"),
        Code::InvalidArgument | Code::OutOfRange => (StatusCode::BAD_REQUEST, "Invalid request"),
        Code::PermissionDenied => (StatusCode::FORBIDDEN, "Not allowed"),
        Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "Your session has ended"),
        Code::FailedPrecondition | Code::AlreadyExists | Code::Aborted => (StatusCode::CONFLICT, "Not possible"),
        Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled => {
            (StatusCode::SERVICE_UNAVAILABLE, "The hub is unavailable")
        }
        _ => (StatusCode::INTERNAL_SERVER_ERROR, "Internal error"),
    }
}

fn add_error(page: &mut Page, error: &Status) {
    let (status, title) = describe(error);
    page.status = status;
    if !page.regions.is_empty() {
        return page.add(Slot::Top, "error", view::notice(Tone::Bad, title, view::message(error.message())));
    }
    title.clone_into(&mut page.title);
    let content = html! {
        div.failure {
            (view::icon("alert"))
            h1 { (title) }
            p { (view::message(error.message())) }
            a.button href="/" { "Go to the fleet" }
        }
    };
    page.add(Slot::Top, "error", content);
}
