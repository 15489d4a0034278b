//! Checks that a cluster's facts have not chosen its secrets, by rendering the input again without them.

use std::collections::BTreeMap;

use hub_desired::desired::RenderInput;
use proto_model::{Digest, Identity, decrypted, encrypted, json_pointer};

use crate::error::{RenderError, at_file, hold_bundle};
use crate::rendered::Rendered;

pub(crate) fn check(
    input: &RenderInput,
    rendered: &Rendered,
    render: impl Fn(&RenderInput) -> Result<Rendered, RenderError>,
) -> Result<(), RenderError> {
    // An instance fills in a template that has been checked.
    let Some(baseline) = input.baseline.as_deref().filter(|one| input.instance.is_none() && one.digest != input.digest)
    else {
        return Ok(());
    };
    let own = secrets(rendered);
    let message = match render(baseline) {
        Ok(plain) => {
            let plain = secrets(&plain);
            let mut all = own.iter().chain(&plain);
            let Some((_, object)) = all.find(|(value, _)| own.contains_key(value) != plain.contains_key(value)) else {
                return Ok(());
            };
            format!(
                "the secret values of {object} depend on facts, which a spoke chooses; select the override by a label, \
                 or set the fact as a label of the Cluster"
            )
        }
        Err(error) if error.is_transient => return Err(error),
        Err(_) if own.is_empty() => return Ok(()),
        Err(error) => format!(
            "a bundle with secrets must also render without facts, for the hub's --kube-version; change one of them: {}",
            error.defects.first().map_or("", |defect| &defect.message)
        ),
    };
    Err(hold_bundle(input, vec![at_file(&input.path, message)]).into())
}

/// The digest of each Secret's content and of each field that depends on a decrypted value, with its object.
fn secrets(rendered: &Rendered) -> BTreeMap<Digest, &Identity> {
    let mut found = BTreeMap::new();
    for (object, meta) in rendered.objects.iter().zip(&rendered.meta.objects) {
        let manifest = object.manifest();
        let mut paths = decrypted::paths(&[&manifest]);
        if meta.identity.kind.is("", "Secret") {
            paths.extend(["data", "stringData", encrypted::FILES_FIELD].map(|field| json_pointer::child("", field)));
        }
        let values = paths.iter().flat_map(|path| decrypted::select(&manifest, path));
        found.extend(values.map(|(_, value)| (Digest::of_json(value), &meta.identity)));
    }
    found
}
