//! The spoke's own age key, which is stored with its identity.
//!
//! **Invariant:** the key is used and reported only once it is durable, because files get encrypted for it.

use age::secrecy::ExposeSecret as _;
use proto_model::join::AGE_KEY_FILE;
use proto_sops::KeyRing;
use spoke_kube::IdentitySecret;

use crate::identity::secret::SecretError;
use crate::identity::state_dir::{DirError, StateDir};

/// A file in the format of `age-keygen`.
#[allow(deprecated, reason = "post-quantum keys need sops 3.12, and add 4 KiB to a file for each cluster")]
fn generate() -> Vec<u8> {
    let key = age::x25519::Identity::generate();
    format!("# public key: {}\n{}\n", key.to_public(), key.to_string().expose_secret()).into_bytes()
}

fn parse(file: &[u8]) -> Result<KeyRing, String> {
    KeyRing::parse(&String::from_utf8_lossy(file)).map_err(|error| error.to_string())
}

/// Loads the key from the state directory, or generates it there.
pub(crate) fn in_dir(dir: &StateDir) -> Result<KeyRing, DirError> {
    let file = match dir.read_local(AGE_KEY_FILE)? {
        Some(file) => file,
        None => {
            let file = generate();
            dir.write_local(AGE_KEY_FILE, &file)?;
            file
        }
    };
    parse(&file).map_err(|reason| dir.corrupt(AGE_KEY_FILE, reason))
}

/// Loads the key from the identity Secret, or adds it: `carried_over` from the state directory, or a new one. Of two
/// spokes that do so at once, one gets a conflict and loads the other's key on its next attempt. Returns `None` while
/// the Secret does not exist.
pub(crate) async fn in_secret(
    secret: &IdentitySecret,
    carried_over: Option<&[u8]>,
) -> Result<Option<(KeyRing, Vec<u8>)>, SecretError> {
    let Some(mut stored) = secret.read().await? else { return Ok(None) };
    let file = match stored.files.remove(AGE_KEY_FILE) {
        Some(file) => file,
        None => {
            let file = carried_over.map_or_else(generate, <[u8]>::to_vec);
            secret.write(&[(AGE_KEY_FILE.to_owned(), file.clone())].into(), Some(&stored.resource_version)).await?;
            file
        }
    };
    let ring = parse(&file).map_err(|reason| SecretError::Corrupt { file: AGE_KEY_FILE.into(), reason })?;
    Ok(Some((ring, file)))
}
