//! Signs commits with an SSH or OpenPGP key, as `git commit -S` does.

use std::path::Path;

use pgp::composed::{ArmorOptions, Deserializable as _, DetachedSignature, SignedSecretKey, SignedSecretSubKey};
use pgp::packet::SignatureType;
use pgp::types::{KeyDetails as _, Password};
use ssh_key::{HashAlg, LineEnding, PrivateKey};
use zeroize::Zeroizing;

use crate::error::{FetchError, invalid_credentials};

/// The signature namespace that Git uses.
const NAMESPACE: &str = "git";

pub(super) enum SigningKey {
    Ssh(Box<PrivateKey>),
    OpenPgp(Box<SignedSecretKey>, Password),
}

impl SigningKey {
    pub(super) fn load(folder: &Path) -> Result<Self, FetchError> {
        let (path, bytes, passphrase) = hub_credentials::signing_key(folder)?;
        let text = Zeroizing::new(String::from_utf8_lossy(&bytes).replace(['\r', '\u{feff}'], ""));
        let invalid = |reason: &str| invalid_credentials(&path, reason);
        if text.contains("BEGIN PGP PRIVATE KEY BLOCK") {
            let (key, _) = SignedSecretKey::from_armor_single(text.as_bytes())
                .map_err(|_| invalid("invalid OpenPGP key: export it with `gpg --export-secret-keys --armor`"))?;
            let password = passphrase.map_or_else(Password::empty, |text| Password::from(text.as_str()));
            return Ok(Self::OpenPgp(Box::new(key), password));
        }
        let key = PrivateKey::from_openssh(text.trim())
            .map_err(|_| invalid("no private key found: use one in OpenSSH format, or an armored OpenPGP key"))?;
        if key.is_encrypted() {
            return Err(invalid("SSH keys with a passphrase are not supported: remove it with `ssh-keygen -p -N ''`"));
        }
        Ok(Self::Ssh(Box::new(key)))
    }

    /// Returns an armored signature.
    pub(super) fn sign(&self, payload: &[u8]) -> Result<String, String> {
        match self {
            Self::Ssh(key) => {
                let signature = key.sign(NAMESPACE, HashAlg::Sha512, payload);
                let armored = signature.and_then(|signature| signature.to_pem(LineEnding::LF));
                armored.map_err(|error| format!("cannot sign with the SSH key ({error}): use an Ed25519 key"))
            }
            Self::OpenPgp(key, password) => {
                let newest = key.secret_subkeys.iter().filter(|subkey| may_sign(subkey));
                let signer: Box<&dyn pgp::types::SigningKey> =
                    match newest.max_by_key(|one| one.key.created_at().as_secs()) {
                        Some(subkey) => Box::new(&subkey.key),
                        None => Box::new(&key.primary_key),
                    };
                let signature = DetachedSignature::sign_binary_data(
                    &mut rand::rng(),
                    &signer,
                    password,
                    signer.hash_alg(),
                    payload,
                );
                signature.and_then(|signature| signature.to_armored_string(ArmorOptions::default())).map_err(|_| {
                    "cannot sign with the OpenPGP key: if it has a passphrase, put that in the file `passphrase` beside it"
                        .to_owned()
                })
            }
        }
    }
}

fn may_sign(subkey: &SignedSecretSubKey) -> bool {
    subkey.signatures.iter().any(|signature| signature.key_flags().sign())
        && subkey.signatures.iter().all(|signature| signature.typ() != Some(SignatureType::SubkeyRevocation))
}
