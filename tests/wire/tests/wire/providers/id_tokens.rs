//! Signs CI jobs in to a real hub whose clock can be moved, with an issuer that can go down.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use aws_lc_rs::signature::{KeyPair as _, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject as _;
use serde_json::{Value as Json, json};
use tests_tools::cluster::free_port;
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::nginx::Nginx;
use tests_tools::process::{self, Process};
use tests_wire::faults::{FaultConfig, Faults, hosts};
use tests_wire::github::KEY_PKCS8;
use tests_wire::hub::config_map;
use tests_wire::receiver::Receiver;

use super::sign_in::{merged, sign};
use super::{ok, status};

const HOUR_SECS: i64 = 3_600;

struct Ci {
    fleet: Fleet,
    commit: String,
    clock: Faults,
    key: RsaKeyPair,
    issuer: String,
    key_server: Option<Receiver>,
    _tls: Nginx,
}

fn declarations(issuer: &str) -> String {
    let workload = json!({"kind": "Workload", "name": "ci", "issuer": issuer, "audience": "drover",
        "credentials": "issuer", "claims": {"project_id": "20"}});
    let documents = [
        ("RoleBinding", "ci", json!({"role": "viewer", "subjects": [workload]})),
        ("Cluster", "a", json!({})),
        ("Bundle", "web", json!({"path": "web", "namespace": "shop", "targets": [{"selector": {}}]})),
    ];
    let document = |(kind, name, spec)| {
        format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n")
    };
    documents.map(document).concat()
}

impl Ci {
    fn start() -> Result<Self> {
        let key = RsaKeyPair::from_pkcs8(PrivatePkcs8KeyDer::from_pem_slice(KEY_PKCS8.as_bytes())?.secret_pkcs8_der())?;
        let modulus = BASE64.encode(key.public_key().modulus().big_endian_without_leading_zero());
        let keys = json!({"keys": [{"kty": "RSA", "use": "sig", "kid": "1", "n": modulus, "e": "AQAB"}]});
        let port = free_port()?;
        let issuer = format!("https://hub.test:{port}");
        let discovery = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
        let server = Receiver::serve(move |request| ok(if request.path == "/keys" { &keys } else { &discovery }))?;
        let tls = Nginx::for_websockets(port, &[server.url().replace("http://", "")])?;

        let mut fleet = Fleet::new()?;
        let credentials = fleet.dir().join("credentials");
        fs::create_dir_all(credentials.join("issuer"))?;
        fs::write(credentials.join("issuer/ca.crt"), tls.ca())?;
        fleet.repo.write("drover.yaml", &declarations(&issuer))?;
        fleet.repo.write("web/web.yaml", &config_map("web", "one"))?;
        let commit = fleet.repo.commit("Let CI read")?;
        let clock = Faults::new(fleet.dir().join("clock"))?;
        let direct = [("NO_PROXY".into(), ".test".into())];
        fleet.hub_env(clock.environment()?.into_iter().chain(hosts("hub.test=127.0.0.1")?).chain(direct));
        fleet.hub_args(&["--credentials-dir", &credentials.to_string_lossy()]);
        fleet.start_hub()?;
        fleet.drover(&["token", "context", &fleet.dir().join("ci.json").to_string_lossy()])?;
        let ci = Self { fleet, commit, clock, key, issuer, key_server: Some(server), _tls: tls };
        wait_for("the binding", || Ok(ci.whoami(&ci.token(600, &json!({})))?.0 == Some(0)))?;
        Ok(ci)
    }

    fn token(&self, secs: i64, more: &Json) -> String {
        let now = jiff::Timestamp::now().as_second();
        let claims = json!({"iss": self.issuer, "sub": "job", "aud": "drover", "iat": now, "exp": now + secs, "project_id": "20"});
        sign(&self.key, &merged(claims, more))
    }

