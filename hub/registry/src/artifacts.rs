//! Downloads an artifact whose content is one archive, as `flux push artifact` writes it.

use crate::manifests::{Descriptor, MANIFEST_TYPES, Manifest};
use crate::{Client, Error, ImageDigest, limits, response};

impl Client<'_> {
    /// The digest of the manifest and the first layer, both verified. `reference` is a valid tag or digest.
    pub async fn artifact(&mut self, reference: &str) -> Result<(ImageDigest, Vec<u8>), Error> {
        let name = format!("{}:{reference}", self.repository);
        let url = self.url(&format!("manifests/{reference}"))?;
        let invalid = |problem: &str| response::invalid(&url, format!("has {name} {problem}"));
        let answer = self.get(&url, MANIFEST_TYPES).await?.ok_or_else(|| Error::NotFound(name.clone()))?;
        let body = response::bytes(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX).await?;
        let digest = ImageDigest::of(&body);
        let layers = serde_json::from_slice::<Manifest>(&body).unwrap_or_default().layers.unwrap_or_default();
        // Leaving out a second archive could leave out objects.
        let is_archive = |layer: &Descriptor| layer.media_type.contains("tar");
        let first = layers.split_first().filter(|(_, others)| !others.iter().any(is_archive));
        let expected = first.and_then(|(layer, _)| ImageDigest::parse(&layer.digest)).ok_or_else(|| {
            invalid("as something other than one archive; push a folder, as `flux push artifact` does")
        })?;
        let blob = self.url(&format!("blobs/{expected}"))?;
        let answer = self.get(&blob, "*/*").await?.ok_or_else(|| invalid("without its layer; push it again"))?;
        let layer = response::bytes(answer, limits::ARTIFACT_BYTES_MAX).await?;
        if ImageDigest::of(&layer) != expected || ImageDigest::parse(reference).is_some_and(|asked| asked != digest) {
            return Err(invalid("with content that does not match its digest; push it again"));
        }
        Ok((digest, layer))
    }
}
