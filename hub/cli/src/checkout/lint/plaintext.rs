//! Notes files that have plain text where `.sops.yaml` suggests that they should not. The hub does not read that file.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use hub_desired::source::catalog::Defect;
use hub_desired::source::encrypted;

use crate::secret::config::{Config, Rule};

const CONFIG: &str = ".sops.yaml";
const NOT_ENCRYPTED: &str =
    "a rule in .sops.yaml is for this file, but it is not encrypted; run `sops encrypt -i` on it before you commit";
const PARTLY_ENCRYPTED: &str = "its rule in .sops.yaml is for Secret manifests, so values outside `data` and \
    `stringData` are not encrypted; if any is secret, give the file a rule of its own and encrypt it again";

/// `None` without a readable configuration in or above `source`.
pub(super) fn notes(source: &Path, files: &BTreeSet<String>) -> Option<Vec<Defect>> {
    let source = source.canonicalize().ok()?;
    let root = source.ancestors().find(|folder| folder.join(CONFIG).is_file())?;
    let rules = Config::new(&fs::read_to_string(root.join(CONFIG)).ok()?).rules().ok()?;
    let note = |file: &String| {
        let full = source.join(file);
        let path = full.strip_prefix(root).ok().filter(|path| !path.ends_with(CONFIG) && full.is_file())?;
        let rule = rules.iter().find(|rule| rule.matches(&path.to_string_lossy()))?;
        Some(Defect::new(file, 0, problem(rule, path, &fs::read(&full).ok()?)?).as_note().sanitized())
    };
    Some(files.iter().filter_map(note).collect())
}

fn problem(rule: &Rule, path: &Path, bytes: &[u8]) -> Option<&'static str> {
    let text = String::from_utf8_lossy(bytes);
    if let Some(parsed) = encrypted::read(bytes) {
        let has_secret = parsed.ok()?.1.documents().iter().any(proto_sops::Node::is_secret);
        // The file's metadata has the rule's pattern, unless it was encrypted in another way.
        return (rule.is_for_secrets && !has_secret && text.contains("stringData")).then_some(PARTLY_ENCRYPTED);
    }
    // A rule for every file of a folder says nothing about this one.
    let neighbour = path.with_file_name("_").with_extension(path.extension().unwrap_or_default());
    let is_singled_out = !rule.matches(&neighbour.to_string_lossy());
    let is_template = path.iter().any(|folder| folder == "templates");
    (!is_template && (is_singled_out || text.lines().any(|line| line == "kind: Secret"))).then_some(NOT_ENCRYPTED)
}