    fn job(&self, token: &str, line: &str) -> Command {
        let mut command = self.fleet.command("drover");
        command.args(line.split(' ')).env_remove("ACTIONS_ID_TOKEN_REQUEST_URL");
        command.env("DROVER_CONTEXT", self.fleet.dir().join("ci.json")).env("DROVER_ID_TOKEN", token);
        command
    }

    /// The exit code and the error.
    fn whoami(&self, token: &str) -> Result<(Option<i32>, String)> {
        let output = process::output(self.job(token, "whoami"))?;
        Ok((output.status.code(), String::from_utf8(output.stderr)?))
    }

    /// Returns once the job has a session.
    fn start_waiting(&self, name: &str, token_secs: i64, env: &[(&str, &str)]) -> Result<Process> {
        let line = format!("wait --commit {} --timeout 3h", self.commit);
        let mut command = self.job(&self.token(token_secs, &json!({})), &line);
        command.envs(env.iter().copied());
        let job = Process::start(name, command, &self.fleet.dir().join(format!("{name}.log")))?;
        wait_for("the first progress", || Ok(fs::read_to_string(job.log())?.contains(&self.commit[..7])))?;
        Ok(job)
    }
}

#[test]
#[ignore = "needs nginx"]
fn wait_outlasts_its_first_session() -> Result<()> {
    let mut ci = Ci::start()?;
    let renewed = json!({"value": ci.token(2 * HOUR_SECS, &json!({}))});
    let github = Receiver::serve(move |request| {
        let is_right =
            request.header("authorization") == "Bearer runner" && request.parameters("audience") == ["drover"];
        if is_right { ok(&renewed) } else { status(403) }
    })?;
    let url = format!("{}/token?api-version=2.0", github.url());
    let actions = [("ACTIONS_ID_TOKEN_REQUEST_URL", url.as_str()), ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "runner")];
    let jobs = [
        (ci.start_waiting("gitlab", 4 * HOUR_SECS, &[])?, 0),
        (ci.start_waiting("github", 600, &actions)?, 0),
        (ci.start_waiting("expired", 600, &[])?, 4),
    ];
    ci.clock.set(FaultConfig { clock_millis: (HOUR_SECS + 60) * 1_000, ..FaultConfig::default() })?;
    ci.fleet.join_with("a", tests_tools::fleet::Backend::Memory, &["--ttl", "3h"])?;
    for (mut job, code) in jobs {
        wait_for("the job ends", || Ok(job.exit_status()?.is_some()))?;
        let output = fs::read_to_string(job.log())?;
        ensure!(job.exit_status()?.and_then(|status| status.code()) == Some(code), "{output}");
    }
    Ok(())
}

#[test]
#[ignore = "needs nginx"]
fn nbf_is_enforced_and_cached_keys_outlast_a_failed_fetch() -> Result<()> {
    let mut ci = Ci::start()?;
    let now = jiff::Timestamp::now().as_second();
    let starting = |secs: i64| anyhow::Ok(ci.token(2 * HOUR_SECS, &format!(r#"{{"nbf": {}.5}}"#, now + secs).parse()?));
    let valid = starting(-5)?;
    let (code, error) = ci.whoami(&starting(HOUR_SECS)?)?;
    ensure!(code == Some(4) && error.contains("not valid before 2"), "{error}");
    ensure!(error.contains("$DROVER_ID_TOKEN") && !error.contains("authorized operator"), "{error}");
    assert_eq!(ci.whoami(&ci.token(600, &json!({"nbf": "tomorrow"})))?.0, Some(4));

    drop(ci.key_server.take());
    let header = BASE64.encode(json!({"alg": "RS256", "kid": "withdrawn"}).to_string());
    let withdrawn = format!("{header}.{}", valid.split_once('.').unwrap().1);
    wait_for("a failed fetch", || Ok(ci.whoami(&withdrawn)?.1.contains("cannot get the keys")))?;
    assert_eq!(ci.whoami(&valid)?.0, Some(0));
    Ok(())
}
