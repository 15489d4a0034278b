//! Compares one live object with what it would be after its bundle took it over.
//!
//! Every field of the old tool counts as taken, whatever `adopt` says: a field that only the old tool sets is a
//! difference even if it would stay behind. Every request uses the bundle's service account.

use std::collections::BTreeMap;

use proto_model::bind::{STAMP_ANNOTATION, is_stamped, is_workload};
use proto_model::comparison::{Compared, Verdict};
use proto_model::decrypted::Redactor;
use proto_model::live_diff::{self, Change};
use proto_model::variant::{Adopt, Settings};
use proto_model::{Fence, Identity, name as names, object, restart};
use serde_json::Value as Json;

use super::bundle::{Assigned, cause};
use super::prediction;
use crate::object::field_rules::{self, Replicas};
use crate::object::foreign_owner::{self, ForeignOwner};
use crate::object::managed_fields::{self, Entry};
use crate::object::owner::{self, Owner, Ownership};
use crate::object::target::{DesiredObjects, Target};
use crate::object::{hook_run, injected_ca, kept_values, manual_fields, scaler};
use crate::port::{Cluster, DryRunPatch, Live, Op, Outcome, Reason};

pub(super) struct Takeover<'a> {
    pub(super) cluster: &'a dyn Cluster,
    pub(super) fence: &'a Fence,
    pub(super) bundle: &'a Assigned,
    pub(super) desired: &'a DesiredObjects,
}

/// A verdict that is known without comparing fields, and its message.
type Early = (Verdict, String);

fn failed(outcome: Outcome) -> Early {
    match outcome {
        Outcome::Failed(failure) if failure.reason == Reason::Invalid => {
            (Verdict::Different, format!("the API server rejects the update: {}", failure.message))
        }
        other => (Verdict::Unreadable, cause(other)),
    }
}

