//! Resolves tags to digests, and reads manifests and small blobs.

use std::collections::BTreeMap;
use std::fmt;

use proto_model::Digest;
use reqwest::header::HeaderName;
use reqwest::{Method, StatusCode};
use serde::Deserialize;

use crate::{Client, Error, limits, response};

/// With the index types, a registry answers for a multi-platform image as a whole and not for one platform.
pub(crate) const MANIFEST_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
                              application/vnd.docker.distribution.manifest.list.v2+json, \
                              application/vnd.oci.image.manifest.v1+json, \
                              application/vnd.docker.distribution.manifest.v2+json";
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
const REFERRER_PAGES_MAX: usize = 32;
const CONTENT_DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

/// A valid `sha256:` digest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageDigest {
    hex: String,
}

impl ImageDigest {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let hex = text.strip_prefix("sha256:").filter(|hex| hex.len() == 64)?;
        hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f')).then(|| Self { hex: hex.to_owned() })
    }

    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self { hex: Digest::of(bytes).to_string() }
    }

    pub(crate) fn hex(&self) -> &str {
        &self.hex
    }
}

impl fmt::Display for ImageDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.hex)
    }
}

/// An image manifest or an index.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) layers: Option<Vec<Descriptor>>,
    pub(crate) manifests: Option<Vec<Descriptor>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Descriptor {
    pub(crate) media_type: String,
    pub(crate) artifact_type: Option<String>,
    pub(crate) digest: String,
    pub(crate) size: u64,
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

impl Descriptor {
    pub(crate) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.as_ref()?.get(name).map(String::as_str)
    }
}

impl Client<'_> {
    /// The digest of a valid tag. HEAD is tried first, because it does not count as a pull on Docker Hub.
    pub async fn digest(&mut self, tag: &str) -> Result<ImageDigest, Error> {
        let url = self.url(&format!("manifests/{tag}"))?;
        let missing = Error::NotFound(format!("{}:{tag}", self.repository));
        let head = self.request(Method::HEAD, &url, MANIFEST_TYPES).await?;
        if head.status() != StatusCode::METHOD_NOT_ALLOWED {
            let Some(head) = self.found(head).await? else { return Err(missing) };
            if let Some(digest) = response::header(head.headers(), CONTENT_DIGEST).and_then(ImageDigest::parse) {
                return Ok(digest);
            }
        }
        let answer = self.get(&url, MANIFEST_TYPES).await?.ok_or(missing)?;
        let body = response::bytes(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX).await?;
        // The digest of a proxy's sign-in page must not be committed.
        match serde_json::from_slice(&body) {
            Ok(Manifest { layers: Some(_), .. } | Manifest { manifests: Some(_), .. }) => Ok(ImageDigest::of(&body)),
            _ => Err(response::invalid(&url, format!("sent something other than a manifest for tag {tag}"))),
        }
    }

    /// An absent manifest is empty.
    pub(crate) async fn manifest(&mut self, reference: &str) -> Result<Manifest, Error> {
        let url = self.url(&format!("manifests/{reference}"))?;
        match self.get(&url, MANIFEST_TYPES).await? {
            Some(answer) => response::json(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX, "a manifest").await,
            None => Ok(Manifest::default()),
        }
    }

    /// The manifests that refer to an image, from the referrers API or else from the tag that stands in for it.
    pub(crate) async fn referrers(&mut self, image: &ImageDigest) -> Result<Vec<Descriptor>, Error> {
        let mut url = self.url(&format!("referrers/{image}"))?;
        let answer = self.request(Method::GET, &url, INDEX_TYPE).await?;
        // Registries without the API answer with any of these.
        let answer =
            if matches!(answer.status().as_u16(), 400 | 405 | 406) { None } else { self.found(answer).await? };
        let Some(mut answer) = answer else {
            return Ok(self.manifest(&format!("sha256-{}", image.hex)).await?.manifests.unwrap_or_default());
        };
        let mut referrers = Vec::new();
        for _ in 0..REFERRER_PAGES_MAX {
            let next = self.next_page(&url, &answer)?;
            let index: Manifest =
                response::json(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX, "a list of referrers").await?;
            referrers.extend(index.manifests.into_iter().flatten());
            let Some(next) = next else { break };
            let page = self.get(&next, INDEX_TYPE).await?;
            answer =
                page.ok_or_else(|| response::invalid(&next, "links to a page of referrers that does not exist"))?;
            url = next;
        }
        Ok(referrers)
    }

    /// `None` if the blob is absent or too large to be a signature.
    pub(crate) async fn blob(&mut self, layer: &Descriptor) -> Result<Option<Vec<u8>>, Error> {
        let max = limits::REGISTRY_DOCUMENT_BYTES_MAX;
        let Some(digest) = ImageDigest::parse(&layer.digest).filter(|_| layer.size <= max as u64) else {
            return Ok(None);
        };
        let url = self.url(&format!("blobs/{digest}"))?;
        match self.get(&url, "*/*").await? {
            Some(answer) => response::bytes(answer, max).await.map(Some),
            None => Ok(None),
        }
    }
}
