//! Paths with variables, such as `values-${cluster.name}.yaml`.
//!
//! **Invariant:** a value stays within one name of the path, so it cannot lead to another folder.

/// Stands for the `/` of a label key in a reference, so that a template can be joined and split like any path.
const SLASH: &str = "~1";

/// Each reference with the text before it, and the text after the last one.
fn split(mut path: &str) -> (Vec<(&str, &str)>, &str) {
    let mut parts = Vec::new();
    while let Some((before, rest)) = path.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        parts.push((before, name));
        path = after;
    }
    (parts, path)
}

pub(crate) fn has_variables(path: &str) -> bool {
    !split(path).0.is_empty()
}

pub(crate) fn names(path: &str) -> Vec<String> {
    split(path).0.into_iter().map(|(_, name)| name.replace(SLASH, "/")).collect()
}

/// The template for a path of a declaration.
pub(crate) fn escape(written: &str) -> String {
    let (parts, end) = split(written);
    let parts = parts.into_iter().map(|(before, name)| format!("{before}${{{}}}", name.replace('/', SLASH)));
    parts.collect::<String>() + end
}

/// Whether some values could turn one segment of a template into this name.
pub(crate) fn may_match(segment: &str, name: &str) -> bool {
    let (parts, end) = split(segment);
    let Some(((start, _), others)) = parts.split_first() else { return segment == name };
    let middle = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    middle.is_some_and(|middle| {
        others.iter().try_fold(middle, |rest, (text, _)| Some(rest.split_once(text)?.1)).is_some()
    })
}

/// The path with these values. An error quotes none of them.
pub(crate) fn fill(template: &str, value_of: &impl Fn(&str) -> Option<String>) -> Result<String, String> {
    let fill_segment = |segment: &str| {
        let (parts, end) = split(segment);
        let mut filled = String::new();
        for (before, name) in &parts {
            let name = name.replace(SLASH, "/");
            let missing =
                || format!("variable {name} is used in a path, and has no value in Git; set it for this cluster");
            filled += before;
            filled += &value_of(&name).ok_or_else(missing)?;
        }
        filled += end;
        if !parts.is_empty() && (filled.contains('/') || matches!(&*filled, "" | "." | "..")) {
            let segment = segment.replace(SLASH, "/");
            return Err(format!(
                "{segment} must give the name of one file or folder; use a variable for each part of the path"
            ));
        }
        Ok(filled)
    };
    Ok(template.split('/').map(fill_segment).collect::<Result<Vec<_>, _>>()?.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_within_one_name() {
        let template = escape("sites/${cluster.labels.example.com/site}/values.yaml");
        let with =
            |value: &str| fill(&template, &|name| (name == "cluster.labels.example.com/site").then(|| value.into()));
        assert_eq!(with("oslo").as_deref(), Ok("sites/oslo/values.yaml"));
        for value in ["", ".", "..", "../../x", "/etc", "a/b"] {
            assert!(with(value).is_err(), "{value}");
        }
    }

    #[test]
    fn matches_the_text_around_references() {
        assert!(may_match("v-${a}-${b}.yaml", "v-eu-west-1.yaml") && may_match("v${a}.yaml", "v.yaml"));
        assert!(!may_match("v-${a}-${b}.yaml", "v-eu.yaml") && !may_match("a${b}a", "a"));
    }
}
