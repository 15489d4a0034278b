//! The spec types of receivers and notifications. Their doc comments are the schema descriptions.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A destination for notifications. Only the root source can declare one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ReceiverSpec {
    /// The protocol.
    #[serde(rename = "type")]
    pub protocol: ReceiverType,
    /// The URL of a webhook, of GitHub's API, or of a GitLab or Gitea server. A secret URL, such as Slack's, belongs in
    /// the file `address` of the credentials instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Name of a folder in the hub's credentials directory.
    pub credentials: String,
    /// The repository that gets commit statuses, as `OWNER/NAME`. Defaults to the one in each source's URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
}

/// The protocol of a receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ReceiverType {
    /// Events as JSON, signed as specified by Standard Webhooks.
    Webhook,
    /// Events as text, for a Slack-compatible incoming webhook.
    Slack,
    /// Commit statuses on GitHub.
    Github,
    /// Commit statuses on GitLab.
    Gitlab,
    /// Commit statuses on Gitea or Forgejo.
    Gitea,
    /// Events as Adaptive Cards, for the webhook of a Microsoft Teams workflow.
    Teams,
    /// Events as text, for the webhook of a Google Chat space.
    GoogleChat,
}

/// Sends a source's events or commit statuses to a receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NotificationSpec {
    /// Name of a Receiver. An additional source can use only those in its `may.receivers`.
    pub receiver: String,
    /// Names of the sources to report on, or `*` for all. Defaults to this source, and only the root source can set it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub sources: BTreeSet<String>,
    /// Names of the bundles to report on, without their source. Defaults to all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub bundles: BTreeSet<String>,
    /// The events to send to a webhook or chat receiver. Defaults to all except `started`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<BTreeSet<EventType>>,
    /// How many clusters may be offline or not joined when a commit's status becomes a success. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_offline: Option<u32>,
}

/// An event of a rollout or a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum EventType {
    /// A rollout started.
    Started,
    /// A wave is waiting for approval.
    AwaitingApproval,
    /// The deletion guard is waiting for approval.
    DeletionsBlocked,
    /// An operator paused a rollout.
    Paused,
    /// A rollout finished without failed clusters.
    Succeeded,
    /// A wave exceeded its failure budget or failed a metric gate, or a rollout finished with failed clusters.
    Failed,
    /// A rollout was aborted.
    Aborted,
    /// A bundle was rolled back, automatically or by an operator.
    RolledBack,
    /// A commit has errors.
    Defects,
}

/// The entry of [`NotificationSpec::sources`] that selects all sources.
pub const ALL_SOURCES: &str = "*";

impl ReceiverType {
    /// Whether it gets commit statuses instead of events.
    #[must_use]
    pub fn is_commit_status(self) -> bool {
        matches!(self, Self::Github | Self::Gitlab | Self::Gitea)
    }
}

impl NotificationSpec {
    #[must_use]
    pub fn selects_event(&self, event: EventType) -> bool {
        self.events.as_ref().map_or(event != EventType::Started, |events| events.contains(&event))
    }

    /// `bundle` is a full name.
    #[must_use]
    pub fn selects_bundle(&self, bundle: &str) -> bool {
        self.bundles.is_empty() || bundle.split_once('/').is_some_and(|(_, name)| self.bundles.contains(name))
    }
}
