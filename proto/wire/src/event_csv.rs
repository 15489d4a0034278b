//! Writes events as CSV (RFC 4180), for the CLI and the console.
//!
//! **Invariant:** no cell is a formula to a spreadsheet, or has a control character.

use proto_model::{printable, time};

use crate::millis;
use crate::status::{Commit, Event, EventKind};

/// New columns go at the end.
pub const HEADER: &str =
    "id,at,kind,source,bundle,cluster,state,commit,author,subject,url,actor,message,reason,rollout,type,result\r\n";

/// Characters that start a formula, and their full-width forms.
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

impl EventKind {
    /// Its name in exports and filters.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Rollout => "rollout",
            Self::OperatorAction => "operator",
            Self::Apply => "apply",
            Self::Health => "health",
            Self::Unspecified => "unknown",
        }
    }
}

/// One row for each of the event's commits or clusters, and at least one.
#[must_use]
pub fn rows(event: &Event) -> String {
    let Event { id, source, bundle, state, actor, message, reason, r#type, result, .. } = event;
    let rollout = if event.rollout == 0 { String::new() } else { event.rollout.to_string() };
    let (at, kind) = (time::rfc3339(millis(event.time)).unwrap_or_default(), event.kind().name().to_owned());
    let own = [Commit { id: event.commit.clone(), ..Commit::default() }];
    let commits = if event.commits.is_empty() { own.as_slice() } else { event.commits.as_slice() };
    let clusters =
        if event.clusters.is_empty() { std::slice::from_ref(&event.cluster) } else { event.clusters.as_slice() };
    let mut text = String::new();
    for Commit { id: commit, author, subject, url, .. } in commits {
        for cluster in clusters {
            let cells = [
                id, &at, &kind, source, bundle, cluster, state, commit, author, subject, url, actor, message, reason,
                &rollout, r#type, result,
            ];
            text.push_str(&cells.map(|value| cell(value)).join(","));
            text.push_str("\r\n");
        }
    }
    text
}

/// Many locales split at semicolons, so the text after one is guarded like the start of a cell.
fn cell(value: &str) -> String {
    let guard = |part: &str| {
        let is_formula = part.trim_start_matches(|c: char| c.is_whitespace() || c == '"').starts_with(FORMULA_STARTS);
        if is_formula { format!("'{part}") } else { part.to_owned() }
    };
    let text: String = printable::line(value).split_inclusive(';').map(guard).collect();
    if text.contains([',', ';', '"']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_never_formulas() {
        for (value, expected) in [
            ("a-b=c", "a-b=c"),
            ("=1+1", "'=1+1"),
            ("\t@SUM(A1)", "' @SUM(A1)"),
            ("-2\r\n+3", "'-2  +3"),
            ("＝1", "'＝1"),
            ("a;+1", "\"a;'+1\""),
            ("a\",=1", "\"a\"\",=1\""),
        ] {
            assert_eq!(cell(value), expected);
        }
    }

    #[test]
    fn each_cluster_gets_a_row() {
        let event = Event {
            id: "1-2-c0".into(),
            time: crate::timestamp(1_500),
            kind: EventKind::Health.into(),
            clusters: vec!["a".into(), "b".into()],
            state: "Degraded".into(),
            commit: "c1".into(),
            ..Event::default()
        };
        let row =
            |cluster: &str| format!("1-2-c0,1970-01-01T00:00:01.500Z,health,,,{cluster},Degraded,c1,,,,,,,,,\r\n");
        assert_eq!(rows(&event), [row("a"), row("b")].concat());
        assert_eq!(row("a").split(',').count(), HEADER.split(',').count());
    }
}
