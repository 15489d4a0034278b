//! Pull requests against imitations of the APIs of GitHub and GitLab.

use std::sync::Mutex;

use hub_desired::image_updates::Forge;
use serde_json::{Value as Json, json};

use super::*;

type Pulls = Arc<Mutex<Vec<Json>>>;

/// Grants tokens that are named after their permissions, and requires the right one for each request.
fn github(request: &Request, pulls: &Pulls) -> Option<Vec<u8>> {
    let login = request.headers.get("authorization").map_or("", String::as_str);
    let body: Json = serde_json::from_slice(&request.body).unwrap_or_default();
    let mut pulls = pulls.lock().unwrap();
    let reply = match (&*request.method, request.path.strip_prefix("/api/v3")) {
        // x-access-token:write-
        (_, None) if is_push(request) && login != "Basic eC1hY2Nlc3MtdG9rZW46d3JpdGUt" => {
            return Some(response(403, ""));
        }
        (_, None) => return None,
        ("POST", Some("/app/installations/1/access_tokens")) => {
            let [contents, pulls] =
                ["contents", "pull_requests"].map(|key| body["permissions"][key].as_str().unwrap_or(""));
            json!({"token": format!("{contents}-{pulls}"), "expires_at": "2999-01-01T00:00:00Z"})
        }
        _ if login != "Bearer read-write" => return Some(response(403, "")),
        ("GET", Some("/repos/acme/fleet/pulls")) => {
            assert!(request.query.contains("head=acme:drover%2Fimages&base=main"), "{}", request.query);
            listed(&pulls, request)
        }
        ("POST", Some("/repos/acme/fleet/pulls")) => {
            let (number, side) = (pulls.len() + 1, |key: &str| json!({"ref": body[key], "repo": {"id": 7}}));
            pulls.push(json!({"number": number, "html_url": format!("https://forge.example/{number}"), "state": "open",
                "merged_at": null, "title": body["title"], "body": body["body"], "head": side("head"), "base": side("base")}));
            pulls[number - 1].clone()
        }
        ("PATCH", Some(path)) => edited(&mut pulls, path.strip_prefix("/repos/acme/fleet/pulls/")?, &body),
        _ => return Some(response(404, "")),
    };
    Some(response(200, &reply.to_string()))
}

