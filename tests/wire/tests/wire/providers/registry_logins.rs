//! Logs in to registries with the files of a credentials folder.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::credentials::{Access, basic_auth};
use hub_registry::{Client, Session};
use serde_json::{Value as Json, json};
use tests_tools::process;
use tests_tools::registry::write_credentials;
use tests_wire::receiver::{Received, Receiver};
use tests_wire::registry::{Answer, digest};

use super::{ok, status, with_header};

fn access(files: &[(&str, &str)]) -> Result<Access> {
    let dir = tempfile::tempdir()?;
    write_credentials(&dir.path().join("login"), files)?;
    Ok(hub_credentials::access(dir.path(), "login")?)
}

pub(super) fn client<'a>(registry: &Receiver, access: Access, session: &'a mut Session) -> Result<Client<'a>> {
    let name = registry.url().replace("http://", "") + "/acme/web";
    Ok(Client::new(name.parse().map_err(anyhow::Error::msg)?, true, access, session)?)
}

async fn poll(registry: &Receiver, access: Access, session: &mut Session) -> Result<()> {
    let mut client = client(registry, access, session)?;
    ensure!(client.tags().await? == ["1.0.0"] && client.digest("1.0.0").await?.to_string() == digest("1.0.0"));
    Ok(())
}

fn content(request: &Received) -> Answer {
    match &*request.method {
        "HEAD" => with_header(status(200), &format!("docker-content-digest: {}", digest("1.0.0"))),
        _ => ok(&json!({"tags": ["1.0.0"]})),
    }
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", *basic_auth(user, password))
}

