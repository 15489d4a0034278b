//! One client's side of the sync protocol, without I/O. It keeps no content.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use proto_model::ansible::Backend;
use proto_model::delta::{self, Delta, HeldEntry, Hello, Recount, ToHub, ToSpoke};
use proto_model::encrypted::AgeRecipients;
use proto_model::live_fields::{FieldReport, FieldRequest, Reading};
use proto_model::profile::{self, Profile};
use proto_model::query::Capabilities;
use proto_model::receipt::{self, Returned, SealedReceipts};
use proto_model::resume::Interrupted;
use proto_model::variant::APPLY_RULES;
use proto_model::{Digest, Fence, Health, Report, Sync, Variables, assign};

use super::content::Content;

#[derive(Default)]
pub(super) struct Ledger {
    fence: Fence,
    fence_mac: Vec<u8>,
    session_token: Vec<u8>,
    bundles: BTreeMap<String, Bundle>,
    /// The delta that is arriving, and the digests of its parts so far.
    incoming: Option<(Delta, BTreeSet<Digest>)>,
    /// The replicas that the hub last announced.
    pub(super) addresses: Vec<String>,
    is_like_spoke: bool,
    needs_profile: bool,
    /// The ids of the live fields that the hub has asked for, by bundle.
    fields: BTreeMap<String, Vec<u64>>,
    receipts: SealedReceipts,
}

struct Bundle {
    held: HeldEntry,
    entry: assign::Entry,
    report: Report,
    is_reported: bool,
    /// Whether a report of its progress comes first.
    is_progressing: bool,
}

impl Ledger {
    pub(super) fn new(is_like_spoke: bool) -> Self {
        Self { is_like_spoke, ..Self::default() }
    }

    /// Starts a session.
    pub(super) fn hello(&mut self, cluster: &str) -> ToHub {
        (self.incoming, self.needs_profile) = (None, self.is_like_spoke);
        ToHub::Hello(Hello {
            fence: self.fence.clone(),
            fence_mac: self.fence_mac.clone(),
            root: self.root(),
            reports_digest: delta::reports_digest(self.bundles.values().map(|bundle| &bundle.report)),
            session_token: self.session_token.clone(),
            cluster_uid: format!("uid-{cluster}"),
            rules: assign::RULES,
            version: env!("CARGO_PKG_VERSION").into(),
            queries: Capabilities { kinds: Box::default() },
            receipts: self.is_like_spoke.then(|| receipt::sum(self.receipts.values().map(|receipt| receipt.id))),
            suspended: false,
            age_recipients: AgeRecipients::default(),
            is_observing: false,
            apply_rules: APPLY_RULES,
            backend: Backend::Kubernetes,
            interrupted: Interrupted { has_parts: false, partial: None },
        })
    }

