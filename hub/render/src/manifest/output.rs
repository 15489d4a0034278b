//! Parses the output of Helm and Kustomize into manifests, each attributed to a source file where possible.

use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{self, Data, Node};

use crate::error::at_file;
use crate::manifest::document::{self, Manifest};
use crate::manifest::{crds, list_keys};

/// Parses a program's output. `file_of` maps a line of the output to the source file that produced it.
pub(crate) fn read(
    program: &str,
    output: &[u8],
    file_of: impl Fn(u32) -> String,
) -> Result<Vec<Manifest>, Vec<Defect>> {
    locate(program, parse(output).and_then(|(documents, _)| document::from_documents("", documents)), file_of)
}

/// An error gives the line within the object, and no excerpt, which could be a secret.
fn parse(output: &[u8]) -> Result<(Vec<yaml::Document>, Vec<yaml::Key>), Vec<Defect>> {
    yaml::read_lenient(output).map_err(|error| {
        let before = (1..error.line).zip(output.split(|byte| *byte == b'\n'));
        let start = before.filter(|(_, line)| line.starts_with(b"---") || line.starts_with(b"# Source: ")).last();
        let line = error.line - start.map_or(0, |(number, _)| number);
        vec![Defect::new("", error.line, format!("line {line} of the rendered object: {}", error.message))]
    })
}

/// Reads Helm's output, in which the last of repeated keys and environment variables wins.
pub(crate) fn read_chart(
    output: &[u8],
    file_of: impl Fn(u32) -> String,
    notes: &mut Vec<Defect>,
) -> Result<Vec<Manifest>, Vec<Defect>> {
    let manifests = parse(output).and_then(|(documents, repeated)| {
        let mut manifests = document::from_documents("", documents)?;
        let mut note = |object: &Manifest, field: String| {
            let message =
                format!("{}: the chart sets {field} more than once; the last value is used", object.display_name());
            notes.push(at_file(&file_of(object.line), message).as_note());
        };
        for key in repeated.iter().take(crate::limits::DEFECTS_PER_BUNDLE_MAX) {
            if let Some(object) = manifests.iter().rfind(|object| object.line <= key.line)
                && let Some(path) = path_to(&object.node, key)
            {
                note(object, path);
            }
        }
        for object in &mut manifests {
            for name in list_keys::dedup_env(&mut object.node) {
                note(object, format!("environment variable {name}"));
            }
        }
        crds::drop_equal_copies(&mut manifests);
        Ok(manifests)
    });
    locate("helm", manifests, file_of)
}

fn path_to(node: &Node, target: &yaml::Key) -> Option<String> {
    match &node.data {
        Data::List(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| path_to(item, target).map(|rest| format!("/{index}{rest}"))),
        Data::Map(entries) => entries.iter().find_map(|(key, value)| {
            let rest = if key == target { String::new() } else { path_to(value, target)? };
            Some(format!("/{}{rest}", key.text))
        }),
        _ => None,
    }
}

/// Replaces lines of a program's output with files of the source.
fn locate(
    program: &str,
    read: Result<Vec<Manifest>, Vec<Defect>>,
    file_of: impl Fn(u32) -> String,
) -> Result<Vec<Manifest>, Vec<Defect>> {
    let renamed = |line: u32| (file_of(line), 0);
    match read {
        Ok(manifests) => Ok(manifests
            .into_iter()
            .map(|object| {
                let (file, line) = renamed(object.line);
                Manifest { file, line, node: without_lines(object.node) }
            })
            .collect()),
        Err(defects) => Err(defects
            .into_iter()
            .map(|defect| {
                let (file, line) = renamed(defect.line);
                // Drop the advice to exclude the file, which does not apply to rendered output.
                let message = defect.message.split("; ").next().unwrap_or_default();
                let message = format!("invalid output from {program}: {message}");
                Defect { file, line, message, ..defect }
            })
            .collect()),
    }
}

/// Clears line numbers, which refer to the program's output and not to a source file.
fn without_lines(node: Node) -> Node {
    let data = match node.data {
        Data::List(items) => Data::List(items.into_iter().map(without_lines).collect()),
        Data::Map(entries) => Data::Map(
            entries
                .into_iter()
                .map(|(mut key, value)| {
                    key.line = 0;
                    (key, without_lines(value))
                })
                .collect(),
        ),
        other => other,
    };
    Node { line: 0, data }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn maps_output_lines_to_files() {
        let manifests =
            read("helm", b"---\na: b\nkind: X\napiVersion: v1\nmetadata: {name: x}\n", |line| format!("f{line}"))
                .unwrap();
        assert_eq!((manifests[0].file.as_str(), manifests[0].line), ("f2", 0));
        assert_eq!(manifests[0].defect(["metadata"], "").line, 0);
        let defects = read("helm", b"---\na: [\n", |_| "f".into()).unwrap_err();
        assert!(defects[0].message.starts_with("invalid output from helm: "), "{defects:?}");
    }
}
