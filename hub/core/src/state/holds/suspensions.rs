//! Suspensions set at the hub. Each ends when it expires (`leader::suspension_expiry`) or when an operator resumes it.
//!
//! **Invariant:** a suspended bundle or cluster gets no new assignments. The spoke is also told to stop reconciling it.

use std::collections::BTreeMap;

use proto_model::limits;
use proto_model::suspend::CLUSTER;
use proto_model::time::utc;
use serde::{Deserialize, Serialize};

use super::{HoldHandler, HubHolds};
use crate::state::Attribution;
use crate::state::command::{BulkSuspension, ExpiredSuspension, ReturnedSuspension};
use crate::state::{Refused, results, stored_text};

/// The suspensions of a cluster, by scope: a full bundle name or [`CLUSTER`].
pub type Suspensions = BTreeMap<String, Suspension>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suspension {
    /// The revision that created it, which identifies it to the spoke.
    pub id: u64,
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "why")]
    pub reason: String,
    pub at_unix_millis: u64,
    pub until_unix_millis: u64,
}

/// Whether the bundle targets the cluster, or is deployed there.
pub(in crate::state) fn can_suspend(bundle: &hub_delivery::facts::Bundle, cluster: u32) -> bool {
    bundle.wanted.get(cluster).is_some() || bundle.entries.values().any(|own| own.generations.contains_key(&cluster))
}

impl HubHolds {
    /// A suspended spoke would not act on its cluster's removal.
    pub(in crate::state) fn check_not_suspended(&self, name: &str) -> Result<(), Refused> {
        let Some((scope, one)) = self.suspensions.get(name).and_then(|all| all.iter().next()) else { return Ok(()) };
        let bundle = if scope == CLUSTER { String::new() } else { format!(" {scope}") };
        Err(Refused::Invalid(format!(
            "{name}{bundle} is suspended until {}; run `drover resume {name}{bundle}` first, or wait until then",
            utc(one.until_unix_millis)
        )))
    }

    #[must_use]
    pub fn suspensions_of(&self, cluster: &str) -> Suspensions {
        self.suspensions.get(cluster).cloned().unwrap_or_default()
    }

    /// The scope and suspension that cover a bundle in a cluster: its own or the whole cluster's, whichever lasts
    /// longer.
    #[must_use]
    pub fn suspension(&self, cluster: &str, bundle: &str) -> Option<(&str, &Suspension)> {
        let all = self.suspensions.get(cluster)?;
        let found = [bundle, CLUSTER].into_iter().filter_map(|scope| all.get_key_value(scope));
        found.map(|(scope, one)| (&**scope, one)).max_by_key(|(_, one)| one.until_unix_millis)
    }

    /// Whether the hub has exactly this suspension: of the bundle, or without one, of the whole cluster.
    #[must_use]
    pub fn has_suspension(&self, cluster: &str, bundle: Option<&str>) -> bool {
        self.suspensions.get(cluster).is_some_and(|all| all.contains_key(bundle.unwrap_or(CLUSTER)))
    }
}

