//! The files of an Ansible bundle as objects, so that deltas, the body store and the ledger handle them like manifests.
//!
//! ```json
//! {"apiVersion": "ansible.drover.dev/v1", "kind": "File", "path": "roles/web/tasks/main.yml", "text": "- name: ...",
//!  "metadata": {"name": "roles:web:tasks:main.yml", "annotations": {"drover.dev/bind": "disabled"}}}
//! ```
//!
//! Binary content is in `base64` instead of `text`. A file larger than [`limits::ANSIBLE_PART_BYTES_MAX`] continues in further
//! objects, numbered by `part`. Like Git, the format keeps one permission bit, `executable`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::GROUP;
use crate::bind::BIND_ANNOTATION;
use crate::limits;

pub(super) const KIND: &str = "File";

/// Messages are worded to follow the file's path.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFile {
    #[error("must be a relative path without empty, `.` or `..` segments or control characters")]
    Path,
    #[error("is longer than {max} bytes", max = limits::TREE_PATH_BYTES_MAX)]
    PathTooLong,
    #[error("is not a file of an Ansible bundle")]
    NotAFile,
}

/// Checks that a path stays inside the folder that it is joined to.
pub fn check_path(path: &str) -> Result<(), InvalidFile> {
    if path.len() > limits::TREE_PATH_BYTES_MAX {
        return Err(InvalidFile::PathTooLong);
    }
    let is_bad = path.contains(char::is_control) || path.split('/').any(|segment| matches!(segment, "" | "." | ".."));
    if is_bad { Err(InvalidFile::Path) } else { Ok(()) }
}

/// The manifests that carry one file, in the order that the variant must list them. Each is a valid [`Object`](crate::Object).
pub fn manifests(path: &str, is_executable: bool, bytes: &[u8]) -> Result<Vec<Json>, InvalidFile> {
    check_path(path)?;
    let parts = bytes.chunks(limits::ANSIBLE_PART_BYTES_MAX).chain(bytes.is_empty().then_some(bytes));
    Ok(parts.enumerate().map(|(number, bytes)| manifest(path, is_executable, number, bytes)).collect())
}

fn manifest(path: &str, is_executable: bool, number: usize, bytes: &[u8]) -> Json {
    // An object's name cannot contain `/` or `%`.
    let mut name = path.replace('~', "~0").replace(':', "~1").replace('%', "~2").replace('/', ":");
    if number > 0 {
        name += &format!("~part{number}");
    }
    let mut manifest = json!({
        "apiVersion": format!("{GROUP}/v1"),
        "kind": KIND,
        "metadata": {"name": name, "annotations": {BIND_ANNOTATION: "disabled"}},
        "path": path,
    });
    // Text compresses and compares better, but JSON escapes could take it past the size of an object.
    let fits = |text: &Json| text.to_string().len() <= limits::ANSIBLE_PART_BYTES_MAX / 3 * 4;
    match str::from_utf8(bytes).ok().map(Json::from).filter(fits) {
        Some(text) => manifest["text"] = text,
        None => manifest["base64"] = STANDARD.encode(bytes).into(),
    }
    if is_executable {
        manifest["executable"] = true.into();
    }
    if number > 0 {
        manifest["part"] = number.into();
    }
    manifest
}

/// One object of a file, with a path that passed [`check_path`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub path: String,
    pub is_executable: bool,
    /// 0 starts the file; each later part is appended.
    pub number: usize,
    pub bytes: Vec<u8>,
}

#[derive(Deserialize)]
struct FileBody {
    kind: String,
    path: String,
    #[serde(default)]
    executable: bool,
    #[serde(default)]
    part: usize,
    text: Option<String>,
    base64: Option<String>,
}

impl Part {
    /// Reads the body of an object.
    pub fn decode(body: &[u8]) -> Result<Self, InvalidFile> {
        let body: FileBody = serde_json::from_slice(body).map_err(|_| InvalidFile::NotAFile)?;
        let bytes = match (body.text, body.base64) {
            (Some(text), None) if body.kind == KIND => text.into_bytes(),
            (None, Some(encoded)) if body.kind == KIND => {
                STANDARD.decode(encoded).map_err(|_| InvalidFile::NotAFile)?
            }
            _ => return Err(InvalidFile::NotAFile),
        };
        check_path(&body.path)?;
        Ok(Self { path: body.path, is_executable: body.executable, number: body.part, bytes })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::Object;

    #[test]
    fn any_content_survives_as_valid_objects() {
        let size = limits::ANSIBLE_PART_BYTES_MAX;
        for (bytes, count) in [(Vec::new(), 1), (b"${a}\n".to_vec(), 1), (vec![0; size], 1), (vec![0xff; size + 1], 2)]
        {
            let manifests = manifests("files/50%:a~", true, &bytes).unwrap();
            let parts: Vec<_> =
                manifests.iter().map(|one| Part::decode(&Object::new(one).unwrap().body).unwrap()).collect();
            assert!(parts.iter().map(|part| part.number).eq(0..count));
            assert!(parts.iter().all(|part| part.path == "files/50%:a~" && part.is_executable));
            assert!(parts.into_iter().flat_map(|part| part.bytes).eq(bytes));
        }
    }

    #[test]
    fn refuses_paths_that_leave_the_folder() {
        for path in ["", "/etc/motd", "../a", "a/../../b", "a//b", "./a", "a\0b"] {
            let body = json!({"kind": KIND, "path": path, "text": ""}).to_string();
            assert_eq!(Part::decode(body.as_bytes()), Err(InvalidFile::Path), "{path:?}");
        }
    }
}
