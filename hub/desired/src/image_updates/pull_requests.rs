//! The pull request APIs of GitHub, GitLab and Gitea, as requests to send and responses to read.

use serde_json::{Value as Json, json};

use super::message::{self, Images};
use crate::limits;
pub use crate::source::catalog::spec::Forge;

impl Forge {
    #[must_use]
    pub fn of_host(host: &str) -> Option<Self> {
        match host {
            "github.com" | "ssh.github.com" => Some(Self::GitHub),
            "gitlab.com" | "altssh.gitlab.com" => Some(Self::GitLab),
            "codeberg.org" | "gitea.com" => Some(Self::Gitea),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub method: &'static str,
    pub url: String,
    pub body: Option<Json>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Open,
    Merged,
    /// Without a merge.
    Closed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullRequest {
    pub number: u64,
    pub url: String,
    pub state: State,
    /// The images that its description lists.
    pub images: Images,
}

/// The pull requests from one branch of a repository to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullRequests {
    pub forge: Forge,
    /// The URL of the collection.
    url: String,
    owner: String,
    head: String,
    base: String,
}

impl PullRequests {
    /// `origin` is the server's `SCHEME://HOST[:PORT]`, and `path` is the repository's path there. `api` overrides the
    /// URL of the API. Returns `None` if the path has no owner and name.
    #[must_use]
    pub fn new(forge: Forge, origin: &str, path: &str, api: Option<&str>, [head, base]: [&str; 2]) -> Option<Self> {
        let path = path.trim_matches('/');
        let path = path.strip_suffix(".git").unwrap_or(path);
        let (rest, name) = path.rsplit_once('/')?;
        // A server can be installed below a path.
        let (prefix, owner) =
            rest.rsplit_once('/').map_or((String::new(), rest), |(at, owner)| (format!("/{at}"), owner));
        let default = match (forge, origin.strip_prefix("https://").unwrap_or_default()) {
            (Forge::GitHub, "github.com" | "ssh.github.com") => "https://api.github.com".to_owned(),
            (Forge::GitHub, host) if host.ends_with(".ghe.com") => format!("https://api.{host}"),
            (Forge::GitHub, _) => format!("{origin}/api/v3"),
            (Forge::GitLab, "altssh.gitlab.com") => "https://gitlab.com/api/v4".to_owned(),
            (Forge::GitLab, _) => format!("{origin}/api/v4"),
            (Forge::Gitea, _) => format!("{origin}{prefix}/api/v1"),
        };
        let api = api.unwrap_or(&default).trim_end_matches('/');
        let url = match forge {
            Forge::GitHub | Forge::Gitea => format!("{api}/repos/{}/{}/pulls", encode(owner), encode(name)),
            Forge::GitLab => {
                let root = api.strip_suffix("/api/v4").and_then(|server| server.splitn(4, '/').nth(3));
                let project = root.and_then(|root| path.strip_prefix(root)?.strip_prefix('/')).unwrap_or(path);
                format!("{api}/projects/{}/merge_requests", encode(project))
            }
        };
        Some(Self { forge, url, owner: owner.to_owned(), head: head.to_owned(), base: base.to_owned() })
    }

    /// A page of the open or the closed pull requests, newest first. Pages start at 1.
    #[must_use]
    pub fn list(&self, open: bool, page: usize) -> Request {
        let (head, base, size) = (encode(&self.head), encode(&self.base), limits::PULL_REQUESTS_PER_PAGE_MAX);
        let state = if open { "open" } else { "closed" };
        let query = match self.forge {
            Forge::GitHub => format!("state={state}&head={}:{head}&base={base}&per_page={size}", encode(&self.owner)),
            Forge::GitLab => {
                let state = if open { "opened" } else { "closed" };
                format!("state={state}&source_branch={head}&target_branch={base}&per_page={size}")
            }
            // Gitea cannot filter by the head branch.
            Forge::Gitea => format!("state={state}&sort=recentupdate&limit={size}"),
        };
        Request { method: "GET", url: format!("{}?{query}&page={page}", self.url), body: None }
    }

    #[must_use]
    pub fn create(&self, images: &Images) -> Request {
        let mut body = self.text(images);
        let (head, base) =
            if self.forge == Forge::GitLab { ("source_branch", "target_branch") } else { ("head", "base") };
        body[head] = self.head.as_str().into();
        body[base] = self.base.as_str().into();
        if self.forge == Forge::GitLab {
            body["remove_source_branch"] = true.into();
        }
        Request { method: "POST", url: self.url.clone(), body: Some(body) }
    }

    #[must_use]
    pub fn update(&self, number: u64, images: &Images) -> Request {
        let method = if self.forge == Forge::GitLab { "PUT" } else { "PATCH" };
        Request { method, url: format!("{}/{number}", self.url), body: Some(self.text(images)) }
    }

    fn text(&self, images: &Images) -> Json {
        json!({"title": message::subject(images), self.description_key(): message::pull_request(images)})
    }

    fn description_key(&self) -> &'static str {
        if self.forge == Forge::GitLab { "description" } else { "body" }
    }

    /// Reads a pull request. `None` if it is between other branches, or from a fork, which anyone could open and close.
    #[must_use]
    pub fn parse(&self, json: &Json) -> Option<PullRequest> {
        let pointers = match self.forge {
            Forge::GitHub => ["/head/ref", "/base/ref", "/head/repo/id", "/base/repo/id", "/number", "/html_url"],
            // Its `head.ref` changes when the branch is deleted.
            Forge::Gitea => ["/head/label", "/base/ref", "/head/repo_id", "/base/repo_id", "/number", "/html_url"],
            Forge::GitLab => {
                ["/source_branch", "/target_branch", "/source_project_id", "/target_project_id", "/iid", "/web_url"]
            }
        };
        let [head, base, from, to, number, url] = pointers.map(|pointer| json.pointer(pointer));
        if head?.as_str()? != self.head || base?.as_str()? != self.base || from? != to? {
            return None;
        }
        let state = match json["state"].as_str()? {
            "open" | "opened" | "locked" => State::Open,
            "closed" if json["merged_at"].is_null() => State::Closed,
            _ => State::Merged,
        };
        // The console shows it as a link.
        let url = url?.as_str().filter(|url| {
            (url.starts_with("https://") || url.starts_with("http://"))
                && url.len() <= limits::URL_BYTES_MAX
                && !url.contains(|c: char| c.is_control() || c.is_whitespace())
        })?;
        let images = message::images_in(json[self.description_key()].as_str().unwrap_or_default());
        Some(PullRequest { number: number?.as_u64()?, url: url.to_owned(), state, images })
    }
}

fn encode(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes()
        .map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}
