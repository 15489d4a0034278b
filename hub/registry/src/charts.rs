//! Reads the index of a chart repository, and the digest of an OCI chart's archive.

use crate::manifests::{MANIFEST_TYPES, Manifest};
use crate::{Client, Error, ImageDigest, limits, response};

/// Helm before 3.7 wrote the second type.
const ARCHIVE_TYPES: [&str; 2] = ["application/vnd.cncf.helm.chart.content.v1.tar+gzip", "application/tar+gzip"];

impl Client<'_> {
    /// The content of `index.yaml`, for a client from [`Self::for_index`].
    pub async fn index(&mut self) -> Result<Vec<u8>, Error> {
        let url = self.url("index.yaml")?;
        let missing = || response::invalid(&url, format!("has no {}; check the repository's URL", url.path()));
        let answer = self.get_with_login(&url).await?.ok_or_else(missing)?;
        response::bytes(answer, limits::CHART_INDEX_BYTES_MAX).await
    }

    /// The digest that `drover.lock` pins for the chart with this manifest. The manifest is verified, so its signature
    /// covers the result.
    pub async fn chart_archive(&mut self, tag: &str, manifest: &ImageDigest) -> Result<ImageDigest, Error> {
        let (name, url) = (format!("{}:{tag}", self.repository), self.url(&format!("manifests/{manifest}"))?);
        let invalid = |problem: &str| response::invalid(&url, format!("has {name} {problem}"));
        let answer = self.get(&url, MANIFEST_TYPES).await?.ok_or_else(|| Error::NotFound(name.clone()))?;
        let body = response::bytes(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX).await?;
        if ImageDigest::of(&body) != *manifest {
            return Err(invalid("with content that does not match its digest; push it again"));
        }
        let mut layers = serde_json::from_slice::<Manifest>(&body).unwrap_or_default().layers.unwrap_or_default();
        layers.retain(|layer| ARCHIVE_TYPES.contains(&layer.media_type.as_str()));
        let max = limits::FILE_BYTES_MAX;
        match &layers[..] {
            [layer] if layer.size > max as u64 => {
                Err(invalid(&format!("with {} bytes; the limit is {max}", layer.size)))
            }
            [layer] => {
                ImageDigest::parse(&layer.digest).ok_or_else(|| invalid("without a SHA-256 digest; push it again"))
            }
            _ => Err(invalid("as something other than a Helm chart; push it with `helm push`")),
        }
    }
}
