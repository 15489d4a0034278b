//! Refuses files that have SOPS metadata and no encrypted value, whichever engine reads them.

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted;
use hub_desired::source::tree::is_vendored;

use crate::engine::input::Read;
use crate::error::{at_file, hold_bundle, ok_if_empty};

const NOTHING_ENCRYPTED: &str = "the file has SOPS metadata, but none of its values is encrypted; give it a rule in \
    .sops.yaml whose encrypted_regex is unset or matches its keys, run `sops decrypt -i` and `sops encrypt -i` on it, \
    and change any secret that was committed";

pub(crate) fn reject_exposed(input: &RenderInput, read: Read<'_>) -> Result<(), Vec<Defect>> {
    let listed = input.settings.ansible.as_ref().map_or(&[][..], |playbooks| &playbooks.encrypted_vars);
    // Other people's content can have such files as test data.
    let is_foreign = |path: &str| is_vendored(path) || path.contains("ansible_collections/");
    let is_own =
        |path: &&String| !is_foreign(path) || listed.iter().any(|name| is_foreign(name) && path.ends_with(name));
    let is_exposed = |path: &&String| {
        read(path).and_then(|bytes| encrypted::read(&bytes)?.ok()).is_some_and(|(_, file)| file.encrypts_nothing())
    };
    let exposed = input.files.iter().map(|file| &file.path).filter(is_own).filter(is_exposed);
    ok_if_empty(exposed.map(|path| at_file(path, NOTHING_ENCRYPTED)).collect())
        .map_err(|defects| hold_bundle(input, defects))
}
