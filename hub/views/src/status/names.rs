//! Resolves the cluster and bundle names that operators type.

/// The message of each variant is meant for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Ambiguous(String),
}

/// Longer than any valid name. Limits the size of an error and the cost of a suggestion.
const SHOWN_CHARS_MAX: usize = 128;

/// The full name of a bundle. `name` may omit the source if only one source has such a bundle.
pub fn resolve_bundle<'a>(known: impl IntoIterator<Item = &'a str>, name: &str) -> Result<&'a str, NameError> {
    let known: Vec<&str> = known.into_iter().collect();
    let found: Vec<&str> = known.iter().copied().filter(|full| *full == name || short_name(full) == name).collect();
    match found[..] {
        [only] => Ok(only),
        [] => {
            let spelled = |full: &'a str| (if name.contains('/') { full } else { short_name(full) }, full);
            Err(not_found("bundle", name, known.into_iter().map(spelled), "drover get bundles"))
        }
        _ => Err(NameError::Ambiguous(format!("bundle {name:?} is ambiguous; use one of {}", found.join(", ")))),
    }
}

/// The error for a cluster that is not among `known`.
pub fn unknown_cluster<'a>(known: impl IntoIterator<Item = &'a str>, name: &str) -> NameError {
    not_found("cluster", name, known.into_iter().map(|known| (known, known)), "drover get clusters")
}

fn short_name(full: &str) -> &str {
    full.split_once('/').map_or(full, |(_, name)| name)
}

/// `known` has the spelling to compare with, and the name to suggest.
fn not_found<'a>(noun: &str, name: &str, known: impl Iterator<Item = (&'a str, &'a str)>, list: &str) -> NameError {
    let name: String = name.chars().take(SHOWN_CHARS_MAX).collect();
    let lowercase = name.to_lowercase();
    let close = known.filter_map(|(spelling, suggestion)| {
        let limit = (spelling.len() / 3).clamp(1, 3);
        let distance =
            (spelling.len().abs_diff(name.len()) <= limit).then(|| strsim::osa_distance(spelling, &lowercase))?;
        (distance <= limit).then_some((distance, suggestion))
    });
    NameError::NotFound(match close.min() {
        Some((_, closest)) => format!("{noun} {name:?} not found; did you mean {closest:?}?"),
        None => format!("{noun} {name:?} not found; list {noun}s with `{list}`"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_short_names_and_suggests_close_ones() {
        let resolve = |name| resolve_bundle(["main/db", "main/storefront", "team/db"], name).map_err(|e| e.to_string());
        assert_eq!((resolve("storefront"), resolve("team/db")), (Ok("main/storefront"), Ok("team/db")));
        for (name, error) in [
            ("db", r#"bundle "db" is ambiguous; use one of main/db, team/db"#),
            ("storfront", r#"bundle "storfront" not found; did you mean "main/storefront"?"#),
            ("tean/db", r#"bundle "tean/db" not found; did you mean "team/db"?"#),
            ("queue", r#"bundle "queue" not found; list bundles with `drover get bundles`"#),
        ] {
            assert_eq!(resolve(name), Err(error.to_owned()));
        }
        let error = unknown_cluster(["store-berlin", "store-bern"], "Store-Berlni").to_string();
        assert_eq!(error, r#"cluster "Store-Berlni" not found; did you mean "store-berlin"?"#);
    }
}
