//! Signs in to a real hub with the tokens of each identity provider, and with the flags from the guide.

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value as Json, json};
use tests_tools::web_client::WebClient;
use tests_wire::access::binding;
use tests_wire::github::KEY_PKCS8;
use tests_wire::hub::Hub;
use tests_wire::receiver::{Received, Receiver};
use tests_wire::registry::Answer;
use tests_wire::web::session;

use super::{ok, status, with_header};

const ADA: &str = "ada@example.com";

/// The claims of the next ID token, and the userinfo response. A null response is status 401.
type Claims = Arc<Mutex<(Json, Json)>>;

pub(super) fn merged(mut base: Json, more: &Json) -> Json {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}

fn verified(more: &Json) -> Json {
    merged(json!({"email": ADA, "email_verified": true}), more)
}

pub(super) fn sign(key: &RsaKeyPair, claims: &Json) -> String {
    let header = json!({"typ": "JWT", "alg": "RS256", "kid": "1"});
    let message = format!("{}.{}", BASE64.encode(header.to_string()), BASE64.encode(claims.to_string()));
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature).unwrap();
    format!("{message}.{}", BASE64.encode(signature))
}

/// The authorization code is the nonce, so that the provider needs no state.
fn provider(request: &Received, issuer_path: &str, key: &RsaKeyPair, (token, userinfo): &(Json, Json)) -> Answer {
    let url = |path: &str| format!("http://{}{path}", request.header("host"));
    let field = |name: &str| request.parameters(name).concat();
    match request.path.split('?').next().unwrap() {
        "/keys" => {
            let modulus = BASE64.encode(key.public_key().modulus().big_endian_without_leading_zero());
            ok(&json!({"keys": [{"kty": "RSA", "use": "sig", "kid": "1", "n": modulus, "e": "AQAB"}]}))
        }
        "/authorize" => {
            let location =
                format!("location: {}?code={}&state={}", field("redirect_uri"), field("nonce"), field("state"));
            with_header(status(302), &location)
        }
        "/token" => {
            let now = jiff::Timestamp::now().as_second();
            let base = json!({"iss": url(issuer_path), "sub": "7", "aud": "drover", "iat": now, "exp": now + 600,
                "nonce": field("code")});
            let id_token = sign(key, &merged(base, token));
            // Entra ID's v1 endpoint sends the lifetime as a string.
            ok(&json!({"token_type": "Bearer", "access_token": "a", "expires_in": "3599", "id_token": id_token}))
        }
        "/userinfo" if userinfo.is_null() || request.header("authorization") != "Bearer a" => status(401),
        "/userinfo" => ok(&merged(json!({"sub": "7"}), userinfo)),
        path if path == format!("{}/.well-known/openid-configuration", issuer_path.trim_end_matches('/')) => {
            ok(&json!({
                "issuer": url(issuer_path), "authorization_endpoint": url("/authorize"), "token_endpoint": url("/token"),
                "userinfo_endpoint": url("/userinfo"), "jwks_uri": url("/keys"), "response_types_supported": ["code"],
                "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": ["RS256"],
            }))
        }
        _ => status(404),
    }
}

/// A hub on which the group `ops` are operators, and `bound@example.com` is a viewer.
struct Site {
    hub: Hub,
    claims: Claims,
    _provider: Receiver,
}

impl Site {
    fn start(issuer_path: &'static str, flags: &[&str]) -> Result<Self> {
        let key = RsaKeyPair::from_pkcs8(PrivatePkcs8KeyDer::from_pem_slice(KEY_PKCS8.as_bytes())?.secret_pkcs8_der())?;
        let claims = Claims::default();
        let shared = Arc::clone(&claims);
        let server = Receiver::serve(move |request| provider(request, issuer_path, &key, &shared.lock()))?;
        let issuer = format!("--oidc-issuer={}{issuer_path}", server.url());
        let args = [&["--web=127.0.0.1:0", "--oidc-client-id=drover", &issuer], flags].concat();
        let roles =
            binding("ops", "operator", "Group ops", "") + &binding("bound", "viewer", "User bound@example.com", "");
        let hub = Hub::start_with_args(&[("drover.yaml", &roles)], &args)?;
        let head = hub.head()?;
        hub.fleet.wait("the roles are published", |status| status["sources"][0]["commit"] == *head)?;
        Ok(Self { hub, claims, _provider: server })
    }

    /// Signs in, and looks for `expected` in the user's name and role, or else on the page that refuses them.
    fn check(&self, token: &Json, userinfo: &Json, expected: &str) -> Result<()> {
        *self.claims.lock() = (token.clone(), userinfo.clone());
        let (url, mut client) = (self.hub.fleet.endpoint("web")?, WebClient::new(&[])?);
        let page = client.open(&format!("{url}/login/oidc"))?;
        let mut shown = page.text;
        if page.status == 200 {
            let request = client.request("GET", &format!("{url}/api/drover.access.v1.AccessService/GetCaller"))?;
            let answer: Json = serde_json::from_str(&request.bearer_auth(session(&client)?).send()?.text()?)?;
            let field = |name: &str| answer["caller"][name].as_str().with_context(|| answer.to_string());
            shown = format!("{} {}", field("actor")?, field("fleetRole")?);
        }
        ensure!(shown.contains(expected), "{token}: expected {expected:?} in {shown}");
        Ok(())
    }
}

