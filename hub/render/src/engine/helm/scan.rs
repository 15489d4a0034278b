//! Finds function calls in Go templates without executing them.

/// The calls to any of `functions`, each with its line. Ignores comments, strings, text outside actions, and fields or
/// variables of the same name.
pub(super) fn calls<'w>(template: &str, functions: &[&'w str]) -> Vec<(u32, &'w str)> {
    let mut found = Vec::new();
    let mut rest = Cursor { text: template, line: 1 };
    while rest.skip_past("{{") {
        action(&mut rest, functions, &mut found);
    }
    found
}

struct Cursor<'a> {
    text: &'a str,
    line: u32,
}

impl<'a> Cursor<'a> {
    /// Advances past the next `delimiter`; `false` if there is none.
    fn skip_past(&mut self, delimiter: &str) -> bool {
        match self.text.find(delimiter) {
            Some(offset) => {
                self.skip(offset + delimiter.len());
                true
            }
            None => {
                self.text = "";
                false
            }
        }
    }

    fn skip(&mut self, bytes: usize) -> &'a str {
        let (before, after) = self.text.split_at(bytes);
        self.line = self.line.saturating_add(u32::try_from(before.matches('\n').count()).unwrap_or(u32::MAX));
        self.text = after;
        before
    }

    /// Advances past a quoted string. Backslashes escape quotes, except in raw strings.
    fn skip_quoted(&mut self, quote: char) {
        let mut is_escaped = false;
        for (offset, character) in self.text.char_indices().skip(1) {
            match character {
                _ if is_escaped => is_escaped = false,
                '\\' if quote != '`' => is_escaped = true,
                _ if character == quote => {
                    self.skip(offset + character.len_utf8());
                    return;
                }
                _ => {}
            }
        }
        self.skip(self.text.len());
    }
}

/// Scans one action, from after `{{` to after `}}`.
fn action<'w>(rest: &mut Cursor<'_>, functions: &[&'w str], found: &mut Vec<(u32, &'w str)>) {
    let mut before = ' ';
    while let Some(character) = rest.text.chars().next() {
        if rest.text.starts_with("}}") {
            rest.skip(2);
            return;
        }
        if rest.text.starts_with("/*") {
            rest.skip_past("*/");
        } else if matches!(character, '"' | '\'' | '`') {
            rest.skip_quoted(character);
        } else if character == '_' || character.is_alphabetic() {
            let end = rest.text.find(|next: char| next != '_' && !next.is_alphanumeric()).unwrap_or(rest.text.len());
            let line = rest.line;
            let word = rest.skip(end);
            if !matches!(before, '.' | '$')
                && let Some(known) = functions.iter().find(|known| **known == word)
            {
                found.push((line, *known));
            }
        } else {
            rest.skip(character.len_utf8());
        }
        before = character;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookups(template: &str) -> Vec<u32> {
        calls(template, &["lookup", "now"]).into_iter().filter(|(_, word)| *word == "lookup").map(|(l, _)| l).collect()
    }

    #[test]
    fn reports_line_of_each_call() {
        assert_eq!(lookups("a\n{{ $x := lookup \"v1\" \"Secret\" \"\" \"\" }}\n{{- if (lookup `v1`) }}"), [2, 3]);
        assert_eq!(lookups("{{ include \"x\" .\n | lookup }}"), [2]);
        assert_eq!(calls("{{now | date \"2006\"}}", &["lookup", "now"]), [(1, "now")]);
    }

    #[test]
    fn ignores_names_that_are_not_calls() {
        for template in [
            "lookup",
            "# lookup {{ .Values.a }}",
            "{{/* lookup \"v1\" */}}",
            "{{- /* {{ lookup */ -}} {{ .Values.lookup }}",
            "{{ $lookup := 1 }}{{ $.lookup }}",
            "{{ \"lookup }} \\\" lookup\" }}",
            "{{ `lookup` }}",
            "{{ lookups }}{{ my_lookup }}",
        ] {
            assert_eq!(lookups(template), [0; 0], "{template}");
        }
    }

    #[test]
    fn handles_unterminated_templates() {
        for template in ["{{", "{{ \"", "{{ /* ", "{{ lookup", "{{ 'ä"] {
            calls(template, &["lookup"]);
        }
        assert_eq!(lookups("{{ lookup"), [1]);
    }
}
