//! Substitutes early variables into the inputs of ConfigMap and Secret generators. The generated name has a hash of the
//! content, so the content must be final before Kustomize runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::desired::sops;
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::Node;

use super::graph::Kustomization;
use crate::engine::early_binding::EarlyVariables;
use crate::engine::input::{Files, resolve};
use crate::error::{at_file, ok_if_empty};

const GENERATORS: [&str; 2] = ["configMapGenerator", "secretGenerator"];

/// Binds the literals of generators and the files that they read. Each file is bound once, however many generators name
/// it, so that substituted text is never scanned again.
pub(super) fn bind(parsed: &[Kustomization], files: &mut Files, early: &EarlyVariables<'_>) -> Result<(), Vec<Defect>> {
    let (mut bound, mut defects) = (Files::new(), Vec::new());
    // Records whether any generator reads the file as an env file, whose number of lines must not change.
    let mut read: BTreeMap<String, bool> = BTreeMap::new();
    for (path, is_env) in all_sources(parsed) {
        *read.entry(path).or_default() |= is_env;
    }
    for (path, is_env) in read {
        match bind_file(&path, is_env, files, early) {
            Ok(content) => bound.extend(content.map(|content| (path, content))),
            Err(defect) => defects.push(defect),
        }
    }
    for kustomization in parsed {
        match bind_literals(kustomization, early) {
            // If a generator reads a kustomization file, this version replaces the one bound above.
            Ok(content) => bound.extend(content.map(|content| (kustomization.path.clone(), content))),
            Err(defect) => defects.push(defect),
        }
    }
    files.extend(bound);
    ok_if_empty(defects)
}

/// Refuses encrypted files that generators read, which names them better than the check of the output.
pub(super) fn reject_ciphertext(parsed: &[Kustomization], files: &Files) -> Result<(), Vec<Defect>> {
    let is_encrypted =
        |path: &String| files.get(path).is_some_and(|bytes| sops::in_text(&String::from_utf8_lossy(bytes)));
    let paths = all_sources(parsed).collect::<BTreeMap<_, _>>().into_keys();
    ok_if_empty(paths.filter(is_encrypted).map(|path| at_file(&path, sops::REFUSAL)).collect())
}

/// The files that the generators among `files` read: the kustomization, the file, and whether it is an env file.
pub(crate) fn inputs(files: &Files, root: &str) -> Vec<(String, String, bool)> {
    let mut all = Vec::new();
    for kustomization in super::graph::kustomizations(files, root) {
        let own = all_sources(std::slice::from_ref(&kustomization));
        all.extend(own.map(|(path, is_env)| (kustomization.path.clone(), path, is_env)));
    }
    all
}

/// The files that all generators read, and whether each is an env file.
fn all_sources(parsed: &[Kustomization]) -> impl Iterator<Item = (String, bool)> {
    parsed.iter().flat_map(|kustomization| {
        let generators = GENERATORS.iter().flat_map(|field| kustomization.root.list(field));
        generators.flat_map(|generator| sources(kustomization, generator))
    })
}

/// The files that a generator reads, and whether each is an env file.
fn sources(kustomization: &Kustomization, generator: &Node) -> Vec<(String, bool)> {
    let list = |field| generator.list(field).iter().filter_map(Node::text);
    let files = list("files").map(|text| (text.split_once('=').map_or(text, |(_, path)| path), false));
    let envs = list("envs").chain(generator.get("env").and_then(Node::text)).map(|path| (path, true));
    files.chain(envs).filter_map(|(path, is_env)| Some((resolve(&kustomization.folder, path)?, is_env))).collect()
}

/// The kustomization as JSON with its literals bound; `None` if nothing changed.
fn bind_literals(kustomization: &Kustomization, early: &EarlyVariables<'_>) -> Result<Option<Arc<[u8]>>, Defect> {
    let before = kustomization.root.to_json();
    let after =
        early.generators(&before).map_err(|reason| at_file(&kustomization.path, format!("literals: {reason}")))?;
    Ok((before != after).then(|| Arc::from(after.to_string().into_bytes())))
}

