//! Normalizes repository URLs, so that a webhook matches a source however the URL is written.

use percent_encoding::percent_decode_str;

const AZURE: &str = "dev.azure.com";

/// A normalized repository URL.
///
/// Scheme, user and port are dropped, because a server offers one repository over both https and ssh. Case is ignored,
/// as the supported providers do. A false match only causes an extra fetch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Repository {
    host: String,
    path: String,
}

impl Repository {
    /// `None` if `url` is not a repository URL.
    pub(super) fn of(url: &str) -> Option<Self> {
        let (authority, path) = match url.split_once("://") {
            Some(("file", path)) => ("", path),
            Some((_, rest)) => rest.split_once('/')?,
            None => match url.split_once(':') {
                // The scp form, `user@host:path`. A local path has no colon before its first slash.
                Some((authority, path)) if !authority.contains('/') => (authority, path),
                _ => ("", url),
            },
        };
        let path = path.split(['?', '#']).next().unwrap_or_default().trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path).trim_end_matches('/');
        let host = host(authority).to_ascii_lowercase();
        let path = percent_decode_str(path).decode_utf8_lossy().to_lowercase();
        (!path.is_empty()).then(|| Self::of_azure(&host, &path).unwrap_or(Self { host, path }))
    }

    /// Unifies the URL forms of Azure DevOps. `None` for other servers.
    fn of_azure(host: &str, path: &str) -> Option<Self> {
        let mut parts: Vec<&str> = path.split('/').collect();
        let host = match (host, host.strip_suffix(".visualstudio.com")) {
            ("ssh.dev.azure.com" | "vs-ssh.visualstudio.com", _) => {
                parts = path.strip_prefix("v3/")?.split('/').collect();
                AZURE
            }
            _ if !parts.contains(&"_git") => return None,
            (_, Some(organization)) => {
                parts.retain(|part| *part != "defaultcollection");
                parts.insert(0, organization);
                AZURE
            }
            (_, None) => host,
        };
        parts.retain(|part| !matches!(*part, "_git" | "_optimized" | "_full"));
        // A URL may omit the project if the repository has the same name.
        parts.dedup();
        Some(Self { host: host.to_owned(), path: parts.join("/") })
    }

    /// Whether the path ends with these whole segments.
    pub(super) fn ends_with(&self, segments: &str) -> bool {
        format!("/{}", self.path).ends_with(&format!("/{}", segments.to_lowercase()))
    }
}

/// The host without user and port. The aliases for ssh on port 443 map to the main host.
fn host(authority: &str) -> &str {
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    ["ssh.github.com", "altssh.gitlab.com", "altssh.bitbucket.org"]
        .iter()
        .find(|alias| host.eq_ignore_ascii_case(alias))
        .and_then(|alias| alias.split_once('.'))
        .map_or(host, |(_, host)| host)
}

/// Whether a push to `pushed`, a full ref name, affects a source that follows `reference`.
pub(super) fn follows(reference: &str, pushed: &str, default_branch: Option<&str>) -> bool {
    let branch = pushed.strip_prefix("refs/heads/");
    match reference {
        "HEAD" => default_branch.is_none() || branch == default_branch,
        full if full.starts_with("refs/") => full == pushed,
        name => branch == Some(name) || pushed.strip_prefix("refs/tags/") == Some(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_urls_are_equal() {
        let one = Repository::of("https://github.com/Acme/Fleet.git");
        assert!(one.is_some());
        for url in [
            "https://github.com/acme/fleet",
            "https://GitHub.com/Acme/Fleet/",
            "https://user:secret@github.com:8443/Acme/Fleet.git",
            "http://github.com/Acme/Fleet?x=1",
            "git@github.com:Acme/Fleet.git",
            "github.com:Acme/Fleet",
            "ssh://git@github.com/Acme/Fleet.git",
            "ssh://git@ssh.github.com:443/Acme/Fleet.git",
            "git://github.com/Acme/Fleet.git/",
        ] {
            assert_eq!(Repository::of(url), one, "{url}");
        }
        for url in
            ["https://github.com/acme/other", "https://gitlab.com/acme/fleet", "https://github.com/acme/fleet/deep"]
        {
            assert_ne!(Repository::of(url), one, "{url}");
        }
        for url in ["", "https://github.com", "https://github.com/", "https://github.com/.git", "git@github.com:"] {
            assert_eq!(Repository::of(url), None, "{url}");
        }
        assert_eq!(Repository::of("/srv/git/fleet.git"), Repository::of("file:///srv/git/fleet"));
        assert_eq!(Repository::of("https://[::1]:3000/a/b"), Repository::of("ssh://git@[::1]:22/a/b"));
    }

    #[test]
    fn the_url_forms_of_azure_devops_are_equal() {
        let groups = [
            &[
                "https://dev.azure.com/Acme/Web%20Shop/_git/fleet",
                "https://acme@dev.azure.com/acme/Web Shop/_git/_optimized/fleet",
                "https://acme.visualstudio.com/Web%20Shop/_git/fleet",
                "https://acme.visualstudio.com/DefaultCollection/Web%20Shop/_git/fleet",
                "git@ssh.dev.azure.com:v3/acme/Web%20Shop/fleet",
                "ssh://git@ssh.dev.azure.com/v3/acme/Web%20Shop/fleet",
                "acme@vs-ssh.visualstudio.com:v3/acme/Web%20Shop/fleet",
            ][..],
            &[
                "https://dev.azure.com/acme/fleet/_git/fleet",
                "https://dev.azure.com/acme/_git/fleet",
                "https://acme.visualstudio.com/_git/fleet",
                "git@ssh.dev.azure.com:v3/acme/fleet/fleet",
            ],
            &["https://dev.azure.com/other/fleet/_git/fleet"],
            &["https://tfs.example.com/tfs/Acme/Shop/_git/fleet", "ssh://tfs.example.com:22/tfs/Acme/Shop/_git/fleet"],
        ];
        for (index, group) in groups.iter().enumerate() {
            for url in *group {
                let equal: Vec<_> = (0..4).filter(|at| Repository::of(groups[*at][0]) == Repository::of(url)).collect();
                assert_eq!(equal, [index], "{url}");
            }
        }
    }

    #[test]
    fn push_matches_sources_that_follow_its_ref() {
        for (reference, pushed, follow) in [
            ("main", "refs/heads/main", true),
            ("main", "refs/tags/main", true),
            ("main", "refs/heads/mainly", false),
            ("refs/heads/main", "refs/heads/main", true),
            ("refs/heads/main", "refs/tags/main", false),
            ("feature/x", "refs/heads/feature/x", true),
            ("v1", "refs/tags/v1", true),
            ("HEAD", "refs/heads/trunk", true),
            ("HEAD", "refs/heads/main", false),
            ("0123456789012345678901234567890123456789", "refs/heads/main", false),
        ] {
            assert_eq!(follows(reference, pushed, Some("trunk")), follow, "{reference} {pushed}");
        }
        assert!(follows("HEAD", "refs/heads/main", None), "the default branch is unknown");
    }
}
