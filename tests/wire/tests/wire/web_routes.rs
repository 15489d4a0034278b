//! Requests every HTTP route with every role. A route that is missing from the table fails the test.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use tests_tools::web_client::WebClient;
use tests_wire::web::{WebHub, cli_link, csrf_token, session};

/// Stands for a redirect to the sign-in page.
const LOGIN: u16 = 0;
const SIGNED_IN: [u16; 5] = [LOGIN, 200, 200, 200, 200];
const READ: [u16; 5] = [LOGIN, 403, 200, 200, 200];

/// The route, a request for it, and the statuses for: no session, no role, viewer, operator, admin. A POST sends the
/// request's query as its form too. `/logout` is last, because it ends the session.
const TABLE: &[(&str, &str, [u16; 5])] = &[
    ("GET /", "/", READ),
    ("GET /clusters", "/clusters", READ),
    ("GET /clusters/{cluster}", "/clusters/a", READ),
    // Without an object, which the hub tells only a caller who may read one.
    ("GET /clusters/{cluster}/object", "/clusters/a/object?bundle=main/web", [LOGIN, 403, 400, 400, 400]),
    ("GET /clusters/{cluster}/logs", "/clusters/a/logs?bundle=main/web", [LOGIN, 403, 403, 200, 200]),
    ("GET /rollouts", "/rollouts", READ),
    ("GET /rollouts/{source}/{bundle}", "/rollouts/main/web", READ),
    ("GET /stages", "/stages", READ),
    ("GET /bundles", "/bundles", READ),
    ("GET /bundles/{source}/{bundle}", "/bundles/main/web", READ),
    ("GET /versions", "/versions", READ),
    ("GET /images", "/images", READ),
    ("GET /sources", "/sources", READ),
    ("GET /audit", "/audit", READ),
    ("GET /audit/export", "/audit/export", READ),
    ("GET /search", "/search?q=a", READ),
    ("GET /hub", "/hub", READ),
    ("GET /live", "/live?page=/", [401, 403, 200, 200, 200]),
    ("GET /actions/{action}", "/actions/pause?bundle=main/web", READ),
    // The bundle has no rollout to pause, which the hub tells only a caller who may pause it.
    ("POST /actions/{action}", "/actions/pause?bundle=main/web&goal={goal}&reason=a", [LOGIN, 403, 403, 409, 409]),
    ("GET /login", "/login", [200; 5]),
    ("GET /login/link", "/login/link", [200; 5]),
    ("GET /login/link.js", "/login/link.js", [200; 5]),
    ("POST /login/link", "/login/link?code=wrong", [403; 5]),
    // This hub has no provider.
    ("GET /login/oidc", "/login/oidc", [404; 5]),
    ("GET /login/oidc/callback", "/login/oidc/callback?state=a&code=b", [404; 5]),
    ("GET /login/cli", "{cli}", SIGNED_IN),
    ("POST /login/cli", "{cli}&decision=deny", [LOGIN, 303, 303, 303, 303]),
    ("POST /login/cli/token", "/login/cli/token?code=a&verifier=b", [400; 5]),
    ("GET /api/openapi.json", "/api/openapi.json", [200; 5]),
    ("* /api/{*method}", "/api/drover.access.v1.AccessService/GetCaller", [401, 200, 200, 200, 200]),
    ("* /api/{*method}", "/api/drover.status.v1.StatusService/GetSummary", [401, 403, 200, 200, 200]),
    ("* /api/{*method}", "/api/drover.access.v1.AccessService/ListCredentials", [401, 403, 403, 403, 200]),
    ("POST /logout", "/logout", [LOGIN; 5]),
];

#[test]
#[ignore = "slow end-to-end test"]
fn every_route_has_the_expected_status_for_every_role() -> Result<()> {
    let served = hub_web::routes().chain(hub_console::ROUTES.iter().copied());
    let served: BTreeSet<String> = served.map(|(method, path)| format!("{method} {path}")).collect();
    let listed: BTreeSet<String> = TABLE.iter().map(|(route, ..)| (*route).to_owned()).collect();
    ensure!(served == listed, "update TABLE for {:?}", served.symmetric_difference(&listed).collect::<Vec<_>>());

    let web = WebHub::start()?;
    let mut wrong = Vec::new();
    for (column, role) in ["anonymous", "unspecified", "viewer", "operator", "admin"].into_iter().enumerate() {
        let mut client = match role {
            "anonymous" => WebClient::new(&[])?,
            _ => web.sign_in_with(&web.api_token(role, &format!("ROLE_{}", role.to_uppercase()))?)?,
        };
        let csrf = csrf_token(&client.get(&format!("{}{}", web.url, cli_link()))?).unwrap_or_default();
        for (route, target, expected) in TABLE {
            let url = format!("{}{}", web.url, target.replace("{cli}", &cli_link()).replace("{goal}", &"0".repeat(64)));
            let status = status(&client, route, &url, &format!("csrf={csrf}&request=form-{role}"))?;
            if status != expected[column] {
                wrong.push(format!("{route} ({target}) as {role}: {status}, expected {}", expected[column]));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Does not read the body, which may be a stream.
fn status(client: &WebClient, route: &str, url: &str, fields: &str) -> Result<u16> {
    let request = match (route.split(' ').next(), session(client)) {
        (Some("POST"), _) => {
            let query = url.split_once('?').map_or("", |(_, query)| query);
            client.form(url, &[])?.body(format!("{fields}&{query}"))
        }
        (Some("*"), Ok(token)) => client.request("GET", url)?.bearer_auth(token),
        _ => client.request("GET", url)?,
    };
    let response = request.send()?;
    let is_login = response.headers().get("location").is_some_and(|target| target.as_bytes().starts_with(b"/login"));
    Ok(if is_login { LOGIN } else { response.status().as_u16() })
}
