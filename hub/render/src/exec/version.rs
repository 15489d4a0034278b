//! Parses the versions of Helm and Kustomize, and checks that they are supported.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use super::Tool;

/// The oldest supported (major, minor) version, and the newest supported major version.
const fn supported_range(tool: Tool) -> ((u64, u64), u64) {
    match tool {
        Tool::Helm => ((3, 14), 4),
        Tool::Kustomize => ((5, 0), 5),
    }
}

/// The arguments that make a program print its version.
pub(super) const fn version_args(tool: Tool) -> &'static [&'static str] {
    match tool {
        Tool::Helm => &["version", "--template", "{{.Version}}"],
        Tool::Kustomize => &["version"],
    }
}

/// Extracts the version, such as `4.3.1`, from a program's output. Fails if it is not supported.
pub(super) fn check(tool: Tool, output: &str) -> Result<String, String> {
    let ((major_min, minor_min), major_max) = supported_range(tool);
    let supported = format!("{tool} {major_min}.{minor_min} up to {major_max}.x");
    let Some((text, (major, minor))) = output.split_whitespace().find_map(parse) else {
        return Err(format!("reported no recognizable version; install {supported}"));
    };
    if (major, minor) < (major_min, minor_min) {
        return Err(format!("is version {text}, which is too old; install {supported}"));
    }
    if major > major_max {
        return Err(format!("is version {text}, which is newer than any tested version; install {supported}"));
    }
    Ok(text)
}

/// Explains why a program failed if it only starts the real one, as the shims of version managers and snap do. The
/// sandbox allows one executable. `path` has no symbolic links.
pub(super) fn wrapper_problem(tool: Tool, path: &Path, reason: String) -> String {
    let mut start = [0; 2];
    let is_script = File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok() && start == *b"#!";
    let advice = format!("pass the real executable with --{tool} FILE");
    if is_script {
        return format!(
            "is a wrapper script, which cannot run in the sandbox; {advice} (with asdf, see `asdf which {tool}`)"
        );
    }
    let is_named_so = path.file_name().is_some_and(|name| name.to_string_lossy().contains(tool.name()));
    if is_named_so { reason } else { format!("{reason}; if it is a launcher such as mise or snap, {advice}") }
}

/// Reads `v4.3.1+g1234567` as `4.3.1`, 4 and 3.
fn parse(word: &str) -> Option<(String, (u64, u64))> {
    // Older Kustomize versions print `{kustomize/v5.0.0 …}`.
    let text = word.trim_start_matches(['{', '(']);
    let text = text.strip_prefix("kustomize/").unwrap_or(text);
    let text = text.strip_prefix('v').unwrap_or(text);
    let text = text.split('+').next().unwrap_or(text);
    let mut numbers = text.split('.');
    let major = numbers.next()?.parse().ok()?;
    let minor = numbers.next()?.parse().ok()?;
    Some((text.to_owned(), (major, minor)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_version_output() {
        assert_eq!(check(Tool::Helm, "v4.3.1").as_deref(), Ok("4.3.1"));
        assert_eq!(check(Tool::Helm, "v3.14.0+gc4e37b3\n").as_deref(), Ok("3.14.0"));
        assert_eq!(check(Tool::Kustomize, "v5.8.1\n").as_deref(), Ok("5.8.1"));
        assert_eq!(check(Tool::Kustomize, "{kustomize/v5.0.1  2023-01-01T00:00:00Z  }").as_deref(), Ok("5.0.1"));
    }

    #[test]
    fn rejects_unsupported_versions() {
        for (tool, output, word) in [
            (Tool::Helm, "v3.13.9", "too old; install helm 3.14"),
            (Tool::Helm, "v2.17.0", "too old"),
            (Tool::Helm, "v5.0.0", "newer than any tested version"),
            (Tool::Kustomize, "v4.5.7", "too old; install kustomize 5.0"),
            (Tool::Kustomize, "v6.0.0", "newer"),
            (Tool::Kustomize, "(devel)", "no recognizable version"),
            (Tool::Helm, "", "no recognizable version"),
        ] {
            let error = check(tool, output).err().unwrap_or_default();
            assert!(error.contains(word), "{output}: {error}");
        }
    }
}
