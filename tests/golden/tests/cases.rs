//! Checks that each case under `cases/` produces its `.out` file. `UPDATE=1 cargo test -p tests-golden` rewrites those
//! files; review the diff before committing it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cases")
}

#[test]
fn cases_match_expected_output() -> Result<()> {
    let update = std::env::var_os("UPDATE").is_some();
    let (mut seen, mut mismatches) = (0, Vec::new());
    for entry in std::fs::read_dir(folder())? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "txt") {
            continue;
        }
        seen += 1;
        let text = std::fs::read_to_string(&path)?;
        let found = tests_golden::run(&text).with_context(|| path.display().to_string())?;
        let expected_path = path.with_extension("out");
        if update {
            std::fs::write(&expected_path, found)?;
            continue;
        }
        let expected = std::fs::read_to_string(&expected_path).unwrap_or_default();
        if found != expected {
            let line = found.lines().zip(expected.lines()).position(|(a, b)| a != b);
            let line = line.unwrap_or_else(|| found.lines().count().min(expected.lines().count()));
            let at = |text: &str| text.lines().nth(line).unwrap_or("(end)").to_owned();
            mismatches.push(format!(
                "{} line {}:\n  expected {}\n  found    {}",
                expected_path.display(),
                line + 1,
                at(&expected),
                at(&found)
            ));
        }
    }
    ensure!(seen >= 10, "only {seen} cases were found");
    ensure!(mismatches.is_empty(), "{}\nrun with UPDATE=1 to accept the new output", mismatches.join("\n"));
    Ok(())
}