/// The bound content of a file; `None` if it has nothing to bind.
fn bind_file(path: &str, is_env: bool, files: &Files, early: &EarlyVariables<'_>) -> Result<Option<Arc<[u8]>>, Defect> {
    // Missing files are left for Kustomize to report, and binary files have no variables.
    let Some(text) = files.get(path).filter(|bytes| early.may_be_in(bytes)) else { return Ok(None) };
    let Ok(text) = std::str::from_utf8(text) else {
        let readable = String::from_utf8_lossy(text);
        if text.contains(&0) || early.text(&readable).is_ok_and(|bound| bound == readable) {
            return Ok(None);
        }
        return Err(at_file(path, "the file has variables, but is not valid UTF-8; convert it"));
    };
    let bound = early.text(text).map_err(|reason| at_file(path, reason))?;
    if is_env && bound.lines().count() != text.lines().count() {
        let message =
            "a variable's value has several lines, which would add keys to this env file; use `files` instead";
        return Err(at_file(path, message));
    }
    Ok(Some(Arc::from(bound.into_bytes())))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::engine::kustomize::graph::kustomizations;
    use proto_model::Variables;
    use serde_json::{Value as Json, json};

    fn bound(value: &str) -> Result<Files, Vec<Defect>> {
        let kustomization = "resources: [r.yaml]\nconfigMapGenerator:\n- name: a\n  literals: ['k=${v}', 'o=${x}']\n  \
                             files: [conf=../c.txt]\n  envs: [e.env]\n";
        let list = [
            ("o/kustomization.yaml", kustomization),
            ("c.txt", "${v} ${x}"),
            ("o/e.env", "A=${v}\n"),
            ("o/r.yaml", "${v}"),
        ];
        let mut files: Files = list.map(|(path, text)| (path.to_owned(), Arc::from(text.as_bytes()))).into();
        let variables = Variables([("v".to_owned(), proto_model::Value::Text(value.to_owned()))].into());
        let parsed = kustomizations(&files, "o");
        bind(&parsed, &mut files, &EarlyVariables::of(&variables)).map(|()| files)
    }

    fn text(files: &Files, path: &str) -> String {
        String::from_utf8_lossy(&files[path]).into_owned()
    }

    #[test]
    fn binds_only_generator_inputs() {
        let files = bound("1").unwrap();
        let kustomization: Json = serde_json::from_slice(&files["o/kustomization.yaml"]).unwrap();
        assert_eq!(kustomization["configMapGenerator"][0]["literals"], json!(["k=1", "o=${x}"]));
        assert_eq!(text(&files, "c.txt"), "1 ${x}");
        assert_eq!(text(&files, "o/e.env"), "A=1\n");
        assert_eq!(text(&files, "o/r.yaml"), "${v}");
    }

    #[test]
    fn binds_a_shared_file_once() {
        let kustomization =
            "configMapGenerator:\n- {name: a, files: [c.txt]}\n- {name: b, files: [k=c.txt], envs: [c.txt]}\n";
        let list = [("o/kustomization.yaml", kustomization), ("o/c.txt", "a=${v}")];
        let mut files: Files = list.map(|(path, text)| (path.to_owned(), Arc::from(text.as_bytes()))).into();
        let value = |text: &str| proto_model::Value::Text(text.to_owned());
        let variables = Variables([("v".to_owned(), value("${w}")), ("w".to_owned(), value("secret"))].into());
        let parsed = kustomizations(&files, "o");
        bind(&parsed, &mut files, &EarlyVariables::of(&variables)).unwrap();
        assert_eq!(text(&files, "o/c.txt"), "a=${w}", "substituted text is not scanned again");
    }

    #[test]
    fn refuses_variables_in_text_that_is_not_utf8() {
        let variables = Variables([("v".to_owned(), proto_model::Value::Text("1".to_owned()))].into());
        let cases: [(&[u8], bool); 3] =
            [(b"M\xfcnchen ${v}", true), (b"M\xfcnchen ${x}", false), (b"\xfc\0${v}", false)];
        for (content, is_refused) in cases {
            let files: Files = [("c.txt".to_owned(), Arc::from(content))].into();
            let result = bind_file("c.txt", false, &files, &EarlyVariables::of(&variables));
            assert_eq!(result.is_err(), is_refused, "{}", content.escape_ascii());
        }
    }

    #[test]
    fn rejects_multiline_value_in_env_file() {
        let defects = bound("1\nB=2").unwrap_err();
        assert!(defects[0].file == "o/e.env" && defects[0].message.contains("add keys"), "{defects:?}");
    }
}
