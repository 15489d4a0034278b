//! Checks that the JSON Schemas under `docs/schemas` match the declaration types. `UPDATE=1` rewrites them.

use std::path::Path;

use anyhow::{Result, ensure};
use hub_desired::source::catalog::schemas;

#[test]
fn schemas_are_up_to_date() -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/schemas");
    let update = std::env::var_os("UPDATE").is_some();
    for (kind, schema) in schemas() {
        let path = folder.join(format!("{kind}.json"));
        let text = serde_json::to_string_pretty(&schema)? + "\n";
        if update {
            std::fs::create_dir_all(&folder)?;
            std::fs::write(&path, &text)?;
        }
        let found = std::fs::read_to_string(&path).unwrap_or_default();
        ensure!(found == text, "{} is outdated; run with UPDATE=1 to rewrite it", path.display());
    }
    for entry in std::fs::read_dir(&folder)? {
        let path = entry?.path();
        if path.is_file() {
            let kind = path.file_stem().and_then(|kind| kind.to_str()).unwrap_or_default();
            ensure!(schemas().contains_key(kind), "{} does not belong to any kind", path.display());
        }
    }
    Ok(())
}

#[test]
fn defaults_are_in_the_schemas() {
    let all = schemas();
    let at = |kind: &str, pointer: &str| all[kind].pointer(pointer).cloned();
    let field = |name: &str| format!("/properties/spec/properties/{name}/default");
    assert_eq!(at("Bundle", &field("path")), Some(".".into()));
    assert_eq!(at("Bundle", &field("drift")), Some("correct".into()));
    assert_eq!(at("Bundle", &field("adopt")), Some("ifNoDiff".into()));
    assert_eq!(at("RolloutPolicy", &field("deadline")), Some("15m".into()));
    assert_eq!(at("RolloutPolicy", &field("onFailure")), Some("pause".into()));
    assert_eq!(
        at("Bundle", "/properties/spec/additionalProperties"),
        Some(false.into()),
        "unknown fields are errors in the schema too"
    );
}
