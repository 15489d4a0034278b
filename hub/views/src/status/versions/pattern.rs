//! Matches image references against patterns such as `web`, `acme/web:1.4`, `web:1.*` or `sha256:4f2a`.

use std::str::FromStr;

use proto_model::difference::MASK;

use crate::limits;

/// `[NAME][:TAG][@DIGEST]`, where `*` stands for any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImagePattern {
    whole: Glob,
    name: Glob,
    /// The name without `docker.io/` and `library/`, if it has one of them.
    docker_hub_name: Option<Glob>,
    tag: Option<Glob>,
    digest: Option<Glob>,
}

impl FromStr for ImagePattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:@+[]*".contains(&byte);
        if text.is_empty() || text.len() > limits::VERSION_TEXT_BYTES_MAX || !text.bytes().all(is_allowed) {
            return Err("not an image pattern; write NAME[:TAG][@DIGEST] with * for any text, such as web:1.*".into());
        }
        let (name, tag, digest) = if text.starts_with("sha256:") { ("", None, Some(text)) } else { split(text) };
        let short = without_docker_hub(name);
        Ok(Self {
            whole: Glob::new(text),
            name: Glob::new(if name.is_empty() { "*" } else { name }),
            docker_hub_name: (short != name).then(|| Glob::new(short)),
            tag: tag.map(Glob::new),
            digest: digest.map(|start| Glob::new(&format!("{start}*"))),
        })
    }
}

impl ImagePattern {
    #[must_use]
    pub fn matches(&self, image: &str) -> bool {
        let (name, tag, digest) = split(image);
        let tag = tag.or(digest.is_none().then_some("latest"));
        let has = |glob: &Option<Glob>, part: Option<&str>| {
            glob.as_ref().is_none_or(|glob| glob.matches(part.unwrap_or_default()))
        };
        let has_parts = has(&self.tag, tag) && has(&self.digest, digest) && self.matches_name(name);
        (has_parts || self.whole.matches(image)) && image != MASK
    }

    /// The registry and leading folders may be left out.
    fn matches_name(&self, name: &str) -> bool {
        let mut endings = std::iter::successors(Some(name), |rest| Some(rest.split_once('/')?.1));
        endings.any(|ending| self.name.matches(ending))
            || self.docker_hub_name.as_ref().is_some_and(|glob| {
                let short = without_docker_hub(name);
                let is_registry = |first: &str| first.contains(['.', ':']) || first == "localhost";
                !short.split_once('/').is_some_and(|(first, _)| is_registry(first)) && glob.matches(short)
            })
    }
}

/// The name, tag and digest.
fn split(image: &str) -> (&str, Option<&str>, Option<&str>) {
    let (rest, digest) = image.split_once('@').map_or((image, None), |(rest, digest)| (rest, Some(digest)));
    // A colon before a slash starts the registry's port.
    match rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((name, tag)) => (name, Some(tag), digest),
        None => (rest, None, digest),
    }
}

fn without_docker_hub(name: &str) -> &str {
    ["index.docker.io/", "docker.io/", "library/"]
        .iter()
        .fold(name, |rest, start| rest.strip_prefix(start).unwrap_or(rest))
}

/// The texts between the stars. Matching allocates nothing, because a query may test an image for each deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Glob(Vec<String>);

impl Glob {
    fn new(text: &str) -> Self {
        Self(text.split('*').map(str::to_owned).collect())
    }

    fn matches(&self, text: &str) -> bool {
        let [first, middle @ .., last] = &self.0[..] else { return self.0 == [text] };
        let inner = text.strip_prefix(first.as_str()).and_then(|rest| rest.strip_suffix(last.as_str()));
        let rest =
            inner.and_then(|inner| middle.iter().try_fold(inner, |rest, part| Some(rest.split_once(&**part)?.1)));
        rest.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_whole_parts_unless_it_has_a_star() {
        for (pattern, matching, other) in [
            ("web", "web web:1 host:5000/acme/web@sha256:ab", "myweb web-ui:1 web/proxy"),
            ("web:1.4", "web:1.4 ghcr.io/acme/web:1.4@sha256:ab", "web:1.41 web web@sha256:ab"),
            ("acme/web:1.*", "ghcr.io/acme/web:1.4", "web:1.4 acme/web:11"),
            (":latest", "web host:5000/web web:latest", "web:1 web@sha256:ab"),
            ("sha256:ab", "web@sha256:abcd web:1@sha256:ab", "web@sha256:cab web"),
            ("host:5000/*", "host:5000/a/web:1", "host/web:5000"),
            ("docker.io/library/nginx:1", "nginx:1 docker.io/nginx:1", "acme/nginx:1 ghcr.io/nginx:1"),
            ("docker.io/*", "nginx acme/web:1", "ghcr.io/acme/web localhost/web"),
            ("*eb:1*", "ghcr.io/web:12", "web:2"),
            ("*", "web", "***"),
        ] {
            for (images, expected) in [(matching, true), (other, false)] {
                for image in images.split(' ') {
                    let found = pattern.parse::<ImagePattern>().map(|pattern| pattern.matches(image));
                    assert_eq!(found, Ok(expected), "{pattern} on {image}");
                }
            }
        }
        assert!(["", "web 1.4", "web:1.?", "^web$"].iter().all(|text| text.parse::<ImagePattern>().is_err()));
    }
}
