//! Decides what an import does with each file, from the last import, the new one and the file as it is. No I/O.
//!
//! **Invariant:** without `--overwrite`, no edit is lost, and no application stops being deployed because it can no
//! longer be translated.

use std::path::{Component, Path, PathBuf};

use hub_desired::source::yaml;
use similar::TextMerge;

use super::new_files::Found;
use super::record::{File, Record};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Unchanged,
    /// It differs from the generated text only by a person's edits.
    Edited,
    Create(String),
    Replace(String),
    Remove,
    Conflict(String),
}

impl Step {
    pub(super) fn is_change(&self) -> bool {
        matches!(self, Self::Create(_) | Self::Replace(_) | Self::Remove)
    }
}

pub(super) struct Refresh<'a> {
    pub(super) earlier: &'a Record,
    pub(super) next: &'a Record,
    /// Files and folders whose conflicts are resolved for the present text.
    pub(super) kept: &'a [PathBuf],
    /// Files and folders that get the generated text.
    pub(super) overwritten: &'a [PathBuf],
    /// A cluster that is still declared, and to which the old tool no longer deploys anything.
    pub(super) deserted: Option<&'a str>,
}

/// Whether a path is one of the given files, or is in one of the given folders.
pub(super) fn covers(given: &[PathBuf], path: &str) -> bool {
    let plain = |given: &PathBuf| given.components().filter(|part| *part != Component::CurDir).collect::<PathBuf>();
    given.iter().any(|given| Path::new(path).starts_with(plain(given)))
}

fn conflict(reason: &str) -> Step {
    Step::Conflict(reason.to_owned())
}

impl Refresh<'_> {
    pub(super) fn file(&self, path: &str) -> Option<&File> {
        self.next.files.get(path).or(self.earlier.files.get(path))
    }

    pub(super) fn overwrites(&self, path: &str) -> bool {
        !covers(self.kept, path) && covers(self.overwritten, path)
    }

    /// The step of an import that only creates files.
    pub(super) fn create(&self, path: &str, found: &Found) -> Step {
        match self.overwrite(path, found) {
            Step::Replace(_) => conflict("it has other content"),
            Step::Remove => conflict("it is no longer generated"),
            step => step,
        }
    }

    pub(super) fn update(&self, path: &str, found: &Found) -> Step {
        let is_kept = covers(self.kept, path);
        if self.overwrites(path) {
            return self.overwrite(path, found);
        }
        // That is how a hand-over from a central Argo CD looks. Following it would take the bundles away again.
        let step = match (self.merge(path, found), self.deserted) {
            (Step::Replace(_) | Step::Remove, Some(cluster)) => Step::Conflict(format!(
                "cluster {cluster} would lose all its bundles. If Drover has taken it over, pass --keep drover; if it is \
                 gone, delete its file in drover/clusters first"
            )),
            (step, _) => step,
        };
        match step {
            Step::Conflict(_) if is_kept => Step::Edited,
            step => step,
        }
    }

    fn overwrite(&self, path: &str, found: &Found) -> Step {
        match (found, self.next.files.get(path).map(File::text)) {
            (Found::Other, _) => conflict("a link, a folder or a file that is not UTF-8 is in the way"),
            (Found::Nothing, Some(text)) => Step::Create(text),
            (Found::Text(present), Some(text)) if *present != text => Step::Replace(text),
            // Bundles that people wrote may use a policy too.
            (Found::Text(_), None) if self.earlier.files.get(path).is_some_and(|file| file.kind != "RolloutPolicy") => {
                Step::Remove
            }
            _ => Step::Unchanged,
        }
    }

    fn merge(&self, path: &str, found: &Found) -> Step {
        let (step, next) = (self.overwrite(path, found), self.next.files.get(path));
        let (earlier, present) = match (&step, self.earlier.files.get(path), found) {
            (Step::Unchanged | Step::Conflict(_), ..) | (Step::Create(_), None, _) => return step,
            (_, None, _) => return conflict("it has other content, and no import is on record for it"),
            (_, Some(earlier), _) if next.is_some_and(|next| next.lines == earlier.lines) => return Step::Edited,
            (_, Some(earlier), Found::Text(present)) => (earlier, present),
            _ => return conflict("it was deleted or renamed, and the import would now write other content"),
        };
        let is_edited = *present != earlier.text();
        match (self.loss(earlier, next, is_edited), next) {
            (Some(reason), _) => Step::Conflict(reason),
            _ if !is_edited => step,
            (None, Some(next)) => merge_lines(earlier, present, next),
            (None, None) => conflict("it was edited, and is no longer generated"),
        }
    }

    /// Why the applications of a file would lose their deployment or a person's edits.
    fn loss(&self, earlier: &File, next: Option<&File>, is_edited: bool) -> Option<String> {
        if !earlier.disabled && next.is_some_and(|next| next.disabled) {
            return Some("it would be disabled; see the findings".into());
        }
        let has_left = |id: &&String| next.is_none_or(|next| !next.applications.contains(*id));
        for id in earlier.applications.iter().filter(has_left) {
            match self.next.files.iter().find(|(_, file)| file.applications.contains(id)) {
                Some((other, _)) if is_edited => return Some(format!("{id} moves to {other}, without the edits")),
                _ if earlier.disabled && !is_edited => {}
                Some((other, file)) if file.disabled => {
                    return Some(format!("{id} moves to {other}, which is disabled"));
                }
                Some(_) => {}
                None => {
                    if let Some(doubt) = self.doubt() {
                        return Some(format!("{id} would be removed, perhaps only because {doubt}"));
                    }
                }
            }
        }
        None
    }

    /// A reason why an application can be missing although the old tool still deploys it.
    fn doubt(&self) -> Option<String> {
        let (earlier, next) = (self.earlier, self.next);
        if next.files.is_empty() {
            return Some("nothing could be imported".into());
        }
        let (before, now) = (&earlier.options.clusters, &next.options.clusters);
        if before.is_empty() != now.is_empty() || before.iter().any(|root| !now.contains(root)) {
            return Some("--cluster has changed".into());
        }
        let (file, _) = next.failures.iter().find(|(file, count)| earlier.failures.get(*file) < Some(*count))?;
        Some(format!("{file} has a new finding"))
    }
}

