//! Builds the manifest that is sent to the API server for one object.

use proto_model::assign::Entry;
use proto_model::variant::Settings;
use proto_model::{Identity, name as names};
use serde_json::Value as Json;

use super::bundle_state::{Bundles, Plan};
use super::ownership::Owners;
use crate::backend::Env;
use crate::object::field_rules::{self, Replicas};
use crate::object::target::{self, Scopes};
use crate::object::{injected_ca, kept_values, manual_fields, owner};
use crate::port::Live;

/// The bound manifest with its owner marks. Binds the whole bundle again if its cached manifests were released.
pub(super) fn desired(
    bundles: &mut Bundles,
    env: &Env<'_>,
    scopes: &Scopes,
    name: &str,
    identity: &Identity,
) -> Option<Json> {
    let (bundle, store) = (bundles.get_mut(name)?, env.store);
    let index = bundle.objects.get(identity)?.target.as_ref()?.index;
    let Plan::Ready(desired) = &mut bundle.plan else { return None };
    if desired.manifests.is_none() {
        let Entry::Run(assignment) = store.ledger().entries.get(name)? else { return None };
        let keys = env.cx.age_keys().for_bundle(name);
        desired.manifests = target::bind_all(store.contents().get(name)?, &assignment.variables, scopes, &keys).ok();
        if let Some((run, manifests)) = bundle.hooks.run.as_ref().zip(desired.manifests.as_mut()) {
            run.annotate(manifests);
        }
    }
    let mut manifest = desired.manifests.as_ref()?.get(index)?.clone();
    let (label, annotation) = Owners::new(bundles, store).marks(name, identity);
    owner::mark(&mut manifest, &label, &annotation);
    injected_ca::omit_placeholders(&identity.kind, &mut manifest);
    Some(manifest)
}

/// The desired manifest, adjusted so that applying it keeps the live values of ignored fields, injected CAs and autoscaled replicas.
pub(super) fn for_update(
    bundles: &mut Bundles,
    env: &Env<'_>,
    scopes: &Scopes,
    name: &str,
    identity: &Identity,
    live: &Live,
) -> Option<Json> {
    let manifest = desired(bundles, env, scopes, name, identity)?;
    let (Some(body), Some(settings)) = (&live.object, env.store.settings(name)) else { return Some(manifest) };
    let object = bundles.object(name, identity)?;
    let is_autoscaled = object.preflight.is_autoscaled == Some(true) || bundles.has_autoscaler_for(identity);
    let replicas = Replicas { is_autoscaled, is_owned: live.owns_replicas || object.tracked.previous_owner.is_some() };
    let delegation = object.target.as_ref()?.delegation;
    let ignore = Vec::from_iter(settings.ignore.iter().filter(|rule| !rule.drift_only || object.is_applied()).cloned());
    Some(field_rules::keep(manifest, identity, body, &names::field_manager(name), &ignore, replicas, delegation))
}

/// A field that the bundle does not ignore, and whose change the API server would drop.
pub(super) fn kept_field(settings: Option<&Settings>, manifest: &Json, live: &Live) -> Option<&'static str> {
    let field = kept_values::find(&live.identity.kind, manifest, live.object.as_deref()?)?;
    let path = ["f:spec".to_owned(), format!("f:{field}")];
    let rules = settings.into_iter().flat_map(Settings::ignored_in_updates);
    let mut ignored = rules.filter(|rule| rule.selects(&live.identity, manifest)).flat_map(|rule| &rule.fields);
    (!ignored.any(|pointer| manual_fields::is_covered(&path, pointer))).then_some(field)
}
