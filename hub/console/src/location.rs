//! The path and query of a page. All filters are in the query, so every view can be linked to.

use std::collections::BTreeMap;
use std::fmt;

use maud::Render;
use url::form_urlencoded;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Location {
    /// Decoded.
    segments: Vec<String>,
    /// No value is empty.
    query: BTreeMap<String, String>,
}

impl Location {
    pub(crate) fn parse(text: &str) -> Self {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let decode = |segment: &str| {
            let field = segment.replace('+', "%2B").replace('&', "%26").replace('=', "%3D");
            form_urlencoded::parse(field.as_bytes()).map(|(decoded, _)| decoded).collect()
        };
        let segments = path.split('/').filter(|segment| !segment.is_empty()).map(decode).collect();
        Self { segments, query: BTreeMap::new() }.with_form(query.as_bytes())
    }

    /// The page of a cluster, or of a bundle by its full name, such as `of("bundles", "main/web")`.
    pub(crate) fn of(section: &str, name: &str) -> Self {
        let segments = [section].into_iter().chain(name.split('/')).filter(|segment| !segment.is_empty());
        Self { segments: segments.map(str::to_owned).collect(), query: BTreeMap::new() }
    }

    pub(crate) fn segments(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    /// Empty if the parameter is absent.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    pub(crate) fn parameters(&self) -> impl Iterator<Item = (&String, &String)> {
        self.query.iter()
    }

    /// An empty value removes the parameter.
    #[must_use]
    pub(crate) fn with(mut self, name: &str, value: &str) -> Self {
        match value {
            "" => self.query.remove(name),
            _ => self.query.insert(name.to_owned(), value.to_owned()),
        };
        self
    }

    /// Adds the fields of a URL-encoded form.
    #[must_use]
    pub(crate) fn with_form(self, form: &[u8]) -> Self {
        form_urlencoded::parse(form).fold(self, |location, (name, value)| location.with(&name, value.trim()))
    }

    /// Adds these parameters of another location.
    #[must_use]
    pub(crate) fn keeping(self, other: &Self, names: &[&str]) -> Self {
        names.iter().fold(self, |location, name| location.with(name, other.get(name)))
    }

    pub(crate) fn without_query(&self) -> Self {
        Self { segments: self.segments.clone(), query: BTreeMap::new() }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encode = |segment: &String| {
            form_urlencoded::byte_serialize(segment.as_bytes()).collect::<String>().replace('+', "%20")
        };
        write!(f, "/{}", self.segments.iter().map(encode).collect::<Vec<_>>().join("/"))?;
        if !self.query.is_empty() {
            write!(f, "?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query).finish())?;
        }
        Ok(())
    }
}

impl Render for Location {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_survives_a_round_trip() {
        let location = Location::of("clusters", "a b+c&d=e?#%").with("selector", "tier in (a,b),x!=\"<é>\"&y");
        assert_eq!(Location::parse(&location.to_string()), location);
    }

    #[test]
    fn a_location_never_leaves_the_site() {
        assert_eq!(Location::parse("//example.com/?a=&b=+1+").to_string(), "/example.com?b=1");
        assert_eq!(Location::parse("/%2Fexample.com").to_string(), "/%2Fexample.com");
        assert_eq!(Location::parse("/\\example.com").to_string(), "/%5Cexample.com");
    }
}
