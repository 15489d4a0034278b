//! Adjusts a manifest so that an update keeps the live values of ignored fields, generated keys, injected CAs,
//! autoscaled replicas and the selectors that a Rollout or Canary sets.

use proto_model::Identity;
use proto_model::variant::Ignore;
use serde_json::Value as Json;

use crate::object::ignore::{self, REPLICAS};
use crate::object::progressive::Delegation;
use crate::object::{injected_ca, upgrade_step};

#[derive(Clone, Copy)]
pub(crate) struct Replicas {
    pub(crate) is_autoscaled: bool,
    /// Whether the bundle owns the field, or may get it from a previous owner.
    pub(crate) is_owned: bool,
}

pub(crate) fn keep(
    mut manifest: Json,
    identity: &Identity,
    live: &Json,
    manager: &str,
    rules: &[Ignore],
    replicas: Replicas,
    delegation: Option<Delegation>,
) -> Json {
    // Unlike an ignored field, a generated key is created when the live Secret lacks it.
    let generated: Vec<String> =
        ignore::kept_data(&manifest).filter(|pointer| live.pointer(pointer).is_some()).collect();
    injected_ca::keep(&identity.kind, &mut manifest, live, manager);
    upgrade_step::clear_previous_update(&mut manifest, live);
    let mut pointers = ignore::pointers(rules, identity, &manifest);
    pointers.extend(generated.iter().map(String::as_str));
    pointers.extend(delegation.and_then(|delegation| delegation.keep(&mut manifest, live)));
    if replicas.is_autoscaled {
        pointers.insert(REPLICAS);
        // Giving the field up before the autoscaler has written it would reset it to one.
        if let (Some(count), Some(Json::Object(spec))) = (live.pointer(REPLICAS), manifest.get_mut("spec"))
            && replicas.is_owned
        {
            spec.insert("replicas".into(), count.clone());
        }
    }
    if pointers.is_empty() { manifest } else { ignore::for_update(&manifest, live, manager, &pointers) }
}
