//! Starts a hub with `--web`, and signs in to it.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::web_client::{Page, WebClient};

use crate::hub::{DECLARATIONS, Hub, config_map};

/// A hub with the web listener on plain loopback.
pub struct WebHub {
    pub hub: Hub,
    pub url: String,
    /// A client with the first administrator's session.
    pub admin: WebClient,
}

impl WebHub {
    /// Starts a hub on a repository with [`DECLARATIONS`], and waits until it has published them.
    pub fn start() -> Result<Self> {
        let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
        let hub = Hub::start_with_args(&files, &["--web", "127.0.0.1:0"])?;
        let head = hub.head()?;
        hub.fleet.wait("the first commit is published", |status| status["sources"][0]["commit"] == *head)?;
        let admin = sign_in(&hub.fleet.drover(&["ui", "--print"])?)?;
        Ok(Self { url: hub.fleet.endpoint("web")?, hub, admin })
    }

    /// Posts to the JSON API. `method` lacks the prefix `drover.`.
    pub fn call(&self, token: &str, method: &str, body: &Json) -> Result<(u16, Json)> {
        let mut client = WebClient::new(&[])?;
        let request = client.request("POST", &format!("{}/api/drover.{method}", self.url))?;
        let page = client.send(request.bearer_auth(token).body(body.to_string()))?;
        Ok((page.status, serde_json::from_str(&page.text).context(page.text)?))
    }

    /// Creates an API token with a role such as `ROLE_VIEWER`.
    pub fn api_token(&self, name: &str, role: &str) -> Result<String> {
        let request = json!({"requestId": name, "name": name, "role": role});
        let (_, created) = self.call(session(&self.admin)?, "access.v1.AccessService/CreateApiToken", &request)?;
        Ok(created["token"].as_str().with_context(|| created.to_string())?.to_owned())
    }

    /// A client with a session that derives from `token`.
    pub fn sign_in_with(&self, token: &str) -> Result<WebClient> {
        let (_, created) = self.call(token, "access.v1.AccessService/CreateSignInCode", &json!({}))?;
        let code = created["code"].as_str().with_context(|| created.to_string())?;
        sign_in(&format!("{}/login/link#{code}", self.url))
    }
}

/// A client that has opened a sign-in link.
pub fn sign_in(link: &str) -> Result<WebClient> {
    let mut client = WebClient::new(&[])?;
    let page = client.open_sign_in_link(link)?;
    ensure!(page.status == 303, "the link does not sign in: {page:?}");
    Ok(client)
}

/// The session token in the client's cookie.
pub fn session(client: &WebClient) -> Result<&str> {
    let cookie = client.cookies.iter().find(|((_, name), _)| name.contains("drover-") && name.ends_with("-session"));
    Ok(cookie.context("the client has no session cookie")?.1)
}

/// The path and query of a valid link of `drover login`. Its redirect is never followed.
#[must_use]
pub fn cli_link() -> String {
    format!("/login/cli?port=1&state={0}&challenge={0}", "a".repeat(43))
}

/// The CSRF token in the page's form.
pub fn csrf_token(page: &Page) -> Result<String> {
    let field = page.hidden_fields().into_iter().find(|(name, _)| *name == hub_console::CSRF_FIELD);
    Ok(field.with_context(|| format!("no CSRF token in {page:?}"))?.1.to_owned())
}
