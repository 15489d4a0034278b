//! Evaluates Go templates with Helm, which embeds the same template engine and Sprig functions as Argo CD.

use std::collections::BTreeSet;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::tree::Snapshot;
use serde_json::json;

use super::row::has_references;
use crate::bundles::declaration;
use crate::context::{Programs, put};
use crate::values::Values;

const NAME: &str = "template";

/// Defines Argo CD's own functions, and writes one ConfigMap for each job. Base64 keeps Helm from removing `<no value>`.
const DRIVER: &str = r#"
{{- define "normalize" }}{{ regexReplaceAll "[^-a-z0-9.]" (lower .) "-" | trunc 253 | trimAll "-." }}{{ end }}
{{- define "slugify" }}
  {{- $slug := regexReplaceAll "[-.]+" (include "normalize" .) "-" }}
  {{- if gt (len $slug) 50 }}{{ fail "slugify would shorten the text, which is not translated" }}{{ end }}
  {{- $slug }}
{{- end }}
{{- range $index, $job := (.Files.Get "jobs.json" | fromJson).jobs }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: "job-{{ $index }}", namespace: default}
data: {text: "{{ include $job.template $job.parameters | b64enc }}"}
{{- end }}
"#;

/// The functions whose names start like this give another result each time.
const UNSTABLE: [&str; 9] = ["rand", "now", "ago", "uuid", "gen", "shuffle", "bcrypt", "htpasswd", "encryptAES"];

/// The text of each template with its parameters. One that fails, fails all.
pub(crate) fn evaluate(programs: &dyn Programs, jobs: &[(&str, &Values)]) -> Result<Vec<String>, String> {
    let texts = Vec::from_iter(jobs.iter().map(|(text, _)| *text).collect::<BTreeSet<_>>());
    let mut snapshot = Snapshot::default();
    for (index, text) in texts.iter().enumerate() {
        // The bar keeps a final `{` apart from the next action.
        let definition = format!("{{{{ define \"{index}\" }}}}{}|{{{{ end }}}}", for_helm(text)?);
        put(&mut snapshot, &format!("chart/templates/_{index}.tpl"), &definition);
    }
    let job = |(text, parameters): &(&str, &Values)| json!({"template": texts.partition_point(|other| other < text).to_string(), "parameters": parameters});
    put(&mut snapshot, "chart/jobs.json", &json!({"jobs": jobs.iter().map(job).collect::<Vec<_>>()}).to_string());
    put(&mut snapshot, "chart/templates/jobs.yaml", DRIVER);
    put(&mut snapshot, "chart/Chart.yaml", "{apiVersion: v2, name: template, version: 1.0.0}");
    let bundle = declaration("Bundle", NAME, json!({"path": "chart", "targets": [{"selector": {}}]}));
    put(&mut snapshot, "drover.yaml", &format!("{}\n---\n{bundle}\n", declaration("Cluster", NAME, json!({}))));
    let objects = programs.render(snapshot, NAME, NAME).map_err(|error| cause(&error))?;
    let result = |index: usize| {
        let name = format!("job-{index}");
        let object = objects.iter().find(|object| object["metadata"]["name"] == *name)?;
        let text = String::from_utf8(STANDARD.decode(object["data"]["text"].as_str()?).ok()?).ok()?;
        text.strip_suffix('|').filter(|text| !text.contains("<no value>")).map(str::to_owned)
    };
    (0..jobs.len()).map(|index| result(index).ok_or_else(|| "a parameter is missing".to_owned())).collect()
}

/// Helm's message without the places in the chart, which exists only in memory.
fn cause(error: &str) -> String {
    let last = error.rfind(" at <").map(|start| &error[start + 1..]);
    let last = last.or_else(|| Some(error.split_once("error at (")?.1.split_once("): ")?.1));
    let last = last.or_else(|| Some(error.strip_prefix("chart")?.split_once(": ")?.1));
    format!("the template fails: {}", last.unwrap_or(error))
}

fn for_helm(text: &str) -> Result<String, String> {
    let (mut rewritten, mut next) = (text.to_owned(), "");
    for range in actions(text).into_iter().flatten().rev() {
        let word = &text[range.clone()];
        match word {
            "normalize" | "slugify" => rewritten.replace_range(range, &format!("include \"{word}\"")),
            // These maps hold strings in Argo CD, so a missing key gives "".
            "index" if next.ends_with(".metadata.labels") || next.ends_with(".metadata.annotations") => {
                rewritten.replace_range(range, "get");
            }
            _ if UNSTABLE.iter().any(|start| word.starts_with(start)) => {
                return Err(format!("{word} gives another result each time"));
            }
            _ => {}
        }
        next = word;
    }
    Ok(rewritten)
}

/// Whether a template can do more with a reference among the parameters than print it.
pub(super) fn computes_with_references(text: &str, parameters: &Values) -> bool {
    let keys: Vec<&str> = parameters.iter().filter(|(_, value)| has_references(value)).map(|(key, _)| &**key).collect();
    let reads = |word: &str| {
        let first = word.trim_start_matches('$').strip_prefix('.').and_then(|path| path.split('.').next());
        matches!(word, "." | "$") || first.is_some_and(|key| keys.contains(&key))
    };
    let computes = |words: &Vec<Range<usize>>| {
        let is_printed = matches!(&words[..], [only] if !text[only.clone()].contains(".metadata"));
        !is_printed && words.iter().any(|word| reads(&text[word.clone()]))
    };
    !keys.is_empty() && actions(text).iter().any(computes)
}

/// The functions, keywords, fields and variables in each action.
fn actions(text: &str) -> Vec<Vec<Range<usize>>> {
    let (mut all, mut at) = (Vec::new(), 0);
    let is_in_word = |letter: char| letter.is_alphanumeric() || "._$".contains(letter);
    while let Some(start) = text[at..].find("{{") {
        let mut words = Vec::new();
        at += start + 2;
        while let Some(first) = text[at..].chars().next().filter(|_| !text[at..].starts_with("}}")) {
            let rest = &text[at..];
            let length = match first {
                '"' | '\'' | '`' => quoted_length(rest, first),
                '/' if rest.starts_with("/*") => rest.find("*/").map(|end| end + 2),
                _ if is_in_word(first) => rest.find(|letter| !is_in_word(letter)),
                _ => Some(first.len_utf8()),
            };
            let end = at + length.unwrap_or(rest.len());
            words.extend(is_in_word(first).then_some(at..end));
            at = end;
        }
        all.push(words);
    }
    all
}

fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    let is_end = |letter: char| {
        let is_end = letter == quote && !is_escaped;
        is_escaped = letter == '\\' && quote != '`' && !is_escaped;
        is_end
    };
    text[1..].find(is_end).map(|end| end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_function_names_are_rewritten() {
        let text = r#"normalize {{/* now */}}{{ .normalize | normalize | printf "\"}} normalize %s" }}"#;
        assert_eq!(for_helm(text), Ok(text.replace("| normalize", "| include \"normalize\"")));
        assert_eq!(for_helm("{{ (randAlpha 3) }}"), Err("randAlpha gives another result each time".into()));
    }

    #[test]
    fn references_can_only_be_printed() {
        let parameters = Values::from_iter([("name".into(), "${cluster.name}".into()), ("on".into(), true.into())]);
        assert!(!computes_with_references("{{ if .on }}{{- .name }}{{ end }}", &parameters));
        for text in ["{{ if eq $.name \"a\" }}", "{{ .name | upper }}", "{{ dig \"name\" 1 . }}", "{{ $x := $ }}"] {
            assert!(computes_with_references(text, &parameters), "{text}");
        }
    }
}