fn gitlab(request: &Request, pulls: &Pulls) -> Option<Vec<u8>> {
    let path = request.path.strip_prefix("/api/v4/projects/acme%2Ffleet/merge_requests")?;
    if request.headers["authorization"] != "Bearer s3cret" {
        return Some(response(401, &json!({"message": request.headers["authorization"]}).to_string()));
    }
    let mut body: Json = serde_json::from_slice(&request.body).unwrap_or_default();
    let mut pulls = pulls.lock().unwrap();
    let reply = match &*request.method {
        "GET" => listed(&pulls, request),
        "PUT" => edited(&mut pulls, &path[1..], &body),
        _ => {
            let number = pulls.len() + 1;
            let added = json!({"iid": number, "web_url": format!("https://forge.example/{number}"), "state": "opened",
                "source_project_id": 7, "target_project_id": 7});
            body.as_object_mut().unwrap().extend(added.as_object().unwrap().clone());
            pulls.push(body);
            // As if a former leader had opened it just before.
            return Some(response(409, r#"{"message": ["Another open merge request already exists"]}"#));
        }
    };
    Some(response(200, &reply.to_string()))
}

fn listed(pulls: &[Json], request: &Request) -> Json {
    let has_state = |pull: &&Json| request.query.contains(&format!("state={}&", pull["state"].as_str().unwrap()));
    pulls.iter().rev().filter(has_state).cloned().collect()
}

fn edited(pulls: &mut [Json], number: &str, body: &Json) -> Json {
    let pull = &mut pulls[number.parse::<usize>().unwrap() - 1];
    pull.as_object_mut().unwrap().extend(body.as_object().unwrap().clone());
    pull.clone()
}

async fn opens_reuses_and_respects_closed(repo: &Repo, source: &Source, write: &WriteOptions, pulls: &Pulls) {
    let url = |number: u32| format!("https://forge.example/{number}");
    let proposed = |number| Outcome::Proposed {
        branch: "drover/images".to_owned(),
        commit: repo.git(&["rev-parse", "drover/images"]),
        pull_request: Some(url(number)),
    };
    for tag in ["1.1.0", "1.1.0", "1.2.0"] {
        assert_eq!(update(source, tag, write).await, proposed(1));
    }
    assert_eq!(repo.git(&["rev-list", "--count", "main..drover/images"]), "2");
    assert_eq!(pulls.lock().unwrap()[0]["title"], "Update web to 1.2.0");
    pulls.lock().unwrap()[0]["state"] = "closed".into();
    assert_eq!(update(source, "1.2.0", write).await, Outcome::Declined { pull_request: url(1) });
    // A pull request from a fork has no say.
    pulls.lock().unwrap()[0]["head"]["repo"]["id"] = 8.into();
    pulls.lock().unwrap()[0]["source_project_id"] = 8.into();
    assert_eq!(update(source, "1.2.0", write).await, proposed(2));
}

fn options(forge: Option<Forge>) -> WriteOptions {
    WriteOptions { branch: Some("drover/images".to_owned()), pull_request: true, forge, ..WriteOptions::default() }
}

#[tokio::test]
async fn a_github_app_pushes_and_opens_pull_requests() {
    let (repo, pulls) = (fleet(), Pulls::default());
    let state = Arc::clone(&pulls);
    let url = server(&repo, move |request| github(request, &state));
    let mut mirror = Mirror::of(&url, "main");
    mirror.folder(&[
        ("githubAppID", "7"),
        ("githubAppInstallationID", "1"),
        ("githubAppPrivateKey", include_str!("../keys/app-pkcs1.pem")),
        ("githubAppBaseURL", &url.replace("acme/fleet.git", "api/v3")),
    ]);
    opens_reuses_and_respects_closed(&repo, &mirror.source, &options(None), &pulls).await;
}

#[tokio::test]
async fn a_gitlab_token_opens_merge_requests() {
    let (repo, pulls, write) = (fleet(), Pulls::default(), options(Some(Forge::GitLab)));
    let state = Arc::clone(&pulls);
    let mut mirror = Mirror::of(&server(&repo, move |request| gitlab(request, &state)), "main");
    assert_fails(&update(&mirror.source, "1.1.0", &write).await, "needs a token");
    mirror.credentials("expired");
    assert_fails(&update(&mirror.source, "1.1.0", &options(None)).await, "kind of Git server is unknown");
    assert_fails(&update(&mirror.source, "1.1.0", &write).await, "HTTP status 401 (Bearer ***)");
    mirror.credentials("s3cret");
    opens_reuses_and_respects_closed(&repo, &mirror.source, &write, &pulls).await;
}

#[tokio::test]
async fn a_rate_limit_is_named_and_waited_out() {
    let (repo, requests, fetcher) = (fleet(), Arc::new(AtomicUsize::new(0)), fetcher());
    let count = Arc::clone(&requests);
    let url = server(&repo, move |request| {
        request.path.starts_with("/api/").then(|| {
            let secs = 600 * count.fetch_add(1, Ordering::Relaxed);
            format!("HTTP/1.1 403 X\r\nRetry-After: {secs}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                .into_bytes()
        })
    });
    let mut mirror = Mirror::of(&url, "main");
    mirror.credentials("s3cret");
    let policies = vec![policy("web", "1.1.0", &options(Some(Forge::GitHub)))];
    let update = ImageUpdate { source: mirror.source.clone(), path: "apps".to_owned(), policies };
    // The first pause is over at once.
    for expected in [1, 2, 2] {
        assert_fails(&fetcher.update_images(&update).await.policies["web"].outcome, "has reached the rate limit");
        assert_eq!(requests.load(Ordering::Relaxed), expected);
    }
}
