//! The rotation of the hub's certificate authority: its keys, its deadline, and who still depends on the old CA.
//!
//! A rotation starts an overlap, in which both CAs are trusted, and ends by dropping the old CA. Only one runs at a time.
//! A rotated CA's key is in the log only encrypted, under a key that is not in the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Bits;
use imbl::OrdSet;
use proto_model::time;
use serde::{Deserialize, Serialize};

use super::{AccessControl, AccessHandler};
use crate::limits;
use crate::state::command::{CaAction, CaEvent, CaKeys, Command, MovedOperator, SubjectKind};
use crate::state::{Cluster, Credential, Membership, Refused, SessionId, stored_text};

/// The latest rotation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaRotation {
    pub keys: CaKeys,
    pub started_unix_millis: u64,
    /// When the overlap ends, or ended.
    pub ends_unix_millis: u64,
    /// Clusters that last connected with a certificate of an older CA.
    pub old_clusters: Bits,
    /// Ids of the recorded operator certificates of an older CA.
    pub old_operators: OrdSet<String>,
    /// Replicas that have stored the new CA.
    pub moved_replicas: BTreeSet<u64>,
}

impl CaRotation {
    #[must_use]
    pub fn is_overlapping(&self) -> bool {
        self.keys.previous.is_some()
    }

    /// Whether the hub keeps its quorum without the old CA. A replica that lacks the new CA cannot talk to the others.
    #[must_use]
    pub fn has_quorum(&self, voters: &[u64]) -> bool {
        voters.iter().filter(|id| self.moved_replicas.contains(id)).count() > voters.len() / 2
    }
}

impl AccessControl {
    /// The clusters that the end of the overlap cuts off, or has cut off, sorted by name.
    #[must_use]
    pub(in crate::state) fn clusters_on_old_ca<'a>(&self, membership: &'a Membership) -> Vec<&'a str> {
        let numbers = self.ca.iter().flat_map(|ca| &ca.old_clusters.0);
        let known = numbers.filter_map(|number| membership.by_number(number));
        let mut names: Vec<&str> =
            known.filter(|(_, one)| one.key.is_some() && !one.revoked).map(|(name, _)| name).collect();
        names.sort_unstable();
        names
    }

    /// The rotation, while both CAs are trusted.
    #[must_use]
    pub fn ca_overlap(&self) -> Option<&CaRotation> {
        self.ca.as_deref().filter(|ca| ca.is_overlapping())
    }

    /// The number of rotations that were started.
    #[must_use]
    pub fn ca_serial(&self) -> u32 {
        self.ca.as_ref().map_or(0, |ca| ca.keys.serial)
    }

    /// The operators with a recorded certificate of an older CA that is otherwise valid.
    #[must_use]
    pub fn operators_on_old_ca(&self, now_unix_millis: u64) -> BTreeSet<&str> {
        let ids = self.ca.iter().flat_map(|ca| &ca.old_operators);
        let records = ids.filter_map(|id| self.records.credentials.get(id));
        let valid =
            records.filter(|one| one.revoked_unix_millis.is_none() && one.expires_unix_millis > now_unix_millis);
        valid.map(|one| one.subject.name.as_str()).collect()
    }

    pub(in crate::state) fn is_on_old_ca(&self, cluster: &Cluster) -> bool {
        self.ca.as_ref().is_some_and(|ca| ca.old_clusters.contains(cluster.number))
    }

    /// The command that ends an overlap whose time is up.
    #[must_use]
    pub fn ca_expiry(&self, voters: &[u64], now_unix_millis: u64) -> Option<Command> {
        let ca = self.ca_overlap().filter(|ca| ca.ends_unix_millis <= now_unix_millis && ca.has_quorum(voters))?;
        Some(Command::Ca(CaEvent::Expired { serial: ca.keys.serial }))
    }
}

