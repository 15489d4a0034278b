//! Commits signed with OpenPGP, checked by Git and by the source's own verification.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use hub_git::Signers;
use pgp::composed::{ArmorOptions, KeyType, SecretKeyParamsBuilder, SubkeyParamsBuilder};

use super::*;
use crate::common::fetch;

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn put(folder: &Path, name: &str, text: &str) {
    fs::write(folder.join(name), text).unwrap();
    fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600)).unwrap();
}

/// A repository whose head Drover has signed, and the folder of the key, with its public half in `public.asc`.
async fn sign_with_a_subkey() -> (Repo, tempfile::TempDir) {
    let (repo, dir) = (fleet(), tempfile::tempdir().unwrap());
    let mut subkey = SubkeyParamsBuilder::default();
    subkey.key_type(KeyType::Ed25519Legacy).can_sign(true).passphrase(Some("open sesame".to_owned()));
    let mut params = SecretKeyParamsBuilder::default();
    params.key_type(KeyType::Ed25519Legacy).can_certify(true).primary_user_id("Drover <drover@localhost>".into());
    // The default derivation of the passphrase's key takes seconds in a debug build.
    let pgp::types::S2kParams::Cfb { sym_alg, iv, .. } =
        pgp::types::S2kParams::new_default(&mut rand::rng(), pgp::types::KeyVersion::V4)
    else {
        panic!("another default for v4 keys")
    };
    let s2k = pgp::types::StringToKey::new_iterated(&mut rand::rng(), pgp::crypto::hash::HashAlgorithm::Sha256, 96);
    subkey.s2k(Some(pgp::types::S2kParams::Cfb { sym_alg, s2k, iv }));
    let key = params.subkey(subkey.build().unwrap()).build().unwrap().generate(&mut rand::rng()).unwrap();
    let public = key.to_public_key().to_armored_string(ArmorOptions::default()).unwrap();
    put(dir.path(), "git.asc", &key.to_armored_string(ArmorOptions::default()).unwrap());
    put(dir.path(), "public.asc", &public);
    let mut mirror = Mirror::main(&repo);
    let write = WriteOptions { signing_key: Some(dir.path().to_owned()), ..WriteOptions::default() };

    assert_fails(&update(&mirror.source, "1.1.0", &write).await, "`passphrase`");
    put(dir.path(), "passphrase", "open sesame\n");
    assert_eq!(update(&mirror.source, "1.1.0", &write).await, Outcome::Committed { commit: repo.head() });
    mirror.source.signers = Some(Signers::Keys(vec![public]));
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, repo.head());
    (repo, dir)
}

#[tokio::test]
async fn an_openpgp_subkey_with_a_passphrase_signs() {
    sign_with_a_subkey().await;
}

#[tokio::test]
#[ignore = "needs GnuPG"]
async fn gnupg_accepts_the_signature_of_a_subkey() {
    let (repo, dir) = sign_with_a_subkey().await;
    put(dir.path(), "gpg.conf", "no-autostart\n");
    run(Command::new("gpg").env("GNUPGHOME", dir.path()).arg("--import").arg(dir.path().join("public.asc")));
    let mut verify = Command::new("git");
    verify.env("GNUPGHOME", dir.path()).env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(repo.path());
    run(verify.args(["verify-commit", "HEAD"]));
}