impl HoldHandler<'_> {
    pub(in crate::state) fn forget_cluster(&mut self, name: &str) {
        self.holds.suspensions.remove(name);
    }

    pub(in crate::state) fn expire_suspensions(&mut self, expired: &[ExpiredSuspension]) {
        for ExpiredSuspension { cluster, scope, id } in expired {
            let mut all = self.holds.suspensions_of(cluster);
            if all.get(scope).is_some_and(|one| one.id == *id) {
                all.remove(scope);
                self.store_suspensions(cluster, all);
                self.audit.append(self.header, stored_text::HUB, stored_text::suspension_expired(cluster, scope), "");
            }
        }
    }

    pub(in crate::state) fn restart_future_suspensions(&mut self) {
        for (cluster, mut all) in self.holds.suspensions.clone() {
            for suspension in all.values_mut() {
                let ahead = suspension.at_unix_millis.saturating_sub(self.header.at_unix_millis());
                suspension.at_unix_millis -= ahead;
                suspension.until_unix_millis -= ahead;
            }
            self.store_suspensions(&cluster, all);
        }
    }

    /// Takes the suspensions that a spoke has returned to a recovered hub. Of two for one scope, the longer one counts.
    pub(in crate::state) fn adopt_suspensions(
        &mut self,
        cluster: &str,
        returned: &BTreeMap<String, ReturnedSuspension>,
    ) {
        let mut all = self.holds.suspensions_of(cluster);
        let at_unix_millis = self.header.at_unix_millis();
        for (scope, ReturnedSuspension { id, remaining_millis, actor, reason }) in returned {
            let until_unix_millis = at_unix_millis + (limits::SUSPENSION_SECS_MAX * 1_000).min(*remaining_millis);
            let is_new = match all.get(scope) {
                Some(known) => known.id != *id && known.until_unix_millis < until_unix_millis,
                None => *remaining_millis > 0 && all.len() < limits::SUSPENSIONS_PER_CLUSTER_MAX,
            };
            if is_new {
                let Attribution { actor, reason } = Attribution::abridged(actor, reason);
                all.insert(scope.clone(), Suspension { id: *id, actor, reason, at_unix_millis, until_unix_millis });
            }
        }
        self.store_suspensions(cluster, all);
    }

    fn store_suspensions(&mut self, cluster: &str, kept: Suspensions) {
        if kept.is_empty() {
            self.holds.suspensions.remove(cluster);
        } else if self.holds.suspensions.get(cluster) != Some(&kept) {
            self.holds.suspensions.insert(cluster.into(), kept);
        }
    }

    /// A refusal for one cluster undoes the entry, and so the changes to all of them.
    pub(in crate::state) fn change_suspensions(
        &mut self,
        bulk: &BulkSuspension,
        by: &Attribution,
    ) -> Result<String, Refused> {
        let changed = || Refused::Invalid("a selected cluster was just removed or resumed; try again".into());
        let bundle = bulk.bundle.as_deref();
        for number in &bulk.clusters.0 {
            let cluster = self.membership.names().get(&number).cloned().ok_or_else(changed)?;
            match bulk.duration_millis {
                Some(millis) => self.suspend(&cluster, bundle, millis, by)?,
                None => self.resume(&cluster, bundle).map_err(|_| changed())?,
            };
        }
        let target = stored_text::bulk_target(bulk);
        Ok(match bulk.duration_millis {
            Some(millis) => {
                let arguments = format!("-l '{}' {}", bulk.selector, bundle.unwrap_or_default());
                results::suspended(
                    target,
                    utc(self.header.at_unix_millis().saturating_add(millis)),
                    arguments.trim_end(),
                )
            }
            None => results::resumed(target),
        })
    }

    /// Creates or replaces a suspension.
    pub(in crate::state) fn suspend(
        &mut self,
        cluster: &str,
        bundle: Option<&str>,
        duration_millis: u64,
        by: &Attribution,
    ) -> Result<String, Refused> {
        let Attribution { actor, reason } = by;
        let known = self.membership.clusters().get(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        if let Some(name) = bundle {
            let bundle = self.delivery.named(name).ok_or_else(|| Refused::unknown("bundle", name))?;
            if !can_suspend(bundle, known.number) {
                return Err(Refused::Invalid(format!(
                    "bundle {name} neither targets cluster {cluster} nor is deployed there; `drover explain \
                         {cluster}` lists its bundles"
                )));
            }
        }
        let days = limits::SUSPENSION_SECS_MAX / 86_400;
        if duration_millis == 0 || duration_millis > limits::SUSPENSION_SECS_MAX * 1_000 {
            return Err(Refused::Invalid(format!(
                "the duration of a suspension must be greater than zero and at most {days} days; to extend \
                     it, suspend again before it ends"
            )));
        }
        if reason.len() > limits::REASON_BYTES_MAX || reason.chars().any(char::is_control) {
            let max = limits::REASON_BYTES_MAX;
            return Err(Refused::Invalid(format!("the reason must be one line of at most {max} bytes")));
        }
        let scope = bundle.unwrap_or(CLUSTER);
        let mut all = self.holds.suspensions_of(cluster);
        let until_unix_millis = self.header.at_unix_millis().saturating_add(duration_millis);
        let id = self.header.revision() + 1;
        let at_unix_millis = self.header.at_unix_millis();
        let one = Suspension { id, actor: actor.clone(), reason: reason.clone(), at_unix_millis, until_unix_millis };
        all.insert(scope.into(), one);
        if all.len() > limits::SUSPENSIONS_PER_CLUSTER_MAX {
            return Err(Refused::Invalid(format!(
                "cluster {cluster} already has {} suspensions; suspend the whole cluster instead",
                limits::SUSPENSIONS_PER_CLUSTER_MAX
            )));
        }
        self.holds.suspensions.insert(cluster.into(), all);
        let arguments = bundle.map_or_else(|| cluster.to_owned(), |bundle| format!("{cluster} {bundle}"));
        Ok(results::suspended(
            stored_text::scope_name(cluster, bundle.unwrap_or(CLUSTER)),
            utc(until_unix_millis),
            arguments,
        ))
    }

    /// Ends a suspension early.
    pub(in crate::state) fn resume(&mut self, cluster: &str, bundle: Option<&str>) -> Result<String, Refused> {
        if !self.membership.clusters().contains_key(cluster) {
            return Err(Refused::unknown("cluster", cluster));
        }
        let scope = bundle.unwrap_or(CLUSTER);
        let mut all = self.holds.suspensions_of(cluster);
        let ended = all.remove(scope);
        let others: Vec<String> =
            all.iter().map(|(scope, one)| stored_text::suspension(cluster, scope, one.until_unix_millis)).collect();
        if ended.is_none() {
            let others = if others.is_empty() { "none".to_owned() } else { others.join(", ") };
            let target = stored_text::scope_name(cluster, scope);
            return Err(Refused::Invalid(format!(
                "{target} is not suspended at the hub; hub suspensions for this cluster: {others}"
            )));
        }
        self.store_suspensions(cluster, all);
        let scope = stored_text::scope_name(cluster, scope);
        Ok(if others.is_empty() { results::resumed(scope) } else { results::resumed_in_part(scope, others.join(", ")) })
    }
}