impl Takeover<'_> {
    pub(super) async fn compare(&self, identity: &Identity, target: &Target, manifest: &Json) -> Compared {
        self.compare_fields(identity, target, manifest).await.unwrap_or_else(|(verdict, message)| {
            let redacted = Redactor::of(manifest).map(|redactor| redactor.redact(&message));
            Compared::new(identity.clone(), verdict, &self.bundle.name, &redacted.unwrap_or(message))
        })
    }

    async fn compare_fields(&self, identity: &Identity, target: &Target, manifest: &Json) -> Result<Compared, Early> {
        let live = self.read(identity, target, manifest).await?;
        let body = live.object.as_deref().unwrap_or(&Json::Null);
        self.check_adoption(&live, target, manifest)?;
        let after = self.predict(&live, body, target, manifest.clone()).await?;
        let [before, after] = prediction::without_marks(body, &after);
        let mut compared = Compared::new(identity.clone(), Verdict::Equal, &self.bundle.name, "");
        if let Change::Fields { fields, more } = live_diff::compare(&before, &after)
            && !fields.is_empty()
        {
            (compared.verdict, compared.fields, compared.fields_more) = (Verdict::Different, fields, more);
            compared.restarts_pods = restart::replaces_pods(&before, &after);
        }
        if is_stamped(&after) && !is_stamped(&before) {
            compared.message = format!("set `restartOnChange: false` to take it over without {STAMP_ANNOTATION}");
        } else if !self.is_of_release(&live) && foreign_owner::foreign_owners(body).iter().any(ForeignOwner::is_helm) {
            compared.message = "its Helm release blocks a takeover until the bundle sets `takeOverHelmRelease`".into();
        }
        Ok(compared)
    }

    async fn read(&self, identity: &Identity, target: &Target, manifest: &Json) -> Result<Live, Early> {
        let live = match self.send(Op::Get { identity: identity.clone(), version: target.version.clone() }).await {
            Outcome::Got(live) => live,
            Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => None,
            other => return Err(failed(other)),
        };
        let is_transient = live.is_none() || hook_run::runs_to_completion(&identity.kind);
        if is_transient && let Some(hook) = hook_run::hook_of(manifest) {
            let timing = hook.timing(proto_model::hook::Event::Upgrade);
            let message = if timing.pre || timing.post { "a takeover runs it, as an upgrade does" } else { "" };
            return Err((Verdict::Hook, message.into()));
        }
        live.ok_or_else(|| (Verdict::OnlyDrover, "it would be created".into()))
    }

    fn check_adoption(&self, live: &Live, target: &Target, manifest: &Json) -> Result<(), Early> {
        let different = |message: &str| Err((Verdict::Different, message.to_owned()));
        match owner::ownership(live, self.owner()) {
            _ if live.deleting => different("it is being deleted, and would be created again"),
            Ownership::Ours | Ownership::Unmarked if target.policy.create_only => {
                Err((Verdict::Equal, "it is never updated, so its fields were not compared".into()))
            }
            Ownership::Unmarked if self.settings().adopt == Adopt::Never && !self.is_of_release(live) => {
                different("the bundle has `adopt: never`")
            }
            Ownership::Unmarked if is_workload(manifest) && hook_run::hook_of(manifest).is_some() => {
                different("it is a hook, so a takeover may recreate it with its Pods")
            }
            Ownership::Ours | Ownership::Unmarked => Ok(()),
            other => different(&owner::conflict_message(&other, &live.identity).unwrap_or_default()),
        }
    }

    /// Dry-runs the apply, removes the fields that the real one would, and lets the API server fill in defaults again.
    async fn predict(&self, live: &Live, body: &Json, target: &Target, mut manifest: Json) -> Result<Json, Early> {
        let (identity, manager) = (&live.identity, names::field_manager(&self.bundle.name));
        let taken = self.with_taken_fields(live, body, &manager, &manifest);
        let mark = owner::annotation(&self.fence.hub_id, self.fence.incarnation, [self.bundle.name.as_str()]);
        owner::mark(&mut manifest, &owner::label(self.owner(), identity), &mark);
        injected_ca::omit_placeholders(&identity.kind, &mut manifest);
        let is_owned = live.owns_replicas || live.owners.is_empty();
        let replicas = Replicas { is_autoscaled: self.is_autoscaled(live).await?, is_owned };
        let mut manifest = field_rules::keep(
            manifest,
            identity,
            &taken,
            &manager,
            &Vec::from_iter(self.settings().ignored_in_updates().cloned()),
            replicas,
            target.delegation,
        );
        // A status update since the read must not fail the dry-run.
        if let Some(metadata) = manifest["metadata"].as_object_mut() {
            metadata.remove("resourceVersion");
        }
        let is_ignored =
            |path: &[String]| target.ignored.iter().any(|pointer| manual_fields::is_covered(path, pointer));
        if let Some(field) = kept_values::find(&identity.kind, &manifest, &taken)
            && !is_ignored(&["f:spec".to_owned(), format!("f:{field}")])
        {
            return Err((Verdict::Different, kept_values::failure(field).message));
        }
        let (applied, manual) = match self.send(Op::Apply { manifest, manager: manager.clone(), dry_run: true }).await {
            Outcome::Applied(Live { object: Some(applied), manual_fields, .. }) => (applied, manual_fields),
            other => return Err(failed(other)),
        };
        let mut after = without_released(&applied, &taken, &manager);
        for path in manual.iter().filter(|path| target.is_strict && !is_ignored(path)) {
            prediction::remove_field(&mut after, path);
        }
        if after == *applied {
            return Ok(after);
        }
        let request = DryRunPatch {
            account: self.settings().service_account.clone(),
            identity: identity.clone(),
            version: target.version.clone(),
            patch: prediction::patch(body, &after),
        };
        self.cluster.dry_run_patch(request).await.map_err(|failure| failed(Outcome::Failed(failure)))
    }

    /// The live object with the `managedFields` that precede the first apply.
    fn with_taken_fields(&self, live: &Live, body: &Json, manager: &str, manifest: &Json) -> Json {
        let takes_manual = self.settings().adopt == Adopt::Always && !self.is_of_release(live);
        let is_previous = |entry: Entry<'_>| {
            let is_manual = entry.manager().starts_with("kubectl");
            live.owners.is_empty()
                && managed_fields::is_deployment_tool(entry.manager())
                && (takes_manual || !is_manual)
        };
        let (mut taken, version) = (body.clone(), body["apiVersion"].as_str().unwrap_or_default());
        // An object that the bundle has applied before loses the fields that left Git, even if a tool owns them too.
        let entries = managed_fields::after_takeover(body, manager, version, None, is_previous)
            .or_else(|| managed_fields::after_dropping_co_owners(body, manager, manifest));
        if let Some(entries) = entries {
            taken["metadata"]["managedFields"] = entries;
        }
        taken
    }

    async fn is_autoscaled(&self, live: &Live) -> Result<bool, Early> {
        let identity = &live.identity;
        let mut is_found = self.desired.scales.contains(identity);
        if is_found || !live.scaled {
            return Ok(is_found);
        }
        for kind in scaler::kinds() {
            let (namespace, labels) = (identity.namespace.clone(), BTreeMap::new());
            match self.send(Op::List { kind, namespace, name: String::new(), labels }).await {
                Outcome::Listed(all) => {
                    let mut targets = all.iter().filter_map(|item| scaler::target(&object::identity(item).ok()?, item));
                    is_found |= targets.any(|target| target == *identity);
                }
                Outcome::Failed(failure) if is_found || failure.reason == Reason::NoSuchKind => {}
                other => return Err(failed(other)),
            }
        }
        Ok(is_found)
    }

    fn is_of_release(&self, live: &Live) -> bool {
        let namespace = self.settings().namespace.as_deref().unwrap_or("default");
        let found = self.settings().helm_release.as_deref().zip(live.object.as_deref());
        found.is_some_and(|(name, body)| foreign_owner::belongs_to_release(&live.identity.kind, body, namespace, name))
    }

    fn settings(&self) -> &Settings {
        &self.bundle.content.variant().settings
    }

    fn owner(&self) -> Owner<'_> {
        Owner { hub_id: &self.fence.hub_id, bundle: &self.bundle.name }
    }

    async fn send(&self, op: Op) -> Outcome {
        let op = match self.settings().service_account.clone() {
            Some(account) => Op::As(account, Box::new(op)),
            None => op,
        };
        self.cluster.execute(op).await
    }
}

/// The result of the dry-run, without the taken fields that neither the manifest nor a remaining manager has.
fn without_released(applied: &Json, taken: &Json, manager: &str) -> Json {
    let (released, mut kept): (Vec<_>, Vec<_>) =
        managed_fields::entries(taken).partition(|entry| entry.is_applied_by(manager));
    kept.extend(managed_fields::entries(applied).filter(|entry| entry.is_applied_by(manager)));
    let kept: Vec<&Json> = kept.into_iter().filter_map(Entry::fields).collect();
    let mut after = applied.clone();
    for fields in released.into_iter().filter_map(Entry::fields) {
        prediction::remove_released(&mut after, fields, &kept);
        prediction::remove_released_string_data(&mut after, fields, &kept);
    }
    after
}
