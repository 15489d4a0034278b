//! Extracts the cause from Kustomize's errors, which are long chains with the cause at the end.

use crate::engine::pipeline::number_after;
use crate::redact::{one_line, redact};

/// Kustomize's error for a kustomization with `helmCharts`.
const ENABLE_HELM: &str = "must specify --enable-helm";

/// The quoted or implied names in an error, which help to locate it in the source.
pub(super) fn names(text: &str) -> Vec<&str> {
    // Kustomize nests quotes without escaping them, so take the text between any two quotes of the same kind.
    let mut names: Vec<&str> = Vec::new();
    for quote in ['\'', '"'] {
        let parts: Vec<&str> = text.split(quote).collect();
        names.extend(parts.get(1..parts.len().saturating_sub(1)).unwrap_or_default().iter().copied());
    }
    if text.contains(ENABLE_HELM) {
        names.extend(["helmChartInflationGenerator", "helmCharts"]);
    }
    names.retain(|name| !name.is_empty() && !name.contains(' '));
    names
}

/// The line number in a YAML parse error; 0 if there is none.
pub(super) fn yaml_line(text: &str) -> u32 {
    number_after(text, "Kustomization: yaml: line ").unwrap_or_default()
}

/// The redacted error, reworded for the common cases.
pub(super) fn message(text: &str) -> String {
    let text = redact(text);
    let text = text.trim().trim_start_matches("Error: ");
    let between = |from: &str, to: &str| text.split(from).nth(1)?.split(to).next().map(ToOwned::to_owned);
    let message = if let Some(file) = between("security; file '", "'") {
        format!(
            "file {file} is outside the kustomization's folder, where Kustomize accepts only folders with a \
                 kustomization.yaml; move the file, or make it a base"
        )
    } else if text.contains("cycle detected") {
        format!("kustomization cycle: {}", text.rsplit("cycle detected: ").next().unwrap_or(text))
    } else if text.contains("external plugins disabled") || text.contains("alpha plugins") {
        format!(
            "the kustomization needs a plugin that runs a program, which Drover does not allow: {}",
            text.rsplit(": ").next().unwrap_or(text)
        )
    } else if text.contains("no 'git' program on path") || text.contains("URL is a git repository") {
        let address = between("accumulating resources from '", "'").unwrap_or_default();
        format!("{address} is remote, and nothing is fetched during rendering; copy it into the repository")
    } else if text.contains(ENABLE_HELM) {
        "Kustomize would fetch a chart and run Helm, which Drover does not allow; make the chart a separate \
             bundle"
            .into()
    } else if let Some(file) = between("evalsymlink failure on '", "'") {
        format!("{file} is not in the source, or is a symbolic link")
    } else {
        text.to_owned()
    };
    one_line(&message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_the_cause() {
        let missing = "Error: accumulating resources: accumulation err='accumulating resources from 'nope.yaml': evalsymlink \
                       failure on 'o/nope.yaml' : lstat o/nope.yaml: no such file or directory': must build at directory: \
                       not a valid directory: evalsymlink failure on 'o/nope.yaml' : lstat o/nope.yaml: no such file";
        assert_eq!(message(missing), "o/nope.yaml is not in the source, or is a symbolic link");
        assert!(names(missing).contains(&"nope.yaml"));
        let outside = "Error: accumulating resources: accumulation err='accumulating resources from '../base/cm.yaml': \
                       security; file 'base/cm.yaml' is not in or below 'o'': must build at directory";
        assert!(message(outside).starts_with("file base/cm.yaml is outside"));
        let cycle = "Error: x: cycle detected: candidate root 'o' contains visited root 'o'";
        assert!(message(cycle).contains("cycle: candidate root 'o'"));
        let plugin = "Error: external plugins disabled; unable to load external plugin 'Foo'";
        assert!(message(plugin).contains("does not allow") && names(plugin) == ["Foo"]);
        assert_eq!(
            message("Error: invalid Kustomization: json: unknown field \"a\""),
            "invalid Kustomization: json: unknown field \"a\""
        );
    }

    #[test]
    fn finds_line_only_for_kustomizations() {
        assert_eq!(yaml_line("Error: invalid Kustomization: yaml: line 7: did not"), 7);
        assert_eq!(yaml_line("Error: MalformedYAMLError: yaml: line 2: did not"), 0);
    }
}
