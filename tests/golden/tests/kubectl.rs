//! Checks that Drover parses YAML as kubectl does: for each file under `kubectl/`, both produce the same objects or
//! both fail.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Deserializer, Value as Json};
use tests_tools::{Program, tools};

const MARK: &str = "tests.drover.dev/read-by";

fn files() -> Result<Vec<PathBuf>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("kubectl");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}

/// The objects of a file, or the parse error.
type Read = std::result::Result<Vec<Json>, String>;

/// Parses a file with kubectl, without contacting a server.
fn by_kubectl(kubectl: &Path, file: &Path) -> Result<Read> {
    let output = Command::new(kubectl)
        .args(["annotate", "--local", "--dry-run=client", "-o", "json", "-f"])
        .arg(file)
        .arg(format!("{MARK}=kubectl"))
        .env_clear()
        .output()
        .context("kubectl does not run")?;
    if !output.status.success() {
        return Ok(Err(String::from_utf8_lossy(&output.stderr).into_owned()));
    }
    let mut objects = Vec::new();
    for object in Deserializer::from_slice(&output.stdout).into_iter::<Json>() {
        let mut object = object?;
        let metadata = object.get_mut("metadata").and_then(Json::as_object_mut);
        let metadata = metadata.context("kubectl gave an object without metadata")?;
        let annotations = metadata.get_mut("annotations").and_then(Json::as_object_mut);
        let annotations = annotations.context("kubectl gave an object without the test annotation")?;
        annotations.remove(MARK);
        if annotations.is_empty() {
            metadata.remove("annotations");
        }
        objects.push(object);
    }
    Ok(Ok(objects))
}

fn by_drover(file: &Path) -> Result<Read> {
    let bytes = std::fs::read(file)?;
    let placed = match hub_render::manifest::document::read("file.yaml", &bytes) {
        Ok(placed) => placed,
        Err(defects) => {
            let messages: Vec<String> = defects.iter().map(ToString::to_string).collect();
            return Ok(Err(messages.join("; ")));
        }
    };
    let objects = placed.into_iter().map(|manifest| {
        let mut object = manifest.node.to_json();
        if let Some(metadata) = object.get_mut("metadata").and_then(Json::as_object_mut) {
            metadata.retain(|name, value| name != "annotations" || !value.is_null());
        }
        object
    });
    Ok(Ok(objects.collect()))
}

/// Compares JSON, treating numbers as equal if the API server would.
fn same(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Number(a), Json::Number(b)) => {
            a == b || (a.as_i64().is_none() || b.as_i64().is_none()) && a.as_f64() == b.as_f64()
        }
        (Json::Array(a), Json::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b)),
        (Json::Object(a), Json::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| same(a, b)))
        }
        (a, b) => a == b,
    }
}

#[test]
#[ignore = "needs kubectl"]
fn parses_yaml_like_kubectl() -> Result<()> {
    let kubectl = tools::program(Program::Kubectl)?;
    let (mut compared, mut refused, mut mismatches) = (0, 0, Vec::new());
    for file in files()? {
        let name = file.display();
        let stricter = name.to_string().contains("stricter-");
        match (by_kubectl(&kubectl, &file)?, by_drover(&file)?) {
            (Ok(_), Err(_)) if stricter => refused += 1,
            (Err(_), Err(_)) if !stricter => refused += 1,
            (Ok(kubectl), Ok(drover)) if !stricter => {
                compared += kubectl.len();
                let equal = kubectl.len() == drover.len() && kubectl.iter().zip(&drover).all(|(a, b)| same(a, b));
                if !equal {
                    let (kubectl, drover) = (Json::from(kubectl), Json::from(drover));
                    mismatches.push(format!("{name}\n  kubectl {kubectl}\n  drover  {drover}"));
                }
            }
            (kubectl, drover) => {
                let messages = |read: Read| read.err().unwrap_or_else(|| "reads it".into());
                mismatches.push(format!("{name}\n  kubectl {}\n  drover  {}", messages(kubectl), messages(drover)));
            }
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    ensure!(compared >= 15 && refused >= 3, "compared {compared} objects, {refused} refused by both");
    Ok(())
}
