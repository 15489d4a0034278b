//! Keeps the identity's files in a Secret instead of the state directory.
//!
//! Files are read and written in memory, and [`SecretFiles::flush`] stores them in one request.
//!
//! **Invariant:** a new key is stored before the hub sees it, and no spoke overwrites another's key. Every later write
//! may be lost in a crash, because the hub repeats a join or a renewal for the same key. A failed write therefore does
//! not keep the spoke from its hub, which may have to repair the webhook that rejects the Secret.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use proto_model::join::{ENROLLMENT_FILE, KEY_FILE};
use spoke_core::port::{Failure, Reason};
use spoke_kube::IdentitySecret;

const SECRET: &str = "Secret drover-system/drover-identity";

/// The identity Secret or its content cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    #[error("RBAC denies access to the spoke's identity: {0}; grant get, create and patch on Secrets in drover-system")]
    Forbidden(Failure),
    #[error("cannot use {SECRET}: {0}")]
    Api(Failure),
    #[error("{SECRET} now holds another spoke's key; stop this spoke, or restart it to use that identity")]
    OtherKey,
    #[error(
        "{file} in {SECRET} is corrupt ({reason}); restore the Secret, or delete it, run `drover cluster replace` and \
         join again"
    )]
    Corrupt { file: String, reason: String },
    #[error("{SECRET} belongs to cluster {found}, not {wanted}; pass --cluster {found}, or delete it and join again")]
    OtherCluster { found: String, wanted: String },
    #[error(
        "{SECRET} is enrolled with a different hub than the one that issued the token; remove the token, or delete \
         the Secret to join that hub"
    )]
    OtherHub,
    #[error(
        "the spoke has no identity in {SECRET} and no join token; run `drover cluster join`, or put a token from \
         `drover cluster join-token` in Secret drover-system/drover-join"
    )]
    NoToken,
}

impl From<Failure> for SecretError {
    fn from(failure: Failure) -> Self {
        let is_rbac = failure.reason == Reason::Forbidden && failure.message.contains(" cannot ");
        if is_rbac { Self::Forbidden(failure) } else { Self::Api(failure) }
    }
}

/// The files of one identity. Clones share them.
#[derive(Clone)]
pub(crate) struct SecretFiles {
    secret: IdentitySecret,
    state: Arc<Mutex<State>>,
}

struct State {
    files: BTreeMap<String, Vec<u8>>,
    /// The key that the Secret had when it was loaded.
    loaded_key: Option<Vec<u8>>,
    is_dirty: bool,
}

impl fmt::Debug for SecretFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecretFiles").finish_non_exhaustive()
    }
}

impl SecretFiles {
    pub(crate) async fn load(secret: &IdentitySecret) -> Result<Self, SecretError> {
        let files = secret.read().await?.map(|stored| stored.files).unwrap_or_default();
        let state = State { loaded_key: files.get(KEY_FILE).cloned(), files, is_dirty: false };
        Ok(Self { secret: secret.clone(), state: Arc::new(Mutex::new(state)) })
    }

    pub(crate) fn is_enrolled(&self) -> bool {
        self.state.lock().files.contains_key(ENROLLMENT_FILE)
    }

    pub(crate) fn has_key(&self) -> bool {
        self.state.lock().files.contains_key(KEY_FILE)
    }

    pub(crate) fn read(&self, name: &str) -> Option<Vec<u8>> {
        self.state.lock().files.get(name).cloned()
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state.lock();
        state.files.insert(name.to_owned(), bytes.to_vec());
        state.is_dirty = true;
    }

    /// Adds a file that is already in the Secret.
    pub(crate) fn remember(&self, name: &str, bytes: Vec<u8>) {
        self.state.lock().files.insert(name.to_owned(), bytes);
    }

    /// Stores the files if any has changed. Recreates a Secret that was deleted.
    pub(crate) async fn flush(&self) -> Result<(), SecretError> {
        let (files, loaded_key) = {
            let state = self.state.lock();
            if !state.is_dirty {
                return Ok(());
            }
            (state.files.clone(), state.loaded_key.clone())
        };
        // Reading first also settles an earlier write whose response was lost.
        let stored = self.secret.read().await?;
        let stored_key = stored.as_ref().and_then(|stored| stored.files.get(KEY_FILE));
        if stored_key.is_some_and(|key| Some(key) != files.get(KEY_FILE) && Some(key) != loaded_key.as_ref()) {
            return Err(SecretError::OtherKey);
        }
        self.secret.write(&files, stored.as_ref().map(|stored| stored.resource_version.as_str())).await?;
        let mut state = self.state.lock();
        state.is_dirty = state.files != files;
        Ok(())
    }
}
