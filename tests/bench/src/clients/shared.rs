//! The state that all clients of one process share.

use parking_lot::Mutex;
use proto_model::token::JoinToken;
use tokio::sync::watch;

use super::Counts;
use super::content::Content;

pub(super) struct Shared {
    pub(super) token: JoinToken,
    pub(super) content: Mutex<Content>,
    pub(super) counts: Mutex<Counts>,
    pub(super) is_reporting: watch::Sender<bool>,
}
