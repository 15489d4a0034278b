//! The names of `StatusService`'s enum values in the CLI's JSON and in `Control`. Programs compare them.

use crate::status::{Backend, Connection, Health, HoldKind, RolloutPhase, Severity, SyncState, WaveState};

impl Health {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "Healthy",
            Self::Progressing => "Progressing",
            Self::Degraded => "Degraded",
            Self::Unknown | Self::Unspecified => "Unknown",
        }
    }
}

impl SyncState {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Applying => "Applying",
            Self::Applied => "Applied",
            Self::Waiting => "Waiting",
            Self::Failed => "Failed",
            Self::Removing => "Removing",
            Self::Unspecified => "Unknown",
        }
    }
}

impl Backend {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kubernetes | Self::Unspecified => "kubernetes",
            Self::Ansible => "ansible",
        }
    }
}

impl HoldKind {
    /// Such as `spokeTooOld`.
    #[must_use]
    pub fn name(self) -> String {
        let mut name = format!("{self:?}");
        name.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
        name
    }
}

impl RolloutPhase {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Failed => "failed",
            Self::Aborted => "aborted",
            Self::Done => "done",
            Self::Superseded => "superseded",
            Self::Unspecified => "unknown",
        }
    }
}

impl WaveState {
    /// Such as `awaiting_approval`.
    #[must_use]
    pub fn name(self) -> String {
        self.as_str_name().trim_start_matches("WAVE_STATE_").to_lowercase()
    }
}

impl Severity {
    /// Such as `degraded`.
    #[must_use]
    pub fn name(self) -> String {
        self.as_str_name().trim_start_matches("SEVERITY_").to_lowercase()
    }
}

impl Connection {
    /// Such as `not_joined`.
    #[must_use]
    pub fn name(self) -> String {
        self.as_str_name().trim_start_matches("CONNECTION_").to_lowercase()
    }
}
