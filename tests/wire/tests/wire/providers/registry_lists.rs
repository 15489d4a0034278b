//! Reads lists of tags and referrers from registries that page them in different ways.

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::credentials::Access;
use hub_registry::{ImageDigest, Session};
use rcgen::{KeyPair, SigningKey as _};
use serde_json::json;
use tests_wire::receiver::{Received, Receiver};
use tests_wire::registry::{Answer, digest};

use super::registry_logins::client;
use super::{ok, status, with_header};

#[derive(Clone, Copy, Debug)]
enum Paging {
    /// The minimum of the OCI distribution specification.
    WithoutLinks,
    /// Its links lack the name of the virtual repository (RTFACT-18971).
    Artifactory,
    /// Refuses a `last` that is not from its own link.
    Cursors,
    AllAtOnce,
    IgnoresLast,
    LosesPages,
}

fn tags(count: usize) -> Vec<String> {
    (1_000..1_000 + count).map(|minor| format!("1.{minor}.0")).collect()
}

fn list(request: &Received, paging: Paging, all: &[String]) -> Answer {
    let (size, last) = (request.parameters("n").concat().parse().unwrap(), request.parameters("last").concat());
    let after = match paging {
        _ if !request.path.starts_with("/v2/acme/web/tags/list?") => return status(404),
        Paging::AllAtOnce => return ok(&json!({"tags": all})),
        _ if last.is_empty() => "",
        Paging::IgnoresLast => "",
        Paging::LosesPages => return status(404),
        Paging::Cursors if !last.starts_with('~') => return status(405),
        _ => last.trim_start_matches('~'),
    };
    let page: Vec<&String> = all.iter().filter(|tag| tag.as_str() > after).take(size).collect();
    let answer = ok(&json!({"tags": page}));
    let link = match (paging, page.last().filter(|tag| Some(**tag) != all.last())) {
        (Paging::Artifactory, Some(tag)) => format!("/v2/web/tags/list?n={size}&last={tag}"),
        (Paging::Cursors | Paging::LosesPages, Some(tag)) => format!("/v2/acme/web/tags/list?n={size}&last=~{tag}"),
        _ => return answer,
    };
    with_header(answer, &format!("link: <{link}>; rel=\"next\""))
}

async fn read(paging: Paging, count: usize, is_redirected: bool) -> Result<Vec<String>> {
    let registry = Receiver::serve(move |request| list(request, paging, &tags(count)))?;
    let url = registry.url();
    let gateway =
        Receiver::serve(move |request| with_header(status(307), &format!("location: {url}{}", request.path)))?;
    let first = if is_redirected { &gateway } else { &registry };
    Ok(client(first, Access::default(), &mut Session::default())?.tags().await?)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn list_of_tags_is_complete_or_an_error() -> Result<()> {
    for paging in [Paging::WithoutLinks, Paging::Artifactory, Paging::Cursors, Paging::AllAtOnce] {
        for (count, is_redirected) in [(999, false), (1_000, false), (1_200, false), (2_000, false), (2_001, true)] {
            let found = read(paging, count, is_redirected).await?;
            ensure!(found == tags(count), "{paging:?}: {} of {count} tags", found.len());
        }
    }
    for paging in [Paging::IgnoresLast, Paging::LosesPages] {
        let error = read(paging, 1_200, false).await.unwrap_err();
        ensure!(error.to_string().contains("the list is incomplete"), "{paging:?}: {error}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn signature_on_the_second_page_of_referrers_counts() -> Result<()> {
    const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
    let (key, image) = (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, ImageDigest::of(b"image"));
    let subject = json!({"digest": {"sha256": image.to_string().replace("sha256:", "")}});
    let statement = json!({"predicateType": "https://sigstore.dev/cosign/sign/v1", "subject": [subject]}).to_string();
    let signature =
        key.sign(format!("DSSEv1 28 application/vnd.in-toto+json {} {statement}", statement.len()).as_bytes())?;
    let envelope = json!({"payload": STANDARD.encode(statement), "signatures": [{"sig": STANDARD.encode(signature)}]});
    let registry = Receiver::serve(move |request| {
        let index = |kind: &str| ok(&json!({"manifests": [{"artifactType": kind, "digest": digest(kind)}]}));
        match &request.path {
            path if path.ends_with("?page=2") => index(BUNDLE),
            path if path.contains("/referrers/") => {
                with_header(index("application/spdx+json"), &format!("link: <{path}?page=2>; rel=\"next\""))
            }
            path if path.ends_with(&digest(BUNDLE)) => {
                ok(&json!({"layers": [{"mediaType": BUNDLE, "digest": digest("")}]}))
            }
            path if path.contains("/blobs/") => ok(&json!({"dsseEnvelope": envelope})),
            _ => status(404),
        }
    })?;
    let public = key.public_key_pem().parse().map_err(anyhow::Error::msg)?;
    ensure!(client(&registry, Access::default(), &mut Session::default())?.is_signed(&image, &public).await?);
    Ok(())
}
