//! Recognises content that Helm would install as another release, because its namespace or release name has changed.
//!
//! A variant does not have the release name. The spoke reads it from the label that charts give their objects. Without
//! that label, a release is new if none of its objects in the bundle's namespace is in the cluster.

use proto_model::hook::Hook;
use proto_model::object;
use serde_json::Value as Json;

use crate::ledger::pack::Content;
use crate::ledger::release::HelmRelease;
use crate::object::hook_run::hook_of;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::ObjectState;

/// The second is the convention of older charts.
const NAME_LABELS: [&str; 2] = ["app.kubernetes.io/instance", "release"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    None,
    NewRelease,
    /// A new release that has not been Healthy yet gets other content.
    StillInstalling,
    /// It gives way to the earlier release, whose objects are still there.
    Abandoned,
}

/// Records the release of this content, and compares it with the previous one.
pub(super) fn follow(bundle: &mut Bundle, content: &Content, manifests: &[Json], now: u64) -> Change {
    let has_helm_hooks = manifests.iter().any(|manifest| matches!(hook_of(manifest), Some(Hook::Helm(_))));
    let namespace = content.variant().settings.namespace.as_deref();
    let objects = own_objects(namespace, manifests);
    let release =
        has_helm_hooks.then(|| HelmRelease { namespace: namespace.map(str::to_owned), name: release_name(&objects) });
    let is_update = bundle.installed && bundle.variant != Some(content.digest());
    let change = match &release {
        Some(release) if is_update => compare(bundle, release, &objects),
        _ => Change::None,
    };
    let state = &mut bundle.release.state;
    if is_update {
        state.is_installing = matches!(change, Change::NewRelease | Change::StillInstalling);
    }
    if state.helm_release != release {
        state.helm_release = release;
        bundle.mark_unsaved(now);
    }
    change
}

fn compare(bundle: &Bundle, release: &HelmRelease, objects: &[&Json]) -> Change {
    let deployed = |manifest: &Json| {
        let object = bundle.objects.get(&object::identity(manifest).ok()?)?;
        (object.tracked.uid.is_some() || object.tracked.finished.is_some()).then_some(object)
    };
    let ordinary = || objects.iter().filter(|manifest| hook_of(manifest).is_none()).map(|manifest| deployed(manifest));
    let state = &bundle.release.state;
    if state.is_installing && ordinary().flatten().any(ObjectState::awaits_pruning) {
        return Change::Abandoned;
    }
    let is_other = match &state.helm_release {
        Some(previous) if previous.namespace != release.namespace => true,
        Some(HelmRelease { name: Some(previous), .. }) if release.name.is_some() => {
            release.name.as_ref() != Some(previous)
        }
        _ => objects.iter().all(|manifest| deployed(manifest).is_none()),
    };
    if is_other && ordinary().any(|object| object.is_none()) {
        Change::NewRelease
    } else if state.is_installing {
        Change::StillInstalling
    } else {
        Change::None
    }
}

/// Objects without a namespace, or in one that the chart names, are often the same in every release.
fn own_objects<'a>(namespace: Option<&str>, manifests: &'a [Json]) -> Vec<&'a Json> {
    let is_own = |manifest: &&Json| match manifest["metadata"]["namespace"].as_str() {
        Some(own) => namespace.is_none_or(|namespace| namespace == own),
        None => false,
    };
    manifests.iter().filter(is_own).collect()
}

/// `None` unless all objects with the label agree on it.
fn release_name(objects: &[&Json]) -> Option<String> {
    NAME_LABELS.iter().find_map(|label| {
        let mut names = objects.iter().filter_map(|manifest| object::label(manifest, label));
        let first = names.next()?;
        names.all(|name| name == first).then(|| first.to_owned())
    })
}
