//! Injects temporary API server faults: throttling, exhausted quotas, failing webhooks and a full ledger.

use proto_model::{GroupKind, limits};
use spoke_core::port::{Failure, Reason, Write};
use spoke_memory::{Fault as Refusal, Verb};

use super::{Happening, World};
use crate::counts::Fault;

impl World {
    /// Injects a random fault in a cluster for a few seconds.
    pub(super) fn trouble(&mut self, cluster: &str) {
        let kinds = [("", "ConfigMap"), ("", "Secret"), ("apps", "Deployment")];
        let kind =
            self.rng.pick(&kinds).map(|(group, kind)| GroupKind { group: (*group).into(), kind: (*kind).into() });
        let (fault, refusal) = match self.rng.below(6) {
            4..=5 => return self.fill_ledger(cluster),
            0 => {
                let mut refusal = Refusal::of(Reason::Throttled);
                refusal.failure.retry_after_millis = Some(self.rng.between(500, 3_000));
                (Fault::Throttling, refusal)
            }
            1 => (Fault::QuotaFull, Refusal { verbs: vec![Verb::Apply], kind, ..Refusal::of(Reason::Quota) }),
            2 => {
                let verbs = vec![Verb::Apply, Verb::DryRun, Verb::Patch, Verb::Delete];
                (Fault::WebhookDown, Refusal { verbs, kind, ..Refusal::of(Reason::Webhook) })
            }
            _ => (Fault::DryRunsRefused, Refusal { verbs: vec![Verb::DryRun], kind, ..Refusal::of(Reason::Webhook) }),
        };
        let Some(site) = self.sites.get_mut(cluster) else { return };
        site.state.refuse(refusal);
        self.counts.fault(fault);
        self.tell(|| format!("{cluster}: API server fault starts: {fault:?}"));
        self.soon(500, 6_000, Happening::Eases { cluster: cluster.to_owned() });
    }

    /// Makes a cluster's ledger reject new content for a few seconds.
    fn fill_ledger(&mut self, cluster: &str) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.is_full = true;
        }
        self.tell(|| format!("{cluster}: its ledger is full"));
        self.soon(2_000, 15_000, Happening::Eases { cluster: cluster.to_owned() });
    }

    /// If the ledger is full and the write has packs, returns how many parts become durable, and the error.
    pub(super) fn lacks_room(&mut self, cluster: &str, write: &Write) -> Option<(usize, Failure)> {
        let packs = write.puts.iter().take_while(|(key, _)| key.starts_with("bundle/")).count();
        if packs == 0 || !self.sites.get(cluster)?.is_full {
            return None;
        }
        self.counts.fault(Fault::LedgerFull);
        let message = "full ledger injected by the simulation".to_owned();
        Some((self.rng.place(packs), Failure { reason: Reason::NoRoom, message, retry_after_millis: None }))
    }

    /// Periodically resends deltas that spokes rejected.
    pub(super) fn tries_again(&mut self) {
        self.queue.put(self.now + limits::NACK_RETRY_SECS * 1_000, Happening::TriesAgain);
        for replica in self.hub.running() {
            self.send_refused(replica);
        }
    }

    pub(super) fn eases(&mut self, cluster: &str) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.state.allow();
            site.is_full = false;
        }
        self.tell(|| format!("{cluster}: API server fault ends"));
    }
}
