//! Removes quoted values, patches and literals from the errors of Helm and Kustomize. They may come from a Secret, and
//! errors reach logs, result files and every user with read access.

use std::borrow::Cow;

const REDACTED: &str = "…";

/// Redacts the content that an error quotes.
pub(crate) fn redact(text: &str) -> String {
    let mut text = Cow::Borrowed(text);
    // If the end marker is missing, everything after the start marker is redacted.
    for (from, to) in [
        // A transformer's configuration as YAML, including its patches.
        ("with config: `", "\n`: "),
        ("[patch: ", "\"]"),
        ("literal source", ", expected key=value"),
        ("line [", "invalid utf8 bytes"),
        ("invalid utf8 bytes", "\u{0}"),
        ("node contents:", "\u{0}"),
        (" in object {", "}}"),
    ] {
        text = between(&text, from, to).map_or(text, Cow::Owned);
    }
    let text = inline_patch(&text);
    let text = quoted(&text);
    text.lines().map(schema_error).collect::<Vec<_>>().join("\n")
}

/// Redacts the text between the first `from` and the last `to`.
fn between(text: &str, from: &str, to: &str) -> Option<String> {
    let start = text.find(from)? + from.len();
    let (head, rest) = text.split_at(start);
    let tail = rest.rfind(to).map_or("", |end| &rest[end..]);
    Some(format!("{head}{REDACTED}{tail}"))
}

/// Kustomize treats an unparsable inline patch as a file name, and quotes it as one.
fn inline_patch(text: &str) -> Cow<'_, str> {
    const MARK: &str = "evalsymlink failure on '";
    let name = text.split(MARK).nth(1).map(|rest| rest.split("' : ").next().unwrap_or(rest));
    match name.filter(|name| name.contains(['\n', '{'])) {
        Some(_) => "an inline patch in the kustomization cannot be parsed; check its YAML syntax".into(),
        None => text.into(),
    }
}

/// Redacts quoted strings that follow a word such as `parsing`, and all text in backticks.
fn quoted(text: &str) -> String {
    const PARSED: [&str; 5] = ["parse ", "parsing ", "parsing time ", "parsing duration ", "parse template "];
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(offset) = rest.find(['"', '`']) {
        let (head, tail) = rest.split_at(offset);
        let quote = if tail.starts_with('"') { '"' } else { '`' };
        out.push_str(head);
        let is_parsed = PARSED.iter().any(|phrase| head.ends_with(phrase));
        let end = end_of_quote(tail, quote);
        if quote == '`' || is_parsed {
            out.extend([quote, REDACTED.chars().next().unwrap_or(quote), quote]);
        } else {
            out.push_str(&tail[..end]);
        }
        rest = &tail[end..];
    }
    out.push_str(rest);
    out
}

/// The index just after the closing quote.
fn end_of_quote(text: &str, quote: char) -> usize {
    let mut is_escaped = false;
    for (offset, character) in text.char_indices().skip(1) {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' if quote == '"' => is_escaped = true,
            _ if character == quote => return offset + character.len_utf8(),
            _ => {}
        }
    }
    text.len()
}

/// Redacts the value in a schema error such as `- at '/password': 'x' does not match pattern …`.
fn schema_error(line: &str) -> Cow<'_, str> {
    let Some(start) = line.find("at '").filter(|offset| line[..*offset].trim_matches([' ', '-']).is_empty()) else {
        return line.into();
    };
    let Some(end) = line[start..].find("': ").map(|offset| start + offset + "': ".len()) else { return line.into() };
    let (head, detail) = line.split_at(end);
    if detail.starts_with('\'') {
        if detail.ends_with("' failed") {
            return line.into();
        }
        let verdict =
            ["' does not match ", "' is not valid "].iter().find_map(|phrase| Some(&detail[detail.rfind(phrase)?..]));
        // The detail after the expected format may quote the value.
        let verdict = verdict.map(|phrase| phrase.split(": ").next().unwrap_or(phrase));
        return format!("{head}'{REDACTED}{}", verdict.unwrap_or("'")).into();
    }
    match detail.split_once(": got ") {
        Some((keyword, numbers)) if numbers.starts_with(|first: char| first.is_ascii_digit() || first == '-') => {
            let expected = numbers.split_once(", want ").map_or("", |(_, expected)| expected);
            format!("{head}{keyword}: got {REDACTED}, want {expected}").into()
        }
        _ => line.into(),
    }
}

/// Formats a program's error as one truncated line without control characters.
pub(crate) fn one_line(text: &str) -> String {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    hub_desired::source::catalog::sanitize(&text, crate::limits::RENDER_STDERR_SHOWN_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_keeps_both_ends() {
        let text = format!("begin {} end", "x\u{1b} ".repeat(10_000));
        let line = one_line(&text);
        assert!(line.starts_with("begin") && line.ends_with("end") && line.len() < 1_000 && !line.contains('\u{1b}'));
    }

    #[test]
    fn redacts_patches_and_literals() {
        let patch = "Error: trouble configuring builtin PatchTransformer with config: `\npatch: |\n  password: \"hunter2\"]\n   \
                     x: [`: [\n`: unable to parse SM or JSON patch from [patch: \"password: \\\"hunter2\\\"]\\n x: [\"]";
        for text in [
            patch,
            &patch[..80],
            "Error: loading KV pairs: literal sources [hunter2]: invalid literal source hunter2, expected key=value",
            "env source files: [e.env]: line [104 117] has invalid utf8 bytes : hun\u{fffd}=hunter2",
            "wrong node kind: expected MappingNode but got ScalarNode: node contents:\nhunter2\n",
            "evalsymlink failure on '/in/kind: Secret\ndata: {password: hunter2\n' : lstat /in/kind: Secret\nhunter2",
            "parsing time \"hunter2\" as \"2006\": cannot parse \"hunter2\" as \"2006\"",
            "cannot parse template \"{{ \\\"hunter2\\\" }}\": unclosed",
            "error parsing regexp: missing closing ): `(hunter2`",
            "- at '/password': 'hunter2' does not match pattern '^[0-9]+$'",
            "  - at '/a': 'hun\\'ter2' is not valid email: no '@' in hunter2",
            "- at '/a': 'hunter2' has another fault",
            "- at '/pin': maximum: got 123,456, want 4",
        ] {
            let detail = redact(text);
            assert!(!detail.contains("hunter") && !detail.contains("123,456") && !detail.contains("ter2"), "{detail}");
        }
        assert!(redact(patch).ends_with("unable to parse SM or JSON patch from [patch: …\"]"), "{}", redact(patch));
    }

    #[test]
    fn keeps_text_without_values() {
        for text in [
            "no matches for Id Secret.v1.[noGrp]/zzz.[noNs]; failed to find unique target",
            "remove operation does not apply: doc is missing path: \"/data/no\": missing value",
            "- at '/a': got string, want integer",
            "- at '/a': value must be one of 'a', 'b'",
            "- at '/a': 'anyOf' failed",
            "executing \"app/templates/a.yaml\" at <.Values.a>: nil pointer",
            "evalsymlink failure on 'o/nope.yaml' : lstat o/nope.yaml: no such file or directory",
        ] {
            assert_eq!(redact(text), text);
        }
        assert_eq!(redact("- at '/a': 'x' does not match pattern '^y'"), "- at '/a': '…' does not match pattern '^y'");
        assert_eq!(redact("- at '/a': maximum: got 12, want 4"), "- at '/a': maximum: got …, want 4");
    }
}
