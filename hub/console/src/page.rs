//! A page as a list of regions, which are the unit of live updates.

use http::StatusCode;
use maud::{Markup, PreEscaped, html};
use proto_model::{Digest, printable};
use proto_wire::status::{Filter, ResourceKind, WatchRequest};

/// The containers of a page: one across the top, and two columns below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Slot {
    Top,
    Main,
    Side,
}

impl Slot {
    pub(crate) fn id(self) -> &'static str {
        match self {
            Self::Top => "slot-top",
            Self::Main => "slot-main",
            Self::Side => "slot-side",
        }
    }
}

pub(crate) struct Region {
    pub(crate) id: &'static str,
    pub(crate) slot: Slot,
    /// Changes with the content.
    pub(crate) version: String,
    /// The region's element.
    pub(crate) html: Markup,
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) title: String,
    pub(crate) status: StatusCode,
    pub(crate) regions: Vec<Region>,
    /// Reports the changes that affect the page. A page without one is polled.
    pub(crate) watch: Option<WatchRequest>,
    /// The browser asks for no updates.
    pub(crate) is_static: bool,
    /// The page changes with time alone, so it is rendered again with each keepalive.
    pub(crate) has_countdown: bool,
    /// A class for `main`, for pages with a layout of their own.
    pub(crate) layout: &'static str,
}

impl Page {
    /// Empty content adds nothing.
    pub(crate) fn add(&mut self, slot: Slot, id: &'static str, content: Markup) {
        if !content.0.is_empty() {
            let content = PreEscaped(printable::reveal_bidi(content.0));
            let version = Digest::of_parts([id.as_bytes(), content.0.as_bytes()]).short();
            let html = html! { div.region id=(id) data-version=(version) { (content) } };
            self.regions.push(Region { id, slot, version, html });
        }
    }

    /// Adds a region above all others.
    pub(crate) fn add_banner(&mut self, id: &'static str, content: Markup) {
        let before = self.regions.len();
        self.add(Slot::Top, id, content);
        let added = self.regions.len() - before;
        self.regions.rotate_right(added);
    }

    pub(crate) fn follow(&mut self, filter: Filter, kinds: &[ResourceKind]) {
        let kinds = kinds.iter().copied().map(i32::from).collect();
        self.watch = Some(WatchRequest { filter: Some(filter), kinds, ..WatchRequest::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_reverse_a_page() {
        let mut page = Page::default();
        page.add(Slot::Main, "diff", html! { "<é>\u{202e}exe\u{2066}" });
        assert!(page.regions[0].html.0.ends_with(">&lt;é&gt;[U+202E]exe[U+2066]</div>"));
    }
}
