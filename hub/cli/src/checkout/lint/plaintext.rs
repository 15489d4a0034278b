//! Finds files that have plain text although `.sops.yaml` says that they must not. The hub does not read that file, and
//! comes too late: the secret must not be committed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted;
use hub_desired::source::tree::is_vendored;
use proto_sops::Node;

use crate::secret::config::{Config, Rule};

const CONFIG: &str = ".sops.yaml";
const NOT_ENCRYPTED: &str = "a rule in .sops.yaml is for this file, but it is not encrypted; run `sops encrypt -i` on it \
    before you commit, or narrow the rule's path_regex if the file has no secret";
const PARTLY_ENCRYPTED: &str = "its rule in .sops.yaml is for Secret manifests, so values outside `data` and \
    `stringData` are not encrypted; give the file a rule of its own, with another encrypted_regex, and encrypt it again";

/// Checks each of `files` against the nearest configuration, in or above its folder.
pub(super) fn defects(source: &Path, files: &BTreeSet<String>) -> Vec<Defect> {
    let Ok(source) = source.canonicalize() else { return Vec::new() };
    let folders = files.iter().flat_map(|file| Path::new(file).ancestors().skip(1)).map(|folder| source.join(folder));
    let folders: BTreeSet<_> = folders.chain(source.ancestors().map(Path::to_owned)).collect();
    let configs: Vec<_> = folders.iter().filter_map(|folder| Some((folder, rules(folder)?))).collect();
    let check = |file: &String| {
        let full = source.join(file);
        let (path, rules) =
            configs.iter().rev().find_map(|(root, rules)| Some((full.strip_prefix(root).ok()?, rules)))?;
        let rule = rules.iter().find(|rule| rule.matches(&path.to_string_lossy()))?;
        // A rule without keys exempts its files.
        if path.ends_with(CONFIG) || !full.is_file() || rule.recipients.is_empty() && !rule.has_other_services {
            return None;
        }
        Some(Defect::new(file, 0, problem(rule, path, &fs::read(&full).ok()?)?).sanitized())
    };
    files.iter().filter(|file| !is_vendored(file)).filter_map(check).collect()
}

fn rules(folder: &Path) -> Option<Vec<Rule>> {
    Config::new(&fs::read_to_string(folder.join(CONFIG)).ok()?).rules().ok()
}

fn problem(rule: &Rule, path: &Path, bytes: &[u8]) -> Option<&'static str> {
    if let Some(parsed) = encrypted::read(bytes) {
        let is_manifest = parsed.ok()?.1.documents().iter().any(|document| document.get("kind").is_some());
        // The file's metadata has the rule's pattern, unless it was encrypted in another way.
        let has_pattern = String::from_utf8_lossy(bytes).contains("stringData");
        return (rule.is_for_secrets && !is_manifest && has_pattern).then_some(PARTLY_ENCRYPTED);
    }
    // A rule for every file of a folder says nothing about this one.
    let neighbour = path.with_file_name("_").with_extension(path.extension().unwrap_or_default());
    let is_singled_out = !rule.matches(&neighbour.to_string_lossy());
    let is_template = path.iter().any(|folder| folder == "templates");
    let has_secret = || encrypted::documents(bytes).iter().flatten().find_map(Node::plain_secret_field).is_some();
    (!is_template && (is_singled_out || has_secret()) && encrypted::has_plain_values(bytes)).then_some(NOT_ENCRYPTED)
}
