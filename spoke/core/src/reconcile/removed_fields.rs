//! Keeps the fields that Git has removed in the ledger.
//!
//! The write that commits a change deletes the old content, so the same write stores the fields that the change removes.

use std::collections::BTreeMap;

use proto_model::assign::Entry;
use proto_model::{Identity, Variables, object};
use serde_json::Value as Json;

use super::bundle_state::{Bundle, Bundles};
use crate::context::Context;
use crate::ledger::pack::Content;
use crate::ledger::removed_fields::RemovedFieldsRecord;
use crate::ledger_store::LedgerStore;
use crate::limits;
use crate::object::removed_fields;
use crate::object::target::{self, Scopes};
use crate::port::Write;

type Manifests = BTreeMap<Identity, Json>;

/// The records to write with the pending change.
pub(super) fn before_commit(bundles: &mut Bundles, store: &LedgerStore, cx: &Context, scopes: &Scopes) -> Write {
    let mut write = Write::default();
    for (name, content, variables) in store.pending_assignments() {
        let Some(Entry::Run(running)) = store.ledger().entries.get(name) else { continue };
        let Some((bundle, old_content)) = bundles.get_mut(name).zip(store.contents().get(name)) else { continue };
        if running.variant == content.digest() && running.variables == *variables {
            continue;
        }
        let keys = cx.age_keys().for_bundle(name);
        let bind = |content: &Content, variables: &Variables| {
            let manifests = target::bind_all(content, variables, scopes, &keys).ok()?;
            Some(manifests.into_iter().filter_map(|one| Some((object::identity(&one).ok()?, one))).collect())
        };
        let old: Manifests = bind(old_content, &running.variables).unwrap_or_default();
        bundle.follow_removed_fields(&old, bind(content, variables).as_ref());
        bundle.write_removed_fields(name, &mut write);
    }
    write
}

impl Bundle {
    /// `new` is `None` if it fails to bind. The change that repairs it may remove any field.
    fn follow_removed_fields(&mut self, old: &Manifests, new: Option<&Manifests>) {
        let mut room = limits::REMOVED_FIELDS_MAX;
        for (identity, object) in &mut self.objects {
            let before = old.get(identity).unwrap_or(&Json::Null);
            let after = match new {
                // An object that leaves the bundle is not applied again.
                Some(new) => new.get(identity).unwrap_or(before),
                None => &Json::Null,
            };
            if before == after && object.removed_fields.is_empty() {
                continue;
            }
            object.removed_fields.extend(removed_fields::of_manifest(before));
            let kept = removed_fields::of_manifest(after);
            object.removed_fields = object.removed_fields.difference(&kept).copied().take(room).collect();
            room -= object.removed_fields.len();
        }
    }

    pub(super) fn load_removed_fields(&mut self, bytes: &[u8]) {
        self.has_removed_fields_record = true;
        for (identity, fields) in RemovedFieldsRecord::decode(bytes).into_iter().flat_map(|record| record.objects) {
            if let Some(object) = self.objects.get_mut(&identity) {
                object.removed_fields = fields;
            }
        }
    }

    pub(super) fn write_removed_fields(&mut self, name: &str, write: &mut Write) {
        let objects = self.objects.iter().filter(|(_, object)| !object.removed_fields.is_empty());
        let objects =
            Vec::from_iter(objects.map(|(identity, object)| (identity.clone(), object.removed_fields.clone())));
        if !objects.is_empty() {
            self.has_removed_fields_record = true;
            write.puts.push((RemovedFieldsRecord::key(name), RemovedFieldsRecord::new(objects).encode()));
        }
    }

    /// The record is not rewritten as it shrinks, because the next apply drops a field that has gone.
    pub(super) fn delete_empty_removed_fields(&mut self, name: &str, write: &mut Write) {
        if self.has_removed_fields_record && self.objects.values().all(|object| object.removed_fields.is_empty()) {
            self.has_removed_fields_record = false;
            write.deletes.push(RemovedFieldsRecord::key(name));
        }
    }
}
