//! Removes quoted object values, which may be secret, from the API server's error messages.

use proto_model::{limits, printable};

/// Truncates a message to the size limit of a failure.
pub(crate) fn truncate_message(text: String) -> String {
    printable::truncate(text, limits::FAILURE_BYTES_MAX)
}

/// Joins a multi-line message into one line, in sorted order. The server lists field errors in random order, which
/// would make the same error look different each time.
pub(crate) fn single_line(text: &str) -> String {
    const SHOWN: usize = 3;
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.next().unwrap_or_default();
    let mut rest: Vec<&str> = lines.collect();
    rest.sort_unstable();
    rest.dedup();
    let more = rest.len().saturating_sub(SHOWN);
    rest.truncate(SHOWN);
    let more = if more > 0 { format!("; and {more} more") } else { String::new() };
    let gap = if rest.is_empty() { "" } else { " " };
    format!("{first}{gap}{}{more}", rest.join("; "))
}

/// Removes the value from a field error: `Invalid value: "x": must be y` becomes `Invalid value: must be y`.
pub(crate) fn without_value(message: &str) -> String {
    for kind in ["Invalid value", "Unsupported value", "Duplicate value", "Not found", "Too long", "Too many"] {
        let Some(rest) = message.strip_prefix(kind).and_then(|rest| rest.strip_prefix(": ")) else {
            continue;
        };
        let detail = match rest.strip_prefix('"') {
            Some(quoted) => after_quoted(quoted),
            None => rest.rsplit_once(": ").map(|(_, detail)| detail),
        };
        // These have a detail but no value: "Too long: may not be more than 63 bytes".
        let detail = match detail {
            None if kind.starts_with("Too") => Some(rest),
            detail => detail,
        };
        return detail.map_or_else(|| kind.to_owned(), |detail| format!("{kind}: {detail}"));
    }
    // Some errors about immutable fields continue with a diff that includes values.
    message.lines().next().unwrap_or_default().trim_end().to_owned()
}

/// Names the webhook that failed or denied the request, without the webhook's own message.
pub(crate) fn webhook(message: &str) -> Option<String> {
    let name_after = |start: &str| Some(message.split_once(start)?.1.strip_prefix('"')?.split_once('"')?.0);
    if let Some(name) =
        name_after("failed calling webhook ").or_else(|| name_after("failed calling admission webhook "))
    {
        return Some(format!("failed calling webhook \"{name}\""));
    }
    let name = name_after("admission webhook ").filter(|_| message.contains("denied the request"))?;
    Some(format!("admission webhook \"{name}\" denied the request"))
}

/// Returns the text after the closing quote and `: `.
fn after_quoted(quoted: &str) -> Option<&str> {
    let mut escaped = false;
    for (at, byte) in quoted.bytes().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => return quoted[at + 1..].strip_prefix(": "),
            _ => {}
        }
    }
    None
}

/// Cuts a message before the first phrase that is known to introduce object content.
pub(crate) fn without_excerpt(message: &str) -> &str {
    let ends = [", got ", ", error found in #", "...|", " Invalid value: ", "parsing time ", "cannot unmarshal "];
    let end = ends.iter().filter_map(|marker| message.find(marker)).min();
    end.map_or(message, |end| message[..end].trim_end_matches([' ', ':', ',']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joins_field_errors_in_sorted_order() {
        let join = |fields: [&str; 4]| {
            single_line(&format!("failed to create typed patch object: errors:\n  {}", fields.join("\n  ")))
        };
        let joined = join([".data.b: expected string", ".data.a: expected string", ".data.d: x", ".data.c: x"]);
        let all = "failed to create typed patch object: errors: .data.a: expected string; .data.b: expected string; \
                   .data.c: x; and 1 more";
        assert_eq!(joined, all);
        assert_eq!(join([".data.d: x", ".data.c: x", ".data.b: expected string", ".data.a: expected string"]), all);
        assert_eq!(single_line("plain"), "plain");
    }

    #[test]
    fn removes_values() {
        for (message, expected) in [
            ("Invalid value: \"a\\\": b\": must be y", "Invalid value: must be y"),
            (
                "Invalid value: 99999: must be between 1 and 65535, inclusive",
                "Invalid value: must be between 1 and 65535, inclusive",
            ),
            (
                "Invalid value: core.PodTemplateSpec{A: 1, B: \"x\"}: field is immutable",
                "Invalid value: field is immutable",
            ),
            (
                "Unsupported value: \"x\": supported values: \"a\", \"b\"",
                "Unsupported value: supported values: \"a\", \"b\"",
            ),
            ("Required value: must be set", "Required value: must be set"),
            ("Too long: may not be more than 63 bytes", "Too long: may not be more than 63 bytes"),
            ("Not found: \"x\"", "Not found"),
            (
                "Forbidden: pod updates may not change fields other than `spec.tolerations`\n  core.PodSpec{\n- \t\tValue: \"x\",",
                "Forbidden: pod updates may not change fields other than `spec.tolerations`",
            ),
        ] {
            assert_eq!(without_value(message), expected);
        }
    }

    #[test]
    fn names_webhook_without_its_message() {
        let down = "Internal error occurred: failed calling webhook \"a.example\": failed to call webhook: Post \"x\"";
        assert_eq!(webhook(down).as_deref(), Some("failed calling webhook \"a.example\""));
        let denied = "admission webhook \"b.example\" denied the request: it holds s3cret";
        assert_eq!(webhook(denied).as_deref(), Some("admission webhook \"b.example\" denied the request"));
        assert_eq!(webhook("Secret \"x\" is invalid"), None);
    }

    #[test]
    fn cuts_off_object_excerpt() {
        let message =
            "failed to create typed patch object: .data.x: expected string, got &value.valueUnstructured{Value:1}";
        assert_eq!(without_excerpt(message), "failed to create typed patch object: .data.x: expected string");
    }

    #[test]
    fn truncates_at_character_boundary() {
        let text = truncate_message("ä".repeat(2_000));
        assert!(text.len() <= limits::FAILURE_BYTES_MAX && text.ends_with('…'));
    }
}
