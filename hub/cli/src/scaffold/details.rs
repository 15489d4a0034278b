//! Prints the result of an import, and moves it to a file if it would not fit on one screen.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use proto_model::Digest;

use crate::output::scaffold::Imported;
use crate::output::table::DisplayOptions;
use crate::output::{Output, import_overview};

pub(super) fn show(root: &Path, result: &Imported, output: Output) -> Result<()> {
    output.show(result, |display| {
        let plain = result.text(DisplayOptions { has_colour: false, ..display });
        let is_long = !display.is_wide && !import_overview::fits(&plain, display);
        match is_long.then(|| save(root, &plain)).flatten() {
            Some(path) => import_overview::text(result, &path, display),
            None => result.text(display),
        }
    })
}

/// Each directory has one file. It is outside the checkout, which a dry run or a failure must not change.
fn save(root: &Path, text: &str) -> Option<PathBuf> {
    let folder = crate::context::cache_dir()?.join("imports");
    let digest = Digest::of(root.canonicalize().ok()?.as_os_str().as_encoded_bytes()).to_string();
    let path = folder.join(format!("{}.txt", &digest[..12]));
    fs::create_dir_all(folder).and_then(|()| fs::write(&path, text)).ok()?;
    Some(path)
}
