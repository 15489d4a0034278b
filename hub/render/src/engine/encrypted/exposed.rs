//! Refuses files whose name or SOPS metadata says that they are encrypted, and that are not, whichever engine reads them.

use hub_desired::desired::RenderInput;
use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted;
use hub_desired::source::tree::is_vendored;

use crate::engine::input::Read;
use crate::error::{at_file, hold_bundle, ok_if_empty};

const NOTHING_ENCRYPTED: &str = "the file has SOPS metadata, but none of its values is encrypted; give it a rule in \
    .sops.yaml whose encrypted_regex is unset or matches its keys, run `sops decrypt -i` and `sops encrypt -i` on it, \
    and change any secret that was committed";

const NOT_ENCRYPTED: &str = "the file is named like a SOPS file, but is not encrypted; run `sops encrypt -i` on it and \
    change any secret that was committed, or rename it if it has none";

pub(crate) fn reject_exposed(input: &RenderInput, read: Read<'_>) -> Result<(), Vec<Defect>> {
    let listed = input.settings.ansible.as_ref().map_or(&[][..], |playbooks| &playbooks.encrypted_vars);
    // Other people's content can have such files as test data.
    let is_foreign = |path: &str| is_vendored(path) || path.contains("ansible_collections/");
    let is_own =
        |path: &&String| !is_foreign(path) || listed.iter().any(|name| is_foreign(name) && path.ends_with(name));
    let own = input.files.iter().map(|file| &file.path).filter(is_own);
    ok_if_empty(own.filter_map(|path| Some(at_file(path, problem(path, &read(path)?)?))).collect())
        .map_err(|defects| hold_bundle(input, defects))
}

fn problem(path: &str, bytes: &[u8]) -> Option<String> {
    let Some(parsed) = encrypted::read(bytes) else {
        return (has_sops_name(path) && encrypted::has_plain_values(bytes)).then(|| NOT_ENCRYPTED.into());
    };
    // The engine reports a file that cannot be parsed.
    let (_, file) = parsed.ok()?;
    if file.encrypts_nothing() {
        return Some(NOTHING_ENCRYPTED.into());
    }
    Some(format!(
        "the file has SOPS metadata, but the {} of a Secret in it is not encrypted; run `sops decrypt -i`, encrypt it with \
         --encrypted-regex '^(data|stringData)$', and change any secret that was committed",
        file.plain_secret_field()?
    ))
}

/// `NAME.sops.EXTENSION`, which excludes the configuration `.sops.yaml`, and templates such as `a.sops.yaml.j2`.
fn has_sops_name(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    name.rsplit_once(".sops.")
        .is_some_and(|(stem, extension)| !stem.is_empty() && ["yaml", "yml", "json", "env", "ini"].contains(&extension))
}
