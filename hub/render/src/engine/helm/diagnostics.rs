//! Extracts the template, line and message from Helm's error output.

use crate::engine::pipeline::number_after;
use crate::redact::{one_line, redact};

/// The template that failed, as Helm names it, and the line (0 if unknown). `None` if the error names no chart file.
pub(super) fn location(text: &str) -> Option<(String, u32)> {
    let mut words = text.split_whitespace().filter_map(file_and_line);
    // Templates include each other, and the last one named is the innermost.
    let with_line = words.clone().rfind(|(_, line)| *line > 0);
    with_line.or_else(|| words.next_back())
}

fn file_and_line(word: &str) -> Option<(String, u32)> {
    let word = word.trim_matches(|character: char| "()<>\"',;:".contains(character));
    let mut parts = word.split(':');
    let path = parts.next()?;
    let is_template = [".yaml", ".yml", ".tpl", ".json", ".txt"].iter().any(|end| path.ends_with(end));
    if !is_template || !path.contains("/templates/") && !path.contains("/crds/") {
        return None;
    }
    Some((path.to_owned(), parts.next().and_then(|line| line.parse().ok()).unwrap_or_default()))
}

/// The line number in a YAML parse error; 0 if there is none.
pub(super) fn yaml_line(text: &str) -> u32 {
    number_after(text, "yaml: line ").unwrap_or_default()
}

/// The redacted error on one line, without Helm's warnings and its `--debug` hint.
pub(super) fn message(text: &str) -> String {
    let text = redact(text);
    let lines = text.lines().filter(|line| {
        let line = line.trim_start();
        !line.starts_with("Use --debug flag") && !line.starts_with("level=WARN")
    });
    let text = lines.collect::<Vec<_>>().join(" ");
    one_line(text.trim_start_matches("Error: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> Option<(String, u32)> {
        location(text)
    }

    #[test]
    fn finds_innermost_template() {
        let at = |path: &str, line| Some((path.to_owned(), line));
        assert_eq!(
            found(
                "Error: app/templates/a.yaml:1:6\n executing \"app/templates/a.yaml\" at <include \"x\" .>:\n error calling \
                   include:\napp/templates/_h.tpl:2:10\n executing \"x\" at <.Values.a.b>"
            ),
            at("app/templates/_h.tpl", 2)
        );
        assert_eq!(
            found("Error: parse error at (app/templates/a.yaml:7): missing value"),
            at("app/templates/a.yaml", 7)
        );
        assert_eq!(
            found("Error: template: app/templates/a.yaml:3:6: executing \"app/templates/a.yaml\" at <fail>: x"),
            at("app/templates/a.yaml", 3)
        );
        assert_eq!(found("Error: YAML parse error on app/templates/a.yaml: error"), at("app/templates/a.yaml", 0));
        assert_eq!(found("Error: chart requires kubeVersion: >=1.99"), None);
    }

    #[test]
    fn finds_yaml_error_line() {
        assert_eq!(yaml_line("error converting YAML to JSON: yaml: line 12: did not find"), 12);
        assert_eq!(yaml_line("no line"), 0);
    }

    #[test]
    fn strips_prefix_and_debug_hint() {
        assert_eq!(message("Error: it is\n bad\n\nUse --debug flag to render out invalid YAML\n"), "it is bad");
    }
}