/// Its tokens are their own scopes. Listing tags needs `list_action`, and each challenge also names `extra_scope`.
fn token_registry(login: String, list_action: &'static str, extra_scope: &'static str) -> Result<Receiver> {
    Receiver::serve(move |request| {
        let sent = request.header("authorization");
        let Some(path) = request.path.strip_prefix("/v2/") else {
            return if sent == login {
                ok(&json!({"access_token": request.parameters("scope").join("+")}))
            } else {
                status(401)
            };
        };
        let action = if path.contains("/tags/list") { list_action } else { "pull" };
        let scope = format!("repository:{}:{action}", path.rsplitn(3, '/').last().unwrap());
        if sent.contains(&scope) {
            return content(request);
        }
        let realm = format!("http://{}/oauth2/token", request.header("host"));
        with_header(status(401), &format!(r#"www-authenticate: Bearer realm="{realm}",scope="{scope}{extra_scope}""#))
    })
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn acr_lists_tags_only_with_metadata_read() -> Result<()> {
    let registry = token_registry(basic("ci", "hunter2"), "metadata_read", ",push repository:other:pull")?;
    let mut session = Session::default();
    let login = access(&[("username", "ci"), ("password", "hunter2")])?;
    client(&registry, login.clone(), &mut session)?.digest("1.0.0").await?;
    for _ in 0..2 {
        poll(&registry, login.clone(), &mut session).await?;
    }
    let asked: Vec<_> =
        registry.about("/oauth2/").iter().map(|request| request.parameters("scope").join(" ")).collect();
    assert_eq!(asked, ["repository:acme/web:pull", "repository:acme/web:metadata_read repository:acme/web:pull"]);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn artifact_registry_gets_the_whole_key_and_other_passwords_stay_one_line() -> Result<()> {
    let key = format!("{:#}", json!({"type": "service_account", "private_key": "made up\n".repeat(20)}));
    let encoded = STANDARD.encode(format!("{key}\n"));
    let wrapped = String::from_utf8(encoded.as_bytes().chunks(76).collect::<Vec<_>>().join(&b'\n'))?;
    for (user, file, password) in [
        ("_json_key", &*key, &*key),
        ("_json_key_base64", &wrapped, &encoded),
        ("ada", " hunter2 \r\n\n# rotated in May", "hunter2"),
        ("ada", "bmV3\nb2xk", "bmV3"),
        ("ada", "{hunter2\n", "{hunter2"),
    ] {
        let registry = token_registry(basic(user, password), "pull", "")?;
        let config = json!({"auths": {registry.url(): {"auth": *basic_auth(user, password)}}}).to_string();
        for (name, text) in [("password", file), ("token", file), (".dockerconfigjson", &config)] {
            let login = access(&[("username", user), (name, &format!("{text}\n"))])?;
            poll(&registry, login, &mut Session::default()).await.with_context(|| format!("{name}: {text}"))?;
        }
    }
    let registry = token_registry(basic("ada", "two\nlines"), "pull", "")?;
    let login = access(&[("username", "ada"), ("password", "two\nlines")])?;
    let error = poll(&registry, login, &mut Session::default()).await.unwrap_err().to_string();
    ensure!(error.contains("only the first line of") && error.ends_with("login/password is used"), "{error}");
    Ok(())
}

/// Runs one round of an example of the hub's chart. `password` replaces the vendor's command that prints the password.
fn run_sidecar(example: &str, dir: &Path, password: &str) -> Result<()> {
    let file = format!("{}/../../deploy/charts/drover-hub/examples/{example}.yaml", env!("CARGO_MANIFEST_DIR"));
    let values: Json = serde_saphyr::from_str(&fs::read_to_string(file)?)?;
    let sidecar = &values["extraContainers"][0];
    let [shell, flags, script]: [String; 3] = serde_json::from_value(sidecar["command"].clone())?;
    let stand_ins = format!(
        "vendor() {{ case $1 in ecr | auth | acr) {password};; esac; }}
         aws() {{ vendor $1; }}; gcloud() {{ vendor $1; }}; az() {{ vendor $1; }}
         cat() {{ echo token; }}; sleep() {{ return 9; }}"
    );
    let mut command = Command::new(shell);
    for variable in sidecar["env"].as_array().context("the sidecar has no env")? {
        command.env(variable["name"].as_str().unwrap(), variable["value"].as_str().unwrap());
    }
    command.arg(flags).arg(format!("{stand_ins}\n{script}")).current_dir(dir);
    ensure!(process::output(command)?.status.code() == Some(9));
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn passwords_are_refreshed_by_the_charts_sidecars() -> Result<()> {
    check_sidecar("ecr", "AWS").await?;
    check_sidecar("artifact-registry", "oauth2accesstoken").await?;
    check_sidecar("acr", "00000000-0000-0000-0000-000000000000").await
}

async fn check_sidecar(example: &str, user: &'static str) -> Result<()> {
    let registry = Receiver::serve(move |request| match request.header("authorization") {
        "" => with_header(status(401), r#"www-authenticate: Basic realm="ecr",service="ecr.amazonaws.com""#),
        sent if sent == basic(user, "fresh") => content(request),
        _ => (403, String::new(), json!({"errors": [{"code": "DENIED"}]}).to_string()),
    })?;
    let (dir, mut session) = (tempfile::tempdir()?, Session::default());
    let folder = dir.path().join(example);
    fs::create_dir(&folder)?;
    run_sidecar(example, &folder, "echo stale")?;
    let error = poll(&registry, hub_credentials::access(dir.path(), example)?, &mut session).await.unwrap_err();
    ensure!(error.to_string().contains("have not expired"), "{error}");
    for password in ["echo fresh", "echo half; return 1"] {
        run_sidecar(example, &folder, password)?;
        poll(&registry, hub_credentials::access(dir.path(), example)?, &mut session)
            .await
            .context(example.to_owned())?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn host_behind_a_redirect_is_asked_for_an_anonymous_token() -> Result<()> {
    for required in [String::new(), basic("ada", "hunter2")] {
        let upstream = token_registry(required.clone(), "pull", "")?;
        let target = format!("location: {}/v2/mirror/", upstream.url());
        let gateway = Receiver::serve(move |request| with_header(status(307), &request.path.replace("/v2/", &target)))?;
        let login = access(&[("username", "ada"), ("password", "hunter2")])?;
        match poll(&gateway, login, &mut Session::default()).await {
            Ok(()) => ensure!(required.is_empty()),
            Err(error) => ensure!(!required.is_empty() && error.to_string().contains("gets no login"), "{error}"),
        }
        assert_eq!(upstream.about("/oauth2/").len(), 1);
        ensure!(upstream.about("").iter().all(|request| !request.header("authorization").starts_with("Basic")));
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn docker_config_gives_each_repository_its_closest_entry() -> Result<()> {
    let entry = |password: &str| json!({"username": "ada", "password": password});
    let config = json!({"credsStore": "desktop", "auths": {
        "https://index.docker.io/v1/": entry("hub"), "ghcr.io": entry("host"), "ghcr.io/acme": entry("pa:th"),
        "*.azurecr.io": entry("any"), "r.example:5000": {"registrytoken": "token"}, "quay.io": {},
        "own.azurecr.io": {"auth": *basic_auth("00000000-0000-0000-0000-000000000000", ""), "identitytoken": "refresh"},
    }});
    let login = access(&[(".dockerconfigjson", &config.to_string())])?;
    let secret = |name: &str| login.clone().for_repository(name).map(|found| found.login.unwrap().secret().to_owned());
    for (repository, expected) in [
        ("docker.io/library/nginx", "hub"),
        ("oci://registry-1.docker.io/acme/chart", "hub"),
        ("ghcr.io/acme/web", "pa:th"),
        ("ghcr.io/acme-labs/web", "host"),
        ("other.azurecr.io/web", "any"),
        ("own.azurecr.io/web", "refresh"),
        ("r.example:5000/web", "token"),
    ] {
        assert_eq!(secret(repository).as_deref(), Ok(expected), "{repository}");
    }
    for repository in ["r.example/web", "ghcr.io.example/web", "a.b.azurecr.io/web"] {
        ensure!(secret(repository).unwrap_err().contains(".dockerconfigjson has no entry for"), "{repository}");
    }
    ensure!(secret("quay.io/web").unwrap_err().contains("credential helpers are not run"));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn unusable_docker_config_fails_only_a_folder_with_nothing_else() -> Result<()> {
    let (dir, broken) = (tempfile::tempdir()?, (".dockerconfigjson", "hunter2"));
    let ca = rcgen::generate_simple_self_signed(["r.example".to_owned()])?.cert.pem();
    let load = |name| {
        hub_credentials::access(dir.path(), name).map_err(|error| error.to_string())?.for_repository("r.example/a")
    };
    for (mode, cause) in [(0o600, "is not valid JSON at line 1"), (0o644, "world-readable")] {
        for (name, file) in [("alone", broken), ("token", ("token", "own")), ("ca", ("ca.crt", &ca))] {
            write_credentials(&dir.path().join(name), &[broken, file])?;
            fs::set_permissions(dir.path().join(name).join(broken.0), fs::Permissions::from_mode(mode))?;
        }
        ensure!(load("alone").is_err_and(|error| error.contains(cause) && !error.contains("hunter2")));
        assert_eq!(load("token").unwrap().login.unwrap().secret(), "own");
        ensure!(load("ca").unwrap().denial_hint().contains(cause));
    }
    Ok(())
}
