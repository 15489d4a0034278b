//! The Kubernetes Events that the spoke records in its cluster.

use proto_model::Identity;

/// One Kubernetes Event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubeEvent {
    pub subject: EventSubject,
    /// Type Warning if true, otherwise Normal.
    pub is_warning: bool,
    /// The Event's reason, such as `DriftCorrected`.
    pub reason: &'static str,
    /// At most `limits::EVENT_BYTES_MAX` bytes. Never includes object content.
    pub message: String,
    /// Occurrences since `first_unix_millis`.
    pub count: u64,
    pub first_unix_millis: u64,
    pub last_unix_millis: u64,
}

/// The object that an Event is attached to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventSubject {
    /// An object of a bundle.
    Object {
        identity: Identity,
        /// API version at which it was applied.
        version: String,
        uid: String,
    },
    /// The status ConfigMap ([`STATUS_NAME`](crate::port::STATUS_NAME)), for Events about a bundle or the whole
    /// cluster.
    Status,
}
