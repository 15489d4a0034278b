//! The icons. Each state has a shape of its own, so that colour is never the only signal.

use maud::{Markup, html};

/// Paths on a grid of 16, filled with the even-odd rule. The heat map's script draws the same paths.
const ICONS: [(&str, &str); 21] = [
    ("healthy", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM4.2 8.4l1.2-1.2L7 8.8l3.6-3.6 1.2 1.2L7 11.2z"),
    ("cell", "M3.5 1h9A2.5 2.5 0 0 1 15 3.5v9a2.5 2.5 0 0 1-2.5 2.5h-9A2.5 2.5 0 0 1 1 12.5v-9A2.5 2.5 0 0 1 3.5 1z"),
    (
        "failing",
        "M3 .5h10A2.5 2.5 0 0 1 15.5 3v10a2.5 2.5 0 0 1-2.5 2.5H3A2.5 2.5 0 0 1 .5 13V3A2.5 2.5 0 0 1 3 .5z\
         M5.3 4 4 5.3 6.7 8 4 10.7 5.3 12 8 9.3l2.7 2.7 1.3-1.3L9.3 8 12 5.3 10.7 4 8 6.7z",
    ),
    ("progressing", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM8 3v5H3a5 5 0 0 1 5-5z"),
    ("waiting", "M8 .5 15.5 8 8 15.5.5 8z"),
    ("offline", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM3.8 10.8a5 5 0 0 1 7-7zM12.2 5.2a5 5 0 0 1-7 7z"),
    ("absent", "M8 5a3 3 0 1 0 0 6 3 3 0 0 0 0-6z"),
    ("pending", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM8 2.6a5.4 5.4 0 1 1 0 10.8A5.4 5.4 0 0 1 8 2.6z"),
    ("paused", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM5.4 5h1.8v6H5.4zM8.8 5h1.8v6H8.8z"),
    ("behind", "M7 3.5h2v5h3L8 13 4 8.5h3z"),
    ("suspended", "M4 3.5h3v9H4zM9 3.5h3v9H9z"),
    ("clock", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM7.2 4h1.6v3.7l2.4 1.5-.8 1.3-3.2-1.9z"),
    ("alert", "M8 .8 15.8 14.6H.2zM7.2 6h1.6v4H7.2zM7.2 11.2h1.6v1.6H7.2z"),
    ("undo", "M6 1.5v3h4a4.75 4.75 0 0 1 0 9.5H5v-2h5a2.75 2.75 0 0 0 0-5.5H6v3l-5-4z"),
    ("added", "M7 3h2v4h4v2H9v4H7V9H3V7h4z"),
    ("removed", "M3 7h10v2H3z"),
    ("changed", "M11.5 1.5l3 3L5.5 13.5 1.5 14.5l1-4z"),
    (
        "commit",
        "M0 7.2h4.1a4 4 0 0 1 7.8 0H16v1.6h-4.1a4 4 0 0 1-7.8 0H0zM8 5.6a2.4 2.4 0 1 0 0 4.8 2.4 2.4 0 0 0 0-4.8z",
    ),
    (
        "search",
        "M7 1.5a5.5 5.5 0 1 0 3.3 9.9l3.4 3.4 1.1-1.1-3.4-3.4A5.5 5.5 0 0 0 7 1.5zM7 3a4 4 0 1 1 0 8 4 4 0 0 1 0-8z",
    ),
    ("theme", "M8 1a7 7 0 1 0 0 14A7 7 0 0 0 8 1zM8 2.5v11a5.5 5.5 0 0 1 0-11z"),
    ("user", "M8 1.5a3.2 3.2 0 1 0 0 6.4 3.2 3.2 0 0 0 0-6.4zM2 14.5a6 5.2 0 0 1 12 0z"),
];

/// Decorative: the text beside an icon has the meaning.
pub(crate) fn icon(name: &str) -> Markup {
    html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { use href={ "#icon-" (name) } {} } }
}

pub(crate) fn icon_definitions() -> Markup {
    html! {
        svg.definitions aria-hidden="true" {
            defs { @for (name, outline) in ICONS { path id={ "icon-" (name) } fill-rule="evenodd" d=(outline) {} } }
        }
    }
}
