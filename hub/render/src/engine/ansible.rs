//! Packs the files of an Ansible bundle into objects. It runs no program, substitutes nothing and decrypts nothing.

mod links;

use std::borrow::Cow;

use hub_desired::desired::{AnsibleFile, RenderInput, VariantMeta};
use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted::{self, Format};
use proto_model::Object;
use proto_model::ansible::{file, project};

use crate::engine::input::{self, Files, Read};
use crate::error::{at_file, too_many_bytes, truncate_defects};
use crate::limits;
use crate::rendered::Rendered;

pub(crate) fn pack(input: &RenderInput, files: &[AnsibleFile], read: Read<'_>) -> Result<Rendered, Vec<Defect>> {
    let contents = input::collect(input, read, |_| true)?;
    let listed = input.settings.ansible.as_ref().map_or(&[][..], |playbooks| &playbooks.encrypted_vars);
    let files = links::resolve(files, &contents)?;
    let (mut objects, mut defects, mut total) = (Vec::new(), Vec::new(), 0);
    let (mut notes, refusals): (Vec<_>, Vec<_>) =
        project_findings(input, &files, &contents).into_iter().partition(|defect| defect.note);
    defects.extend(refusals);
    for file in &files {
        let Some(bytes) = contents.get(&file.source) else { continue };
        let mut bytes = Cow::Borrowed(&**bytes);
        if listed.contains(&file.path) {
            match parsed_ciphertext(&bytes) {
                Ok(parsed) => bytes = Cow::Owned(parsed),
                Err(message) => defects.push(at_file(&file.source, message)),
            }
        } else if !file.path.contains("ansible_collections/") && encrypted::read(&bytes).is_some() {
            notes.push(at_file(&file.source, NOT_LISTED).as_note().sanitized());
        }
        let parts =
            objects_of(file, &bytes).map_err(|error| vec![at_file(&file.source, format!("the file {error}"))])?;
        // Base64, and a file that is shared twice, take more space than in Git.
        total += parts.iter().map(|part| part.body.len()).sum::<usize>();
        objects.extend(parts);
        if total > limits::BUNDLE_BYTES_MAX {
            return Err(vec![at_file(&file.source, too_many_bytes())]);
        }
    }
    if objects.len() > limits::VARIANT_OBJECTS_MAX {
        let max = limits::VARIANT_OBJECTS_MAX;
        let message = format!("the bundle has more than {max} files, counting each MiB as one; exclude some");
        defects.push(at_file(&input.path, message));
    }
    if !defects.is_empty() {
        return Err(defects);
    }
    let meta =
        VariantMeta::of(&input.settings, &objects).map_err(|error| vec![at_file(&input.path, error.to_string())])?;
    truncate_defects(&mut notes);
    let variant = meta.variant(&input.settings, Vec::new());
    Ok(Rendered { variant, objects, meta, notes, ..Rendered::default() })
}

/// Reports an inventory that only an `ansible.cfg` names, and the first file with ansible-vault content.
fn project_findings(input: &RenderInput, files: &[AnsibleFile], contents: &Files) -> Vec<Defect> {
    let bytes = |file: &AnsibleFile| contents.get(&file.source).map_or(&[][..], |bytes| &**bytes);
    let config = |folder: &str| {
        let path = input::join(folder, project::CONFIG_FILE);
        files.iter().find(|file| file.path == path && project::configured_inventory(bytes(file)).is_some())
    };
    let without_inventory = input.settings.ansible.as_ref().filter(|playbooks| playbooks.inventory.is_none());
    let inventory = without_inventory.and_then(|playbooks| match config("") {
        Some(file) => Some((file, CONFIG_INVENTORY)),
        None => Some((config(playbooks.playbook.rsplit_once('/')?.0)?, UNREAD_CONFIG)),
    });
    let vault = files.iter().find(|file| project::has_vault_content(&file.path, bytes(file))).map(|file| (file, VAULT));
    let found = inventory.into_iter().chain(vault);
    found
        .map(|(file, text)| Defect { note: text != UNREAD_CONFIG, ..at_file(&file.source, text).sanitized() })
        .collect()
}

const CONFIG_INVENTORY: &str = "the file names an inventory, but a spoke's --inventory overrides it, and a spoke of an earlier \
                                release configures its own host instead; set render.ansible.inventory";
const UNREAD_CONFIG: &str = "the file names an inventory, but Ansible reads ansible.cfg only in the bundle's folder, so the \
                             spoke may configure its own host instead; set render.ansible.inventory, or the bundle's path";
const VAULT: &str = "the file has ansible-vault content, so spokes hide this bundle's diffs and failure messages, except that \
                     spokes of earlier releases show them with the secrets; with render.ansible.encryptedVars, only the \
                     values are masked";
const NOT_ENCRYPTED: &str = "the file is listed in encryptedVars, but is not encrypted with SOPS; run `sops encrypt \
                             --in-place` on it, and change any secret that was committed in plain text";
const NOT_LISTED: &str = "the file is encrypted with SOPS and reaches Ansible as ciphertext; list it in \
                          render.ansible.encryptedVars, unless a plugin of the playbook decrypts it";

/// An encrypted variable file in the form that the spoke decrypts.
fn parsed_ciphertext(bytes: &[u8]) -> Result<Vec<u8>, String> {
    let (format, file) = encrypted::read(bytes).ok_or(NOT_ENCRYPTED)?.map_err(|error| error.to_string())?;
    if !matches!(format, Format::Yaml | Format::Json) {
        return Err("encryptedVars takes only YAML and JSON files; convert the file and encrypt it again".into());
    }
    file.check_supported().map_err(|error| error.to_string())?;
    serde_json::to_vec(&file).map_err(|error| error.to_string())
}

fn objects_of(file: &AnsibleFile, bytes: &[u8]) -> Result<Vec<Object>, String> {
    let manifests = file::manifests(&file.path, file.is_executable, bytes).map_err(|error| error.to_string())?;
    manifests.iter().map(|manifest| Object::new(manifest).map_err(|error| error.to_string())).collect()
}
