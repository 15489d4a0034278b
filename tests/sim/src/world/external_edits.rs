//! Simulates other clients of a cluster, which create objects before their bundle does, edit fields that a bundle may
//! ignore, and disable reconciliation by annotation.

use proto_model::{Identity, annotations, object};
use serde_json::{Value as Json, json};

use super::{SimEvent, World};
use crate::counts::Fault;

/// The value that other clients write into ConfigMaps.
pub(crate) const MANUAL_VALUE: &str = "by hand";

impl World {
    /// Creates a declared object that does not exist yet, with the declared content or different content.
    pub(super) fn create_declared_object(&mut self, cluster: &str) {
        let Some(site) = self.sites.get(cluster) else { return };
        let mut missing: Vec<(Identity, Json)> = Vec::new();
        for mut manifest in self.repo.plain_objects() {
            if manifest["metadata"].get("namespace").is_none() {
                manifest["metadata"]["namespace"] = "shop".into();
            }
            if let Ok(identity) = object::identity(&manifest)
                && site.state.object(&identity).is_none()
            {
                missing.push((identity, manifest));
            }
        }
        let Some((identity, mut created)) = self.rng.pick(&missing).cloned() else { return };
        created["metadata"] = json!({"name": identity.name, "namespace": identity.namespace});
        if self.rng.chance(500) && identity.kind.is("", "ConfigMap") {
            created["data"]["text"] = MANUAL_VALUE.into();
        }
        let (now, at) = (self.unix_millis(), self.now);
        let Some(site) = self.sites.get_mut(cluster) else { return };
        if site.state.create(&created, "kubectl-create", now).is_ok() {
            site.foreign.insert(identity.clone(), at);
            self.counts.fault(Fault::ForeignCreate);
            self.log(|| format!("{cluster}: external creation of {identity}"));
        }
        self.after_change(cluster);
    }

    /// Edits the data of a ConfigMap, which its bundle may ignore.
    pub(super) fn edit_config_map(&mut self, cluster: &str) {
        let Some((identity, _)) = self.random_owned_object(cluster) else { return };
        if !identity.kind.is("", "ConfigMap") || !self.may_edit(cluster, &identity) {
            return;
        }
        let (now, at) = (self.unix_millis(), self.now);
        let change = |object: &mut Json| object["data"]["text"] = MANUAL_VALUE.into();
        if let Some(site) = self.sites.get_mut(cluster)
            && site.state.edit(&identity, "kubectl-edit", change, now).is_ok()
        {
            site.annotated.insert(identity.clone(), at);
            self.counts.fault(Fault::ForeignDataEdit);
            self.log(|| format!("{cluster}: external edit of the data of {identity}"));
        }
        self.after_change(cluster);
    }

    /// Temporarily disables reconciliation of a random object.
    pub(super) fn disable_reconcile(&mut self, cluster: &str) {
        let Some((identity, _)) = self.random_owned_object(cluster) else { return };
        self.annotate(cluster, &identity, Some("disabled"));
        let cluster = cluster.to_owned();
        self.schedule(1_000, 12_000, SimEvent::EnableReconcile { cluster, identity });
    }

    /// Sets or removes an object's reconcile annotation.
    pub(super) fn annotate(&mut self, cluster: &str, identity: &Identity, value: Option<&str>) {
        let (now, at) = (self.unix_millis(), self.now);
        let Some(site) = self.sites.get_mut(cluster) else { return };
        let live = site.state.object(identity);
        let is_unchanged = live.is_some_and(|live| object::annotation(&live, annotations::RECONCILE) == value);
        if is_unchanged {
            return;
        }
        let change = |object: &mut Json| match (value, object["metadata"]["annotations"].as_object_mut()) {
            (Some(value), _) => object["metadata"]["annotations"][annotations::RECONCILE] = value.into(),
            (None, Some(all)) => {
                all.remove(annotations::RECONCILE);
            }
            (None, None) => {}
        };
        if site.state.edit(identity, "kubectl-annotate", change, now).is_ok() {
            site.annotated.insert(identity.clone(), at);
            if value.is_some() {
                self.counts.fault(Fault::ReconcileDisabled);
            }
            self.log(|| format!("{cluster}: reconcile annotation of {identity} set to {value:?}"));
        }
        self.after_change(cluster);
    }

    /// When another client last created, replaced or annotated an object.
    pub(super) fn last_external_change(&self, cluster: &str, identity: &Identity) -> Option<u64> {
        let site = self.sites.get(cluster)?;
        site.foreign.get(identity).max(site.annotated.get(identity)).copied()
    }
}
