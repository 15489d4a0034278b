//! Pages and fragments that are shared by the handlers outside the console.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use hub_console::{CSRF_FIELD, plain_page};
use maud::{Markup, html};

pub(crate) fn page(status: StatusCode, title: &str, content: &Markup) -> Response {
    (status, plain_page(title, content)).into_response()
}

/// An error, with a link to continue at.
pub(crate) fn problem(status: StatusCode, title: &str, message: &str, (label, target): (&str, &str)) -> Response {
    page(status, title, &html! { (notice(message)) p { a.button href=(target) { (label) } } })
}

pub(crate) fn notice(message: &str) -> Markup {
    html! { p.notice role="alert" { (message) } }
}

pub(crate) fn csrf_input(token: &str) -> Markup {
    html! { input type="hidden" name=(CSRF_FIELD) value=(token); }
}

/// `path` with the URL to return to after signing in.
pub(crate) fn with_next(path: &str, next: &str) -> String {
    match next {
        "/" => path.to_owned(),
        _ => format!("{path}?next={}", url::form_urlencoded::byte_serialize(next.as_bytes()).collect::<String>()),
    }
}
