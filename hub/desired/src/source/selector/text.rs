//! Parses the text form of a label selector, as in `kubectl get -l 'region=eu,tier in (store,edge),!legacy'`.

use std::fmt;
use std::str::FromStr;

use super::{Expression, Operator, Selector, check_label};

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let mut in_set = false;
        let terms = text.split(|c| {
            in_set = (in_set || c == '(') && c != ')';
            c == ',' && !in_set
        });
        let parse = |term: &str| {
            let shown: String = term.trim().chars().take(100).collect();
            requirement(term.trim()).map_err(|cause| format!("invalid label selector at {shown:?}: {cause}"))
        };
        Ok(Self { match_expressions: terms.map(parse).collect::<Result<_, _>>()?, ..Self::default() })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels = self.match_labels.iter().map(|(key, value)| format!("{key}={value}"));
        let others = self.match_expressions.iter().map(|Expression { key, operator, values }| match operator {
            Operator::In => format!("{key} in ({})", values.join(",")),
            Operator::NotIn => format!("{key} notin ({})", values.join(",")),
            Operator::Exists => key.clone(),
            Operator::DoesNotExist => format!("!{key}"),
        });
        f.write_str(&labels.chain(others).collect::<Vec<_>>().join(","))
    }
}

fn requirement(term: &str) -> Result<Expression, String> {
    const FORMS: &str = "expected KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY or !KEY";
    let (key, operator, values): (_, _, Vec<&str>) = if let Some((head, set)) = term.split_once('(') {
        let values = set.strip_suffix(')').filter(|set| !set.trim().is_empty()).ok_or(FORMS)?.split(',').collect();
        match head.split_whitespace().collect::<Vec<_>>()[..] {
            [key, "in"] => (key, Operator::In, values),
            [key, "notin"] => (key, Operator::NotIn, values),
            _ => return Err(FORMS.into()),
        }
    } else if let Some((key, value)) = term.split_once("!=") {
        (key, Operator::NotIn, vec![value])
    } else if let Some((key, value)) = term.split_once("==").or_else(|| term.split_once('=')) {
        (key, Operator::In, vec![value])
    } else if term.is_empty() || term.contains(char::is_whitespace) {
        return Err(FORMS.into());
    } else if let Some(key) = term.strip_prefix('!') {
        (key, Operator::DoesNotExist, Vec::new())
    } else {
        (term, Operator::Exists, Vec::new())
    };
    let (key, values) = (key.trim(), values.into_iter().map(|value| value.trim().to_owned()).collect::<Vec<_>>());
    check_label(key, "")?;
    values.iter().try_for_each(|value| check_label(key, value))?;
    Ok(Expression { key: key.to_owned(), operator, values })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn matches_like_kubectl() {
        let labels = [("region", "eu"), ("example.com/tier", "store")].map(|(k, v)| (k.into(), v.into())).into();
        let matches = |text: &str| text.parse::<Selector>().unwrap().matches(&labels);
        for text in [
            "",
            " region = eu ",
            "region==eu,!legacy",
            "region!=us,zone!=a",
            "example.com/tier in (edge, store),region",
        ] {
            assert!(matches(text), "{text}");
        }
        for text in ["region=us", "region=", "region=eu,region=us", "region notin (us,eu)", "!region", "legacy"] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn rejects_malformed_selectors_and_names_the_term() {
        for term in ["=eu", "a in (x", "a in ()", "a in x", "a within (x)", "a=b=c", "a>1", "!", "a=b c", ""] {
            let error = format!("region=eu,{term}").parse::<Selector>().unwrap_err();
            assert!(error.starts_with(&format!("invalid label selector at {term:?}: ")), "{error}");
        }
    }
}
