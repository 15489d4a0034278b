//! The style sheet, scripts and icon, which are embedded in the binary.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use proto_model::Digest;

macro_rules! embed {
    ($($name:literal),+) => { &[$(($name, include_str!(concat!("../assets/", $name)))),+] };
}

const FILES: &[(&str, &str)] =
    embed!("console.css", "console.js", "icon.svg", "live.js", "map.js", "morph.js", "theme.js", "time.js");

/// The modules that `console.js` imports.
pub(crate) const IMPORTS: [&str; 4] = ["live.js", "map.js", "morph.js", "time.js"];

/// Part of every asset's path, so that browsers can keep assets forever.
pub(crate) static VERSION: LazyLock<String> =
    LazyLock::new(|| Digest::of_parts(FILES.iter().map(|(_, text)| text.as_bytes())).short());

pub(crate) fn path(name: &str) -> String {
    format!("/assets/{}/{name}", *VERSION)
}

pub(crate) fn router() -> Router {
    Router::new().route("/assets/{version}/{name}", get(serve))
}

async fn serve(Path((version, name)): Path<(String, String)>) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content_type = match name.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    // During an upgrade, a page may come from a replica with other assets.
    let caching = if version == *VERSION { "public, max-age=31536000, immutable" } else { "no-store" };
    ([(CONTENT_TYPE, content_type), (CACHE_CONTROL, caching)], *text).into_response()
}
