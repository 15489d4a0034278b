//! Fetches remote charts and caches them on disk, by the digest that `drover.lock` pins.

mod eviction;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs};

use hub_desired::desired::lock::{LOCK_FILE, Origin};
use hub_desired::source::credentials::Access;
use proto_model::Digest;

use crate::exec::Programs;
use crate::limits;

/// Looks up credentials by name. An error names the invalid file and the next step.
type CredentialsLookup = dyn Fn(&str) -> Result<Access, String> + Send + Sync;

#[derive(Clone, Default)]
pub struct ChartCache {
    /// `None` disables caching.
    folder: Option<PathBuf>,
    /// `None` if no credentials directory is configured.
    credentials: Option<Arc<CredentialsLookup>>,
}

impl fmt::Debug for ChartCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChartCache").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl ChartCache {
    /// Caches charts in `folder`, which is created on first use.
    #[must_use]
    pub fn in_folder(folder: impl Into<PathBuf>) -> Self {
        Self { folder: Some(folder.into()), ..Self::default() }
    }

    /// Sets the credentials lookup. It is called for every fetch, so rotated credentials take effect.
    #[must_use]
    pub fn with_credentials(self, find: impl Fn(&str) -> Result<Access, String> + Send + Sync + 'static) -> Self {
        Self { credentials: Some(Arc::new(find)), ..self }
    }

    /// Downloads a chart's archive with the named credentials, bypassing the cache. Blocks.
    pub fn fetch(&self, programs: &Programs, origin: &Origin, credentials: Option<&str>) -> Result<Vec<u8>, String> {
        let fetched = credentials.map(|name| self.access(name, origin)).transpose();
        let fetched = fetched.and_then(|access| programs.pull(origin, access.as_ref()));
        fetched.map_err(|reason| format!("{} cannot be fetched: {reason}", origin.describe()))
    }

    fn access(&self, name: &str, origin: &Origin) -> Result<Access, String> {
        let access = self.credentials(name)?;
        match &origin.oci {
            Some(oci) => access.for_repository(&format!("{}/{}", oci.trim_end_matches('/'), origin.chart)),
            None => Ok(access),
        }
    }

    pub(crate) fn credentials(&self, name: &str) -> Result<Access, String> {
        let find = self.credentials.as_ref().ok_or_else(|| {
            format!("credentials {name} are required; pass --credentials-dir DIR, where DIR has a folder of that name")
        })?;
        find(name)
    }

    /// A chart's archive, from the cache or downloaded and verified against `digest`. Blocks.
    pub fn get(
        &self,
        programs: &Programs,
        origin: &Origin,
        credentials: Option<&str>,
        digest: &Digest,
    ) -> Result<Arc<[u8]>, String> {
        let cached = self.path(digest);
        if let Some(bytes) = cached.as_ref().and_then(|path| fs::read(path).ok())
            && Digest::of(&bytes) == *digest
        {
            cached.iter().for_each(|path| eviction::touch(path));
            return Ok(bytes.into());
        }
        let bytes = self.fetch(programs, origin, credentials)?;
        let actual = Digest::of(&bytes);
        if actual != *digest {
            let chart = origin.describe();
            return Err(format!(
                "{chart} does not match the digest in {LOCK_FILE}: got sha256:{actual}, expected \
                     sha256:{digest}. This version was republished; review it, then run `drover lock --update`"
            ));
        }
        if let Some(path) = cached {
            // A failed write only means that the chart is fetched again.
            let _ = write_atomically(&path, &bytes).map(|()| eviction::evict(&path, limits::CHART_CACHE_BYTES_MAX));
        }
        Ok(bytes.into())
    }

    pub(crate) fn is_cached(&self, digest: &Digest) -> bool {
        self.path(digest).is_some_and(|path| path.is_file())
    }

    fn path(&self, digest: &Digest) -> Option<PathBuf> {
        Some(self.folder.as_ref()?.join(format!("{digest}.tgz")))
    }
}

/// Writes the file atomically, so that the cache never has a partial archive.
fn write_atomically(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    file.write_all(bytes)?;
    file.persist(path)?;
    Ok(())
}
