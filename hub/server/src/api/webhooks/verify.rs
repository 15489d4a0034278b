//! Verifies the webhook signatures and passwords of Git servers, without I/O.

use aws_lc_rs::{constant_time, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::HeaderMap;
use zeroize::Zeroizing;

/// Prefix of a GitLab signing token, which follows the Standard Webhooks specification.
const SIGNING_TOKEN: &str = "whsec_";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Provider {
    Github,
    Gitlab,
    /// Gitea and Forgejo.
    Gitea,
    /// Bitbucket Cloud and Data Center.
    Bitbucket,
    /// Azure DevOps Services and Server.
    AzureDevops,
    /// Any container registry.
    Registry,
}

impl Provider {
    pub(super) fn of(name: &str) -> Option<Self> {
        [Self::Github, Self::Gitlab, Self::Gitea, Self::Bitbucket, Self::AzureDevops, Self::Registry]
            .into_iter()
            .find(|one| one.name() == name)
    }

    /// The value used in the URL path and in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Github => "github",
            Self::Gitlab => "gitlab",
            Self::Gitea => "gitea",
            Self::Bitbucket => "bitbucket",
            Self::AzureDevops => "azure-devops",
            Self::Registry => "registry",
        }
    }
}

/// The credential that a request carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Signature {
    /// HMAC-SHA256 of the body.
    Body(Vec<u8>),
    /// The secret itself.
    Plain(Zeroizing<String>),
    /// HMAC-SHA256 of id, timestamp and body.
    Standard {
        /// `id.timestamp.`, which is signed before the body.
        prefix: String,
        /// Candidate signatures; one must match.
        tags: Vec<Vec<u8>>,
    },
}

impl Signature {
    /// `None` if the headers contain no well-formed signature.
    pub(super) fn of(provider: Provider, headers: &HeaderMap) -> Option<Self> {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let hex = |text: &str| hex::decode(text.trim()).ok().map(Self::Body);
        match provider {
            Provider::Github => hex(text("x-hub-signature-256")?.strip_prefix("sha256=")?),
            Provider::Gitea => hex(text("x-gitea-signature").or_else(|| text("x-forgejo-signature"))?),
            Provider::Bitbucket => hex(text("x-hub-signature")?.strip_prefix("sha256=")?),
            // Azure DevOps does not sign. The user name is ignored.
            Provider::AzureDevops => {
                let (scheme, encoded) = text("authorization")?.split_once(' ')?;
                let pair = Zeroizing::new(STANDARD.decode(encoded.trim()).ok()?);
                let (_, password) = str::from_utf8(&pair).ok()?.split_once(':')?;
                scheme.eq_ignore_ascii_case("basic").then(|| Self::Plain(password.to_owned().into()))
            }
            // Package events of GitHub and Gitea are signed. Harbor sends its configured header as it is.
            Provider::Registry => [Provider::Github, Provider::Gitea, Provider::AzureDevops]
                .into_iter()
                .find_map(|provider| Self::of(provider, headers))
                .or_else(|| {
                    let value = text("authorization")?;
                    let bearer = value.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
                    Some(Self::Plain(bearer.map_or(value, |(_, token)| token).trim().to_owned().into()))
                }),
            Provider::Gitlab => match text("webhook-signature") {
                Some(all) => {
                    let prefix = format!("{}.{}.", text("webhook-id")?, text("webhook-timestamp")?);
                    let tags = all.split(' ').filter_map(|one| STANDARD.decode(one.strip_prefix("v1,")?).ok());
                    Some(Self::Standard { prefix, tags: tags.collect() })
                }
                None => text("x-gitlab-token").map(|token| Self::Plain(token.to_owned().into())),
            },
        }
    }

