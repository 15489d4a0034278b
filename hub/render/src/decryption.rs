//! Says how a rendering treats files that SOPS encrypted, and loads a source's age keys.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use proto_sops::KeyRing;
use zeroize::Zeroizing;

/// The path and content of each key file.
type KeyFiles = Vec<(PathBuf, Zeroizing<Vec<u8>>)>;

/// Looks up key files by the name of their credentials. An error names the invalid file and the next step.
type KeyLookup = dyn Fn(&str) -> Result<KeyFiles, String> + Send + Sync;

/// The age keys of all sources. The default has none.
#[derive(Clone, Default)]
pub struct DecryptionKeys(Option<Arc<KeyLookup>>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Decryption<'a> {
    /// Decrypt with the key that the input names.
    Keys(&'a DecryptionKeys),
    /// Use placeholders. The result must never reach a cluster.
    Placeholders,
}

impl DecryptionKeys {
    /// `find` is called for every rendering, so a corrected or rotated key takes effect without a restart.
    #[must_use]
    pub fn new(find: impl Fn(&str) -> Result<KeyFiles, String> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(find)))
    }

    pub(crate) fn load(&self, name: &str) -> Result<KeyRing, String> {
        let find = self
            .0
            .as_ref()
            .ok_or("start drover-hub with --credentials-dir DIR, where DIR has a folder of that name")?;
        let mut ring = KeyRing::default();
        for (path, bytes) in find(name)? {
            let keys = KeyRing::parse(&String::from_utf8_lossy(&bytes));
            ring.extend(&keys.map_err(|error| format!("{}: {error}", path.display()))?);
        }
        Ok(ring)
    }
}

impl fmt::Debug for DecryptionKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecryptionKeys").finish_non_exhaustive()
    }
}
