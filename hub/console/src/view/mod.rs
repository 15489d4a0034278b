//! Parts that several pages share. They turn API messages into markup, and make no calls.

pub(crate) mod changes;
pub(crate) mod events;
pub(crate) mod facts;
mod icons;
pub(crate) mod map;
pub(crate) mod state;
mod text;
mod widgets;

pub(crate) use icons::{icon, icon_definitions};
pub(crate) use state::Tone;
pub(crate) use text::*;
pub(crate) use widgets::*;