    /// Whether the sender knows `secret`. Compares in constant time.
    pub(super) fn verify(&self, secret: &str, body: &[u8]) -> bool {
        // Anyone can sign with an empty secret.
        if secret.is_empty() {
            return false;
        }
        let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        match self {
            Self::Body(tag) => hmac::verify(&key(secret.as_bytes()), body, tag).is_ok(),
            Self::Plain(token) => {
                !secret.starts_with(SIGNING_TOKEN)
                    && constant_time::verify_slices_are_equal(token.as_bytes(), secret.as_bytes()).is_ok()
            }
            Self::Standard { prefix, tags } => {
                let bytes = secret.strip_prefix(SIGNING_TOKEN).and_then(|rest| STANDARD.decode(rest).ok());
                let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()).map(Zeroizing::new) else { return false };
                let mut signed = hmac::Context::with_key(&key(&bytes));
                signed.update(prefix.as_bytes());
                signed.update(body);
                let signed = signed.sign();
                tags.iter().any(|tag| constant_time::verify_slices_are_equal(tag, signed.as_ref()).is_ok())
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn signature(provider: Provider, headers: &[(&'static str, &str)]) -> Option<Signature> {
        let headers: HeaderMap =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        Signature::of(provider, &headers)
    }

    #[test]
    fn accepts_githubs_documented_example() {
        let tag = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let signature = signature(Provider::Github, &[("x-hub-signature-256", tag)]).unwrap();
        assert!(signature.verify("It's a Secret to Everybody", b"Hello, World!"));
        assert!(!signature.verify("It's a Secret to Everybody", b"Hello, World?"));
        assert!(!signature.verify("another", b"Hello, World!"));
    }

    #[test]
    fn accepts_gitea_and_forgejo_hex_signatures() {
        let tag = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        for name in ["x-gitea-signature", "x-forgejo-signature"] {
            let signature = signature(Provider::Gitea, &[(name, tag)]).unwrap();
            assert!(signature.verify("It's a Secret to Everybody", b"Hello, World!"), "{name}");
        }
    }

    #[test]
    fn accepts_gitlab_token_and_standard_webhooks_signature() {
        let plain = signature(Provider::Gitlab, &[("x-gitlab-token", "s3cret")]).unwrap();
        assert!(plain.verify("s3cret", b"whatever"));
        assert!(!plain.verify("s3cre", b"") && !plain.verify("", b"") && !plain.verify("whsec_s3cret", b""));
        // The example from the specification.
        let headers = [
            ("webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek"),
            ("webhook-timestamp", "1614265330"),
            (
                "webhook-signature",
                "v1,bm9ldHUjKzFob2VudXRob2VodWUzMjRvdWVvdW9ldQo= v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=",
            ),
        ];
        let signed = signature(Provider::Gitlab, &headers).unwrap();
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        assert!(signed.verify(secret, br#"{"test": 2432232314}"#));
        assert!(!signed.verify(secret, br#"{"test": 2432232315}"#));
        assert!(!signed.verify("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", br#"{"test": 2432232314}"#));
        assert_eq!(signature(Provider::Gitlab, &headers[1..]), None, "the id is required");
    }

    #[test]
    fn accepts_atlassians_documented_example() {
        let tag = "sha256=a4771c39fbe90f317c7824e83ddef3caae9cb3d976c214ace1f2937e133263c9";
        let signature = signature(Provider::Bitbucket, &[("x-hub-signature", tag)]).unwrap();
        assert!(signature.verify("It's a Secret to Everybody", b"Hello World!"));
        assert!(!signature.verify("It's a Secret to Everybody", b"Hello World?"));
    }

    #[test]
    fn accepts_the_basic_password_of_azure_devops() {
        let basic = |pair: &str| {
            signature(Provider::AzureDevops, &[("authorization", &format!("Basic {}", STANDARD.encode(pair)))])
        };
        for pair in ["drover:s3:cret", ":s3:cret"] {
            assert!(basic(pair).unwrap().verify("s3:cret", b""), "{pair}");
        }
        assert!(!basic("s3cret:other").unwrap().verify("s3cret", b"") && !basic("drover:").unwrap().verify("", b""));
        assert_eq!(basic("s3cret"), None);
    }

    #[test]
    fn rejects_malformed_signatures() {
        for (provider, headers) in [
            (Provider::Github, vec![]),
            (Provider::Github, vec![("x-hub-signature-256", "757107ea")]),
            (Provider::Github, vec![("x-hub-signature-256", "sha256=zz")]),
            (Provider::Github, vec![("x-hub-signature", "sha1=757107ea")]),
            (Provider::Bitbucket, vec![("x-hub-signature", "sha1=757107ea")]),
            (Provider::AzureDevops, vec![("authorization", "Bearer YTpi")]),
            (Provider::AzureDevops, vec![("authorization", "Basic !")]),
            (Provider::Gitea, vec![("x-gitlab-token", "s")]),
            (Provider::Gitlab, vec![("x-gitea-signature", "00")]),
        ] {
            assert_eq!(signature(provider, &headers), None, "{headers:?}");
        }
        let short = signature(Provider::Github, &[("x-hub-signature-256", "sha256=")]).unwrap();
        assert!(!short.verify("s", b""));
    }
}
