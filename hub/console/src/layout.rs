//! The HTML document around a page: its head, the navigation and the banner for stale data.

use maud::{DOCTYPE, Markup, html};
use proto_wire::access::Caller;

use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, icon};
use crate::{CSRF_FIELD, Session, assets};

/// The first path segment and the name of each section.
const SECTIONS: [(&str, &str); 10] = [
    ("", "Fleet"),
    ("rollouts", "Rollouts"),
    ("stages", "Stages"),
    ("clusters", "Clusters"),
    ("bundles", "Bundles"),
    ("versions", "Versions"),
    ("images", "Images"),
    ("sources", "Sources"),
    ("audit", "Timeline"),
    ("hub", "Hub"),
];

/// A page that answers a form is not live, because an update would remove the answer.
pub(crate) fn document(
    page: &Page,
    location: &Location,
    caller: Option<&Caller>,
    session: &Session,
    is_live: bool,
) -> Markup {
    let slot = |slot: Slot| {
        html! {
            div.slot id=(slot.id()) {
                @for region in page.regions.iter().filter(|region| region.slot == slot) { (region.html) }
            }
        }
    };
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                (head(&page.title))
                @for name in assets::IMPORTS { link rel="modulepreload" href=(assets::path(name)); }
                script type="module" src=(assets::path("console.js")) {}
            }
            body data-live=[is_live.then_some(location)] data-now=(view::now_millis()) data-assets=(*assets::VERSION) {
                a.skip href="#content" { "Skip to content" }
                (view::icon_definitions())
                (top_bar(location, caller, session))
                main #content class=(page.layout) tabindex="-1" {
                    (connection_banners())
                    (slot(Slot::Top))
                    div.columns { (slot(Slot::Main)) (slot(Slot::Side)) }
                    div #tooltip role="status" {}
                    div #cursor hidden {}
                }
            }
        }
    }
}

pub(crate) fn plain(title: &str, content: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head { (head(title)) }
            body.plain { main { p.brand { (brand()) } div.card { h1 { (title) } (content) } } }
        }
    }
}

fn head(title: &str) -> Markup {
    html! {
        meta charset="utf-8";
        meta name="viewport" content="width=device-width, initial-scale=1";
        title { (title) " · Drover" }
        link rel="icon" href=(assets::path("icon.svg"));
        link rel="stylesheet" href=(assets::path("console.css"));
        // Not deferred, so that the chosen theme applies before the first paint.
        script src=(assets::path("theme.js")) {}
    }
}

fn brand() -> Markup {
    html! { img src=(assets::path("icon.svg")) alt="" width="24" height="24"; "Drover" }
}

fn top_bar(location: &Location, caller: Option<&Caller>, session: &Session) -> Markup {
    let current = location.segments().first().copied().unwrap_or_default();
    html! {
        header.top-bar {
            a.brand href="/" { (brand()) }
            nav aria-label="Sections" {
                @for (path, name) in SECTIONS {
                    a href={ "/" (path) } aria-current=[(path == current).then_some("page")] { (name) }
                }
            }
            form.find role="search" aria-label="Fleet" action="/search" {
                (icon("search"))
                input #find type="search" name="q" placeholder="Name, image or commit" autocomplete="off"
                    aria-label="Find a cluster, bundle, label, image or commit" aria-keyshortcuts="/";
                kbd aria-hidden="true" { "/" }
            }
            span #live-state hidden {}
            button #theme .quiet type="button" aria-label="Switch between the light and dark theme" { (icon("theme")) }
            details.account {
                summary {
                    (icon("user")) span.visually-hidden { "Account " }
                    @if let Some(caller) = caller { span.user { (caller.name) } }
                }
                div.menu {
                    @if let Some(caller) = caller { p { "Signed in as " strong { (caller.name) } } }
                    a href="/hub#access" { "Your access" }
                    form method="post" action="/logout" {
                        input type="hidden" name=(CSRF_FIELD) value=(session.csrf_token);
                        button { "Sign out" }
                    }
                }
            }
        }
    }
}

/// The script shows one of these when the page stops being current.
fn connection_banners() -> Markup {
    html! {
        div #connection role="status" {
            div.notice.wait #disconnected hidden {
                (icon("offline"))
                div { strong { "This data is stale" } p { "The hub last answered " time {} ". Reconnecting…" } }
            }
            div.notice.bad #signed-out hidden {
                (icon("alert"))
                div {
                    strong { "This data is stale" }
                    p { "Your session has ended or lost its role. " a href="" { "Sign in again" } "." }
                }
            }
            div.notice.busy #outdated hidden {
                (icon("progressing"))
                div { strong { "The hub was upgraded" } p { a href="" { "Reload the page" } " to get updates." } }
            }
        }
    }
}
