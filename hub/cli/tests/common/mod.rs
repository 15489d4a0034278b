//! Golden-file helper and the fixed time, commits and display options that the tests share.

use std::fs;
use std::path::Path;

use hub_cli::output::table::DisplayOptions;

/// 2023-11-14T22:13:20Z.
pub(crate) const NOW: u64 = 1_700_000_000_000;
pub(crate) const HEAD: &str = "5c3bd0a1e0f64d7f9b1f7c4ad8f6d24f0a1b2c3d";
pub(crate) const OLD: &str = "0a1b2c3d4e5f60718293a4b5c6d7e8f901234567";
pub(crate) const DISPLAY: DisplayOptions =
    DisplayOptions { width: None, has_colour: false, is_wide: false, now_unix_millis: NOW };

pub(crate) fn golden(name: &str, actual: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, actual).unwrap();
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(actual, expected, "{} is out of date; rerun with UPDATE=1 to rewrite it", path.display());
}