impl AccessHandler<'_> {
    pub(in crate::state) fn change_ca(&mut self, action: &CaAction) -> Result<String, Refused> {
        match action {
            CaAction::Start { keys, overlap_secs } => self.start_ca_rotation(keys, *overlap_secs),
            CaAction::Extend { overlap_secs } => self.extend_ca_overlap(*overlap_secs),
            CaAction::Finish { force } => {
                self.overlap_mut()?;
                let left = self.access.clusters_on_old_ca(self.membership);
                if !force && !left.is_empty() {
                    return Err(Refused::Invalid(format!(
                        "finishing now would cut off the clusters that still use the old CA: {}; wait until they have \
                         connected with an up-to-date spoke, or pass --force and join them again",
                        shortened(&left)
                    )));
                }
                self.end_ca_overlap()
            }
            CaAction::MoveOperator(operator) => self.move_operator(operator),
        }
    }

    pub(in crate::state) fn record_ca_event(&mut self, event: &CaEvent) -> Result<(), Refused> {
        let outdated = || Refused::Invalid("the CA rotation has changed in the meantime".into());
        let ca = self.access.ca.as_mut().map(Arc::make_mut).ok_or_else(outdated)?;
        match event {
            CaEvent::Cluster { cluster, incarnation, session, serial } => {
                let session = SessionId { incarnation: *incarnation, number: *session };
                let known = self.membership.clusters().get(cluster).filter(|known| known.session_id() == session);
                let number =
                    known.ok_or_else(|| Refused::Invalid(format!("cluster {cluster} has a newer session")))?.number;
                match *serial == ca.keys.serial {
                    true => ca.old_clusters.0.remove(number),
                    false => ca.old_clusters.0.insert(number),
                };
            }
            CaEvent::Replica { id, serial } if *serial == ca.keys.serial => {
                ca.moved_replicas.insert(*id);
            }
            CaEvent::Expired { serial }
                if *serial == ca.keys.serial && ca.ends_unix_millis <= self.header.at_unix_millis() =>
            {
                let message = self.end_ca_overlap()?;
                self.audit.append(self.header, stored_text::HUB, message, "");
            }
            CaEvent::Replica { .. } | CaEvent::Expired { .. } => return Err(outdated()),
        }
        Ok(())
    }

    fn start_ca_rotation(&mut self, keys: &CaKeys, overlap_secs: u64) -> Result<String, Refused> {
        if let Some(running) = self.access.ca_overlap() {
            return Err(Refused::Invalid(format!(
                "a CA rotation is already running, and its overlap ends on {}; see `drover hub rotate-ca --status`, \
                 and use --extend or --finish",
                time::utc(running.ends_unix_millis)
            )));
        }
        if keys.serial != self.access.ca_serial() + 1 || keys.previous.is_none() {
            return Err(Refused::Invalid("the CA has changed in the meantime; try again".into()));
        }
        let enrolled = self.membership.clusters().values().filter(|cluster| cluster.key.is_some());
        let certificates =
            self.access.records.credentials.iter().filter(|(_, one)| one.subject.kind == SubjectKind::Operator);
        let ends_unix_millis = self.after(overlap_secs);
        self.access.ca = Some(Arc::new(CaRotation {
            keys: keys.clone(),
            started_unix_millis: self.header.at_unix_millis(),
            ends_unix_millis,
            old_clusters: Bits(enrolled.map(|cluster| cluster.number).collect()),
            old_operators: certificates.map(|(id, _)| id.clone()).collect(),
            moved_replicas: BTreeSet::new(),
        }));
        Ok(stored_text::ca_rotation_started(ends_unix_millis))
    }

    fn extend_ca_overlap(&mut self, overlap_secs: u64) -> Result<String, Refused> {
        let ends_unix_millis = self.after(overlap_secs);
        let ca = self.overlap_mut()?;
        if ends_unix_millis < ca.ends_unix_millis {
            return Err(Refused::Invalid(format!(
                "the overlap already lasts until {}, and --extend counts from now; give a longer duration, or end the \
                 overlap with --finish",
                time::utc(ca.ends_unix_millis)
            )));
        }
        ca.ends_unix_millis = ends_unix_millis;
        Ok(stored_text::ca_overlap_extended(ends_unix_millis))
    }

    fn end_ca_overlap(&mut self) -> Result<String, Refused> {
        let now = self.header.at_unix_millis();
        let ca = self.overlap_mut()?;
        ca.keys.previous = None;
        ca.ends_unix_millis = now;
        Ok(stored_text::ca_overlap_ended(self.access.clusters_on_old_ca(self.membership).len()))
    }

    /// A certificate that was issued offline gets a record here. Whoever has the old CA's key can make such
    /// certificates, so each one that outlives that CA must be listed and revocable.
    fn move_operator(&mut self, operator: &MovedOperator) -> Result<String, Refused> {
        let MovedOperator { id, subject, role, issued_unix_millis, expires_unix_millis } = operator;
        self.overlap_mut()?.old_operators.remove(id);
        let record = self.access.records.credentials.get(id);
        let is_revoked = match record {
            Some(record) => record.subject != *subject || record.revoked_unix_millis.is_some(),
            None => self.access.records.revoked.get(&subject.actor()).is_some_and(|at| issued_unix_millis <= at),
        };
        if is_revoked {
            return Err(Refused::Invalid(format!("{subject} was revoked; ask an admin for a new certificate")));
        }
        if record.is_none() {
            let credential = Credential {
                subject: subject.clone(),
                role: *role,
                creator: subject.actor(),
                created_unix_millis: self.header.at_unix_millis(),
                expires_unix_millis: self.after(limits::CREDENTIAL_SECS_MAX).min(*expires_unix_millis),
                revoked_unix_millis: None,
            };
            Arc::make_mut(&mut self.access.records).issue(id, credential)?;
        }
        Ok(stored_text::operator_moved(subject, id))
    }

    fn overlap_mut(&mut self) -> Result<&mut CaRotation, Refused> {
        let running = self.access.ca.as_mut().filter(|ca| ca.is_overlapping()).map(Arc::make_mut);
        running
            .ok_or_else(|| Refused::Invalid("no CA rotation is running; start one with `drover hub rotate-ca`".into()))
    }

    fn after(&self, secs: u64) -> u64 {
        self.header.at_unix_millis().saturating_add(secs.saturating_mul(1_000))
    }
}

fn shortened(names: &[&str]) -> String {
    let (shown, rest) = names.split_at(names.len().min(limits::CA_NAMES_SHOWN_MAX));
    if rest.is_empty() { shown.join(", ") } else { format!("{} and {} more", shown.join(", "), rest.len()) }
}

#[cfg(test)]
mod tests;