    /// Returns the reply. Fails if the hub breaks the protocol or has lost state.
    pub(super) fn receive(&mut self, message: ToSpoke, content: &mut Content) -> Result<Option<ToHub>> {
        let part = match message {
            ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, addresses } => {
                ensure!(
                    !want_recount || self.is_like_spoke || self.bundles.is_empty(),
                    "the hub has lost this cluster's assignments"
                );
                (self.session_token, self.addresses) = (session_token, addresses);
                self.bundles.values_mut().for_each(|bundle| bundle.is_reported &= !want_reports);
                let holding = self.bundles.iter().map(|(name, bundle)| (name.clone(), bundle.held));
                return Ok(want_holding.then(|| ToHub::Holding(holding.collect())));
            }
            ToSpoke::Delta(delta) => {
                ensure!(delta.base == self.root(), "a delta is not based on this client's entries");
                self.fence.admits(&delta.fence, delta.base == delta.root)?;
                self.incoming = Some((delta, BTreeSet::new()));
                None
            }
            ToSpoke::FieldRequest(FieldRequest { bundle, fields }) if self.is_like_spoke => {
                self.fields.insert(bundle.clone(), fields.iter().map(|field| field.id).collect());
                return Ok(self.field_report(&bundle));
            }
            ToSpoke::Receipts { receipts, is_complete } => {
                self.receipts.retain(|_, _| !is_complete);
                self.receipts.extend(receipts);
                return Ok(None);
            }
            ToSpoke::ReceiptRequest => {
                return Ok(Some(ToHub::Returned(Returned { receipts: self.receipts.clone(), ..Returned::default() })));
            }
            ToSpoke::Variant(part) => content.add_variant(&part).map(|()| Some(part.digest))?,
            ToSpoke::Body(part) => content.add_body(&part).map(|()| Some(part.digest))?,
            _ => return Ok(None),
        };
        let Some((delta, mut parts)) = self.incoming.take() else { return Ok(None) };
        parts.extend(part);
        if self.is_complete(&delta, &parts, content) {
            return self.store(delta, content).map(Some);
        }
        self.incoming = Some((delta, parts));
        Ok(None)
    }

    /// For a restored hub. It needs no list of objects while it has the content.
    pub(super) fn recounts(&self) -> impl Iterator<Item = ToHub> {
        self.bundles.iter().map(|(name, bundle)| {
            ToHub::Recount(Recount {
                bundle: name.clone(),
                entry: bundle.entry.clone(),
                objects: BTreeMap::new(),
                orphans: false,
            })
        })
    }

    /// Only parts that arrived on this client's own stream count.
    fn is_complete(&self, delta: &Delta, parts: &BTreeSet<Digest>, content: &Content) -> bool {
        delta.set.iter().all(|(name, entry)| {
            let old = self.bundles.get(name).and_then(|bundle| bundle.held.variant);
            entry.assignment().is_none_or(|run| {
                let mut added = content.objects(Some(run.variant)).difference(content.objects(old));
                old == Some(run.variant) || (parts.contains(&run.variant) && added.all(|body| parts.contains(body)))
            })
        })
    }

    fn store(&mut self, delta: Delta, content: &Content) -> Result<ToHub> {
        let generation = delta.fence.generation;
        self.bundles.retain(|name, _| !delta.forget.contains(name));
        for (name, entry) in delta.set {
            let run = entry.assignment();
            let variant = run.map(|run| run.variant);
            let report = Report {
                bundle: name.clone(),
                generation,
                variant,
                variables: run.map_or_else(|| Variables::default().digest(), |run| run.variables.digest()),
                sync: Sync::Applied,
                health: Health::Healthy,
                drifted: false,
                suspended: false,
                installed: true,
                objects: content.objects(variant).len() as u64,
                problems: Vec::new(),
                problems_more: 0,
                release: Default::default(),
                since_unix_millis: 0,
            };
            let held = HeldEntry { digest: entry.digest(), variant };
            self.bundles
                .insert(name, Bundle { held, entry, report, is_reported: false, is_progressing: self.is_like_spoke });
        }
        ensure!(self.root() == delta.root, "a delta does not lead to its root");
        (self.fence, self.fence_mac) = (delta.fence, delta.fence_mac);
        Ok(ToHub::Ack { generation, root: delta.root })
    }

    /// The reports that have not been sent yet. [`Self::finish_progress`] can give further ones.
    pub(super) fn take_reports(&mut self) -> Vec<ToHub> {
        let (mut reports, mut finished) = (Vec::new(), Vec::new());
        if std::mem::take(&mut self.needs_profile) {
            let facts = [(profile::KUBERNETES, "1.33"), (profile::ARCH, "amd64"), (profile::NODES, "3")];
            let facts = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            reports.push(ToHub::Profile(Box::new(Profile { facts, variables: Some(BTreeMap::new()) })));
        }
        for (name, bundle) in self.bundles.iter_mut().filter(|(_, bundle)| !bundle.is_reported) {
            let health = if bundle.is_progressing { Health::Progressing } else { Health::Healthy };
            reports.push(ToHub::Report(Report { health, ..bundle.report.clone() }));
            finished.extend((!bundle.is_progressing).then(|| name.clone()));
            bundle.is_reported = true;
        }
        reports.extend(finished.iter().filter_map(|name| self.field_report(name)));
        reports
    }

    pub(super) fn is_progressing(&self) -> bool {
        self.bundles.values().any(|bundle| bundle.is_progressing)
    }

    pub(super) fn finish_progress(&mut self) {
        for bundle in self.bundles.values_mut().filter(|bundle| bundle.is_progressing) {
            (bundle.is_progressing, bundle.is_reported) = (false, false);
        }
    }

    /// Each field has the variant as its value.
    fn field_report(&self, bundle: &str) -> Option<ToHub> {
        let (ids, variant) = (self.fields.get(bundle)?, self.bundles.get(bundle)?.held.variant?);
        let readings = ids.iter().map(|id| Reading { id: *id, value: Ok(variant.short().into()), age_millis: 0 });
        Some(ToHub::Fields(FieldReport { bundle: bundle.to_owned(), readings: readings.collect() }))
    }

    pub(super) fn holds_any(&self, variants: &BTreeSet<Digest>) -> bool {
        self.bundles.values().filter_map(|bundle| bundle.held.variant).any(|variant| variants.contains(&variant))
    }

    fn root(&self) -> Digest {
        assign::root_of(self.bundles.iter().map(|(name, bundle)| (name.as_str(), &bundle.held.digest)))
    }
}