const OPERATOR: &str = "user:ada@example.com ROLE_OPERATOR";
const VIEWER: &str = "user:bound@example.com ROLE_VIEWER";

#[test]
#[ignore = "needs an API server"]
fn auth0_sends_a_date_as_text_and_roles_in_a_namespaced_claim() -> Result<()> {
    let site = Site::start("/", &["--oidc-groups-claim=https://drover.example.com/roles"])?;
    let profile = verified(&json!({"nickname": "ada", "updated_at": "2026-01-02T03:04:05.678Z"}));
    let with_roles = merged(profile.clone(), &json!({"https://drover.example.com/roles": ["ops"]}));
    site.check(&with_roles, &Json::Null, OPERATOR)?;
    let odd = merged(with_roles, &json!({"locale": {"country": "US", "language": "en"}}));
    site.check(&profile, &odd, OPERATOR)?;
    site.check(&odd, &Json::Null, "claim `locale` does not have the type")
}

#[test]
#[ignore = "needs an API server"]
fn entra_id_verifies_domains_and_withholds_many_groups() -> Result<()> {
    let (site, graph) = (Site::start("/tenant/v2.0", &[])?, json!({"name": "Ada", "email": ADA}));
    let token =
        |more: Json| merged(json!({"ver": "2.0", "tid": "tenant", "email": ADA, "preferred_username": ADA}), &more);
    site.check(&token(json!({"xms_edov": true, "groups": ["ops"]})), &graph, OPERATOR)?;
    site.check(&token(json!({"groups": ["ops"]})), &graph, "add the optional claim `xms_edov`")?;
    site.check(&token(json!({"xms_edov": false})), &graph, "has not verified")?;
    site.check(&token(json!({"xms_edov": true, "email_verified": false})), &graph, "has not verified")?;
    let overage = token(json!({"xms_edov": true, "_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {}}}));
    site.check(&overage, &graph, "--oidc-groups-claim roles")?;
    ensure!(site.hub.fleet.hub_log().contains("withheld the user's groups"), "{}", site.hub.fleet.hub_log());
    site.check(&merged(overage, &json!({"email": "bound@example.com"})), &graph, VIEWER)
}

#[test]
#[ignore = "needs an API server"]
fn zitadel_adds_its_project_to_the_audience_and_sends_roles_as_an_object() -> Result<()> {
    let site = Site::start("", &["--oidc-groups-claim=urn:zitadel:iam:org:project:roles"])?;
    let userinfo = verified(&json!({"urn:zitadel:iam:org:project:roles": {"ops": {"2019": "acme.example"}}}));
    for (token, expected) in [
        (json!({"aud": ["drover", "123456"], "azp": "drover"}), OPERATOR),
        (json!({"aud": ["drover", "123456"], "azp": "other"}), "further audiences"),
        (json!({"aud": ["drover", "123456"]}), "further audiences"),
        (json!({"aud": ["other", "123456"], "azp": "drover"}), "the ID token is invalid"),
    ] {
        site.check(&token, &userinfo, expected)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn okta_google_keycloak_and_dex_need_no_flags() -> Result<()> {
    let (site, groups) = (Site::start("", &[])?, verified(&json!({"groups": ["Everyone", "ops"]})));
    let okta = json!({"ver": 1, "amr": ["pwd"], "email": ADA, "preferred_username": ADA});
    site.check(&okta, &groups, OPERATOR)?;
    let google = json!({"azp": "drover", "hd": "example.com", "email": "bound@example.com", "email_verified": "true"});
    site.check(&google, &google, VIEWER)?;
    let keycloak = json!({"typ": "ID", "azp": "drover", "acr": "1", "sid": "s", "preferred_username": "ada"});
    let dex = json!({"aud": ["kubernetes", "drover"], "azp": "drover", "federated_claims": {"connector_id": "ldap"}});
    for token in [keycloak, dex] {
        site.check(&merged(token, &groups), &Json::Null, OPERATOR)?;
    }
    site.check(&verified(&json!({"email": "Bound@Example.com"})), &json!({}), "Names are case-sensitive")
}

#[test]
#[ignore = "needs an API server"]
fn failed_userinfo_request_is_fatal_only_without_a_name() -> Result<()> {
    let (site, bound) = (Site::start("", &[])?, verified(&json!({"email": "bound@example.com"})));
    site.check(&bound, &Json::Null, VIEWER)?;
    ensure!(site.hub.fleet.hub_log().contains("--oidc-groups-claim ''"), "{}", site.hub.fleet.hub_log());
    site.check(&bound, &json!({"sub": "another user", "groups": ["ops"]}), VIEWER)?;
    site.check(&json!({}), &Json::Null, "userinfo endpoint failed: HTTP status 401")
}
