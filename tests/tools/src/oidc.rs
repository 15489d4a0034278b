//! A real OpenID Connect provider: Gitea, whose organizations are the groups.
//!
//! Start it, start the hub with [`Provider::hub_args`], and pass the hub's URL to [`Provider::allow`]. In a real browser,
//! ignore certificate errors, fill in `#user_name` and `#password`, and at a user's first sign-in click
//! `#authorize-app`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::fleet::Fleet;
use crate::gitea::Gitea;
use crate::web_client::{Page, WebClient};

/// The password of every user.
pub const PASSWORD: &str = "of-no-importance-2";

/// The name under which the hub knows a user of the provider.
#[must_use]
pub fn email(user: &str) -> String {
    format!("{user}@example.com")
}

/// A RoleBinding that gives a group a fleet-wide role, as a YAML document.
#[must_use]
pub fn group_binding(group: &str, role: &str) -> String {
    format!(
        "---\napiVersion: drover.dev/v1alpha1\nkind: RoleBinding\nmetadata: {{name: {group}}}\n\
         spec: {{role: {role}, subjects: [{{kind: Group, name: {group}}}]}}\n"
    )
}

/// A running provider with one client, killed on drop.
#[derive(Debug)]
pub struct Provider {
    pub gitea: Gitea,
    issuer: String,
    application: Json,
    dir: TempDir,
}

impl Provider {
    /// Starts a provider with these users, each with their groups.
    pub fn start(users: &[(&str, &[&str])]) -> Result<Self> {
        let gitea = Gitea::start()?;
        let groups: BTreeSet<&str> = users.iter().flat_map(|(_, groups)| groups.iter().copied()).collect();
        for group in groups {
            gitea.api("POST", "orgs", &json!({"username": group}))?;
        }
        for (name, groups) in users {
            let user =
                json!({"username": name, "email": email(name), "password": PASSWORD, "must_change_password": false});
            gitea.api("POST", "admin/users", &user)?;
            for group in *groups {
                let teams = gitea.api("GET", &format!("orgs/{group}/teams"), &Json::Null)?;
                gitea.api("PUT", &format!("teams/{}/members/{name}", teams[0]["id"]), &Json::Null)?;
            }
        }
        let metadata = format!("https://{}/.well-known/openid-configuration", gitea.host());
        let metadata: Json = serde_json::from_str(&WebClient::new(&[gitea.ca()])?.get(&metadata)?.text)?;
        let issuer = metadata["issuer"].as_str().context("Gitea names no issuer")?.to_owned();
        let application = gitea.api("POST", "user/applications/oauth2", &client("http://127.0.0.1"))?;
        let provider = Self { gitea, issuer, application, dir: tempfile::tempdir()? };
        fs::write(provider.file("ca.pem"), provider.gitea.ca())?;
        provider.save_secret(&provider.application)?;
        Ok(provider)
    }

    /// The `--oidc-*` flags for `drover-hub run`.
    #[must_use]
    pub fn hub_args(&self) -> Vec<String> {
        vec![
            format!("--oidc-issuer={}", self.issuer),
            format!("--oidc-client-id={}", self.application["client_id"].as_str().unwrap_or_default()),
            format!("--oidc-client-secret-file={}", self.file("secret")),
            format!("--oidc-ca-file={}", self.file("ca.pem")),
        ]
    }

    /// Registers the redirect URI of the console at `url`. Gitea then replaces the secret, which the hub rereads.
    pub fn allow(&self, url: &str) -> Result<()> {
        let path = format!("user/applications/oauth2/{}", self.application["id"]);
        self.save_secret(&self.gitea.api("PATCH", &path, &client(url))?)
    }

    /// Starts the hub of `fleet` with the console and this provider, and returns the console's URL.
    pub fn start_hub(&self, fleet: &mut Fleet) -> Result<String> {
        let args = self.hub_args();
        fleet.hub_args(&args.iter().map(String::as_str).chain(["--web=127.0.0.1:0"]).collect::<Vec<_>>());
        crate::ports::reserve_recorded(&fleet.hub_dir().join("web-port"))?;
        fleet.start_hub()?;
        let url = fleet.endpoint("web")?;
        self.allow(&url)?;
        Ok(url)
    }

    /// Opens `start`, a hub's `/login/oidc`, and signs in. Returns the URL to which the provider sends the user back.
    pub fn authorize(&self, client: &mut WebClient, start: &str, user: &str) -> Result<String> {
        let origin = format!("https://{}", self.gitea.host());
        let mut page = client.get(start)?;
        for _ in 0..10 {
            page = match page.redirect() {
                Some(target) if target.as_str().starts_with(&origin) => client.get(target.as_str())?,
                Some(target) => return Ok(target.into()),
                None => submit(client, &origin, &page, user)?,
            };
        }
        anyhow::bail!("the provider does not let {user} sign in: {page:?}")
    }

    /// A client with a session of `user` at the console at `url`.
    pub fn sign_in(&self, url: &str, user: &str) -> Result<WebClient> {
        let mut client = WebClient::new(&[self.gitea.ca()])?;
        let callback = self.authorize(&mut client, &format!("{url}/login/oidc"), user)?;
        let page = client.get(&callback)?;
        ensure!(page.status == 303, "the hub does not let {user} sign in: {page:?}");
        Ok(client)
    }

    fn save_secret(&self, application: &Json) -> Result<()> {
        let secret = application["client_secret"].as_str().context("Gitea returned no client secret")?;
        Ok(fs::write(self.file("secret"), secret)?)
    }

    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

fn client(url: &str) -> Json {
    let redirect = format!("{url}/login/oidc/callback");
    json!({"name": "Drover", "redirect_uris": [redirect], "confidential_client": true})
}

/// Fills in Gitea's sign-in form or its consent form.
fn submit(client: &mut WebClient, origin: &str, page: &Page, user: &str) -> Result<Page> {
    ensure!(page.status == 200, "unexpected response: {page:?}");
    let (path, answers): (_, &[_]) = match page.url.path() {
        "/user/login" => ("/user/login", &[("user_name", user), ("password", PASSWORD)]),
        _ => ("/login/oauth/grant", &[("granted", "true")]),
    };
    client.post(&format!("{origin}{path}"), &[&page.hidden_fields(), answers].concat())
}
