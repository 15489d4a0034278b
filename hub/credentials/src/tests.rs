//! Tests each layout of credentials, and its errors.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use hub_desired::limits;

use super::*;

fn put(path: &Path, text: &str, mode: u32) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

fn login(found: Result<Credentials, Error>) -> String {
    found.map_or_else(|error| error.to_string(), |found| found.login.unwrap().header().to_string())
}

fn error(found: Result<Credentials, Error>) -> String {
    found.err().unwrap().to_string()
}

#[test]
fn loads_a_token_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    let load = |text: &str, mode: u32| {
        put(&path, text, mode);
        Credentials::load(&path)
    };
    // `x-access-token:tok` and `me:to:k`.
    assert_eq!(login(load("tok\n", 0o600)), "Basic eC1hY2Nlc3MtdG9rZW46dG9r");
    assert_eq!(login(load("me:to:k", 0o640)), "Basic bWU6dG86aw==");
    assert!(error(load("tok", 0o644)).contains("chmod"));
    assert!(load("\n", 0o600).is_err() && load(":x", 0o600).is_err());
    let long = error(load(&"x".repeat(limits::CREDENTIAL_BYTES_MAX + 1), 0o600));
    assert!(long.contains("too large") && !long.contains("xxx"), "{long}");
    assert!(error(Credentials::load(&dir.path().join("absent"))).contains("no such"));
}

/// Loads a folder with the given private and world-readable files.
fn folder(private: &[(&str, &str)], public: &[(&str, &str)]) -> Result<Credentials, Error> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in private {
        put(&dir.path().join(name), text, 0o600);
    }
    for (name, text) in public {
        put(&dir.path().join(name), text, 0o644);
    }
    Credentials::load(dir.path())
}

#[test]
fn loads_a_mounted_secret_folder() {
    assert_eq!(login(folder(&[("token", "tok")], &[])), "Basic eC1hY2Nlc3MtdG9rZW46dG9r");
    assert_eq!(login(folder(&[("token", "to:k")], &[("username", "me\n")])), "Basic bWU6dG86aw==");
    assert_eq!(login(folder(&[("password", "to:k\n")], &[("username", "me")])), "Basic bWU6dG86aw==");
    assert_eq!(login(folder(&[("bearerToken", "tok"), ("webhook", "other")], &[])), "Bearer tok");
    for (private, expected) in [
        (&[][..], "none of token"),
        (&[("password", "x")], "no username"),
        (&[("token", "x"), ("bearerToken", "x")], "more than one of token"),
        (&[("client.key", "x")], "client.pem"),
        (&[("tls.crt", "x")], "client.key"),
        (&[("tls.crt", "x"), ("tls.key", "y")], "no certificate"),
        (&[("ca.crt", "x")], "no certificate"),
        (&[("ca.crt", "x"), ("ca.pem", "x")], "more than one of ca.pem"),
        (&[("identity", "x")], "no private key"),
    ] {
        let error = error(folder(private, &[]));
        assert!(error.contains(expected), "{error}");
    }
    assert!(error(folder(&[], &[("token", "x")])).contains("chmod"));
    assert!(folder(&[("webhook", "x")], &[]).is_ok_and(|found| found.login.is_none()));
}

#[test]
fn normalizes_private_keys_and_rejects_encrypted_ones() {
    let rsa = "-----BEGIN RSA PRIVATE KEY-----\r\nabc\r\n-----END RSA PRIVATE KEY-----";
    let found = folder(&[("ssh-privatekey", rsa), ("password", "of the key")], &[("known_hosts", "h k")]).unwrap();
    assert_eq!(
        found.ssh_key.unwrap().as_slice(),
        rsa.replace('\r', "").as_bytes().iter().chain(b"\n").copied().collect::<Vec<_>>()
    );
    assert!(found.known_hosts.is_some() && found.login.is_none());
    let encrypted =
        "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: x\n\nabc\n-----END RSA PRIVATE KEY-----\n";
    assert!(error(folder(&[("identity", encrypted)], &[])).contains("ssh-keygen -p"));
    assert!(error(folder(&[("identity", include_str!("../../git/tests/keys/sealed"))], &[])).contains("ssh-keygen -p"));
    assert!(folder(&[("identity", include_str!("../../git/tests/keys/signer"))], &[]).is_ok());
}

#[test]
fn loads_chart_repository_credentials() {
    let dir = tempfile::tempdir().unwrap();
    let error = |name: &str| access(dir.path(), name).err().unwrap().to_string();
    let missing = error("charts");
    assert!(missing.contains("charts") && missing.contains("no such folder"), "{missing}");
    let folder = dir.path().join("charts");
    fs::create_dir(&folder).unwrap();
    assert!(error("../charts").contains("invalid credentials name"));
    put(&folder.join("identity"), include_str!("../../git/tests/keys/signer"), 0o600);
    assert!(error("charts").contains("chart repositories accept only these"));
    put(&folder.join("token"), "tok", 0o644);
    assert!(error("charts").contains("chmod"));
    put(&folder.join("token"), "tok", 0o600);
    let found = access(dir.path(), "charts").unwrap();
    assert_eq!((found.name.as_str(), found.login.unwrap().secret()), ("charts", "tok"));
    assert!(found.location.ends_with("/charts") && found.ca_certificates.is_none() && found.client_identity.is_none());
}

#[test]
fn validates_credentials_names() {
    assert_eq!(folder_of(Some(Path::new("/c")), "gitea-1.x"), Ok(PathBuf::from("/c/gitea-1.x")));
    for name in ["", ".", "..", "..data", "a/b", "a b", "/etc"] {
        assert!(folder_of(Some(Path::new("/c")), name).is_err(), "{name:?}");
    }
}

#[test]
fn only_named_credentials_need_a_directory() {
    assert!(optional_access(None, None).unwrap().login.is_none());
    let expected = "credentials metrics: drover-hub was started without --credentials-dir: pass it";
    assert_eq!(optional_access(None, Some("metrics")).err().unwrap().to_string(), expected);
}
