//! Derives the web page of a commit from a source's URL.
//!
//! **Invariant:** a link starts with `https://` or `http://`, and has no user, password or query.

/// The default SSH port of Bitbucket Data Center.
const BITBUCKET_SSH_PORT: &str = "7999";

/// `None` for a local source. An unknown host gets the form that GitHub, GitLab and Gitea all accept.
#[must_use]
pub fn commit_url(source_url: &str, commit: &str) -> Option<String> {
    if commit.is_empty() || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let Remote { scheme, host, port, path } = Remote::parse(source_url)?;
    let is_ssh = scheme == "ssh";
    let site = match (&*host, port) {
        ("ssh.github.com" | "altssh.gitlab.com" | "altssh.bitbucket.org", _) => {
            format!("https://{}", host.split_once('.')?.1)
        }
        _ if is_ssh => format!("https://{host}"),
        (_, Some(port)) => format!("{scheme}://{host}:{port}"),
        (_, None) => format!("{scheme}://{host}"),
    };
    let is_bitbucket_ssh = is_ssh && (port == Some(BITBUCKET_SSH_PORT) || host.contains("bitbucket"));
    let parts: Vec<&str> = path.split('/').filter(|part| !matches!(*part, "_optimized" | "_full")).collect();
    let page = match (&*host, &parts[..]) {
        ("ssh.dev.azure.com" | "vs-ssh.visualstudio.com", ["v3", organization, project, name]) => {
            format!("https://dev.azure.com/{organization}/{project}/_git/{name}/commit")
        }
        (_, [.., "_git", _]) => format!("{site}/{}/commit", parts.join("/")),
        ("bitbucket.org" | "altssh.bitbucket.org", _) => format!("{site}/{path}/commits"),
        _ if host.contains("gitlab") => format!("{site}/{path}/-/commit"),
        (_, [context @ .., "scm", project, name]) if !is_ssh => {
            bitbucket_commits(&context.iter().fold(site, |site, part| site + "/" + part), project, name)
        }
        (_, [project, name]) if is_bitbucket_ssh => bitbucket_commits(&site, project, name),
        _ => format!("{site}/{path}/commit"),
    };
    Some(format!("{page}/{commit}"))
}

fn bitbucket_commits(site: &str, project: &str, name: &str) -> String {
    match project.strip_prefix('~') {
        Some(user) => format!("{site}/users/{user}/repos/{name}/commits"),
        None => format!("{site}/projects/{}/repos/{name}/commits", project.to_ascii_uppercase()),
    }
}

struct Remote<'a> {
    scheme: &'a str,
    host: String,
    port: Option<&'a str>,
    path: String,
}

impl<'a> Remote<'a> {
    fn parse(url: &'a str) -> Option<Self> {
        let (scheme, (authority, path)) = match url.split_once("://") {
            Some((scheme @ ("https" | "http" | "ssh"), rest)) => (scheme, rest.split_once('/')?),
            Some(_) => return None,
            // The scp form, `user@host:path`. A local path has no colon before its first slash.
            None => ("ssh", url.split_once(':').filter(|(authority, _)| !authority.contains('/'))?),
        };
        // An `@` after the authority can be the end of a password that has a slash.
        if path.contains('@') {
            return None;
        }
        let address = authority.rsplit('@').next()?;
        let with_port = address.rsplit_once(':').filter(|_| !address.ends_with(']'));
        let (host, port) = with_port.map_or((address, None), |(host, port)| (host, Some(port)));
        let path = path.split(['?', '#']).next()?.trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path).replace(' ', "%20");
        let is_plain = |text: &str, marks: &str| {
            !text.is_empty() && text.chars().all(|letter| letter.is_alphanumeric() || marks.contains(letter))
        };
        let has_valid_port = port.is_none_or(|port| port.parse::<u16>().is_ok());
        let is_valid = has_valid_port && is_plain(host, ".-_[]:") && is_plain(&path, "/.-_~%+()");
        is_valid.then(|| Self { scheme, host: host.to_ascii_lowercase(), port, path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_to_each_host_without_credentials() {
        let table = "\
            https://github.com/Acme/fleet.git https://github.com/Acme/fleet/commit
            https://bot:s3cr@t@github.com/acme/fleet/?token=x https://github.com/acme/fleet/commit
            git@github.com:acme/fleet.git https://github.com/acme/fleet/commit
            ssh://git@ssh.github.com:443/acme/fleet.git https://github.com/acme/fleet/commit
            git@gitlab.com:acme/ops/fleet.git https://gitlab.com/acme/ops/fleet/-/commit
            https://gitlab.example.com/scm/ops/fleet https://gitlab.example.com/scm/ops/fleet/-/commit
            http://gitea.example.com:3000/acme/fleet.git http://gitea.example.com:3000/acme/fleet/commit
            ssh://git@gitea.example.com:2222/acme/fleet.git https://gitea.example.com/acme/fleet/commit
            https://[::1]/acme/fleet https://[::1]/acme/fleet/commit
            https://ann@bitbucket.org/acme/fleet.git https://bitbucket.org/acme/fleet/commits
            git@bitbucket.org:acme/fleet.git https://bitbucket.org/acme/fleet/commits
            https://example.com/git/scm/ops/fleet.git https://example.com/git/projects/OPS/repos/fleet/commits
            ssh://git@example.com:7999/~ann/fleet.git https://example.com/users/ann/repos/fleet/commits
            https://acme@dev.azure.com/acme/A%20B/_git/fleet https://dev.azure.com/acme/A%20B/_git/fleet/commit
            git@ssh.dev.azure.com:v3/acme/shop/fleet https://dev.azure.com/acme/shop/_git/fleet/commit
            https://acme.visualstudio.com/_git/_full/fleet https://acme.visualstudio.com/_git/fleet/commit";
        for line in table.lines() {
            let (source, page) = line.trim().split_once(' ').unwrap_or_default();
            assert_eq!(commit_url(source, "abc123"), Some(format!("{page}/abc123")), "{source}");
        }
    }

    #[test]
    fn local_and_malformed_sources_have_no_link() {
        let local = ["", "/srv/fleet", "./a:b", "file:///srv/fleet"];
        let malformed = ["javascript://a/b", "https://bot:12/34@example.com/a", "https://a/\"b", "https://a:b/c"];
        for source in local.into_iter().chain(malformed) {
            assert_eq!(commit_url(source, "abc123"), None, "{source}");
        }
        assert_eq!(commit_url("https://github.com/acme/fleet", ""), None);
    }
}