/// Whether a text has more than comments. `None` if it is not YAML.
fn declares(text: &str) -> Option<bool> {
    Some(yaml::read(text.as_bytes()).ok()?.iter().any(|document| !document.root.is_null()))
}

/// Splits a text after its leading comments.
fn split_header(text: &str) -> (&str, &str) {
    let header = text.split_inclusive('\n').take_while(|line| line.starts_with('#') || line.trim().is_empty());
    text.split_at(header.map(str::len).sum())
}

/// A file's declaration, not commented out.
fn body(file: &File) -> String {
    if !file.disabled {
        return split_header(&file.text()).1.to_owned();
    }
    let lines = file.lines.iter().skip_while(|line| !line.is_empty()).skip(1);
    lines.map(|line| format!("{}\n", line.get(2..).unwrap_or_default())).collect()
}

fn merge_lines(earlier: &File, present: &str, next: &File) -> Step {
    let is_enabled = declares(present);
    let ((header, ours), base, theirs) = if earlier.disabled && is_enabled == Some(true) {
        (split_header(present), body(earlier), body(next))
    } else {
        (("", present), earlier.text(), next.text())
    };
    let merge = TextMerge::from_lines(base.as_str(), ours, theirs.as_str());
    if let Some(region) = merge.conflicts().next() {
        let line = header.lines().count() + region.ours_range().start + 1;
        return Step::Conflict(format!("line {line} was edited, and its origin has changed too"));
    }
    let text = format!("{header}{merge}");
    let expected = is_enabled.map(|is_enabled| is_enabled || earlier.disabled && !next.disabled);
    if expected.is_none() || declares(&text) != expected {
        conflict("the edits and the changes of its origin do not give a valid declaration together")
    } else if text == present {
        Step::Edited
    } else {
        Step::Replace(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "a: 1\nb: 1\nc: 1\n";
    const DISABLED: &str = "# Disabled\n\n# a: 1\n# b: 1\n# c: 1\n";

    /// An empty text stands for no file.
    fn update(earlier: &str, present: &str, next: &str) -> Step {
        let [earlier, next] = [earlier, next].map(|text| {
            let lines = text.lines().map(str::to_owned).collect();
            let file = File { disabled: text.starts_with('#'), lines, ..File::default() };
            let mut record = Record::default();
            record.files.extend((!text.is_empty()).then(|| ("drover/a".to_owned(), file)));
            record
        });
        let found = if present.is_empty() { Found::Nothing } else { Found::Text(present.to_owned()) };
        Refresh { earlier: &earlier, next: &next, kept: &[], overwritten: &[], deserted: None }
            .update("drover/a", &found)
    }

    #[test]
    fn keeps_edits() {
        let (edited, changed) = ("a: 2\nb: 1\nc: 1\n", "a: 1\nb: 1\nc: 2\n");
        assert_eq!(update(BASE, edited, changed), Step::Replace("a: 2\nb: 1\nc: 2\n".into()));
        assert_eq!(update(BASE, "a: 2\nb: 1\nc: 2\n", changed), Step::Edited);
        assert_eq!(update(BASE, "", BASE), Step::Edited);
        assert_eq!(update(BASE, BASE, ""), Step::Remove);
        let enabled = format!("# Mine\n{edited}");
        assert_eq!(update(DISABLED, &enabled, &format!("{DISABLED}# d: 1\n")), Step::Replace(enabled + "d: 1\n"));
    }

    #[test]
    fn reports_conflicts() {
        for (earlier, present, next, expected) in [
            (BASE, "a: 1\nb: 2\nc: 1\n", "a: 1\nb: 3\nc: 1\n", "line 2 was edited"),
            (BASE, "d: 1\na: 1\nb: 1\nc: 1\n", "a: 1\nb: 1\nc: 1\nd: 2\n", "valid declaration"),
            (BASE, "a: 2\n", "", "no longer generated"),
            (BASE, "", "a: 2\n", "was deleted"),
            (BASE, BASE, DISABLED, "would be disabled"),
            ("", BASE, "a: 2\n", "no import is on record"),
        ] {
            let step = update(earlier, present, next);
            assert!(matches!(&step, Step::Conflict(reason) if reason.contains(expected)), "{expected}: {step:?}");
        }
    }
}
