//! The audit log, and the results of recent operator requests.
//!
//! Example: Ann pauses a rollout with request `r1`. The answer is lost, so her CLI sends `r1` again. [`Requests`] still
//! has the first result, so nothing is executed twice and [`AuditLog`] has one line.

use imbl::{OrdMap, Vector};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::Refused;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Audit {
    pub at_unix_millis: u64,
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "what")]
    pub action: String,
    /// The operator's reason; may be empty.
    #[serde(rename = "why")]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    pub at_unix_millis: u64,
    pub answer: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct AuditLog {
    /// Oldest first.
    lines: Vector<Audit>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Requests {
    /// Results of operator requests, by request id.
    by_id: OrdMap<String, Request>,
}

impl AuditLog {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self { lines: stored.audit.clone() }
    }

    pub(super) fn lines(&self) -> &Vector<Audit> {
        &self.lines
    }

    /// The only way to change the log, which is why every handler may borrow it.
    pub(super) fn append(&mut self, header: &Header, actor: &str, action: String, reason: &str) {
        let at_unix_millis = header.at_unix_millis();
        self.lines.push_back(Audit { at_unix_millis, actor: actor.to_owned(), action, reason: reason.to_owned() });
        while self.lines.len() > limits::AUDIT_KEPT {
            self.lines.pop_front();
        }
    }
}

impl Requests {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self { by_id: stored.requests.clone() }
    }

    pub(super) fn by_id(&self) -> &OrdMap<String, Request> {
        &self.by_id
    }

    pub(super) fn remember(&mut self, header: &Header, id: &str, answer: &str) -> Result<(), Refused> {
        let now = header.at_unix_millis();
        let oldest = now.saturating_sub(limits::REQUEST_KEPT_SECS * 1000);
        if self.by_id.len() >= limits::REQUESTS_KEPT {
            let kept = self.by_id.iter().filter(|(_, one)| one.at_unix_millis > oldest);
            self.by_id = kept.map(|(id, one)| (id.clone(), one.clone())).collect();
        }
        if self.by_id.len() >= limits::REQUESTS_KEPT {
            return Err(Refused::Invalid("too many operator requests in one day; try again later".into()));
        }
        self.by_id.insert(id.to_owned(), Request { at_unix_millis: now, answer: answer.to_owned() });
        Ok(())
    }
}
