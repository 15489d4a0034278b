//! Named credentials for Git servers and chart repositories: a login, trusted CAs and a client certificate. Their
//! `Debug` output never contains a secret.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

/// The files and folders in which Linux distributions keep the system's CAs. Many are symbolic links to other trees,
/// so a sandbox must allow each of them and not only their parents.
pub const SYSTEM_CA_PATHS: [&str; 8] = [
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/ssl/cert.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/certs",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
];

/// HTTP authentication.
#[derive(Clone)]
pub enum Login {
    /// An access token is passed as the password.
    Basic { user: String, password: Zeroizing<String> },
    /// A token for `Authorization: Bearer`.
    Bearer(Zeroizing<String>),
}

impl Login {
    /// The value of an `Authorization` header.
    #[must_use]
    pub fn header(&self) -> Zeroizing<String> {
        match self {
            Self::Basic { user, password } => Zeroizing::new(format!("Basic {}", *basic_auth(user, password))),
            Self::Bearer(token) => Zeroizing::new(format!("Bearer {}", **token)),
        }
    }

    /// The password or token, so that it can be redacted from messages.
    #[must_use]
    pub fn secret(&self) -> &str {
        match self {
            Self::Basic { password: secret, .. } | Self::Bearer(secret) => secret,
        }
    }
}

/// Encodes `user:password` as base64, as in HTTP Basic authentication and Docker config files.
#[must_use]
pub fn basic_auth(user: &str, password: &str) -> Zeroizing<String> {
    let pair = Zeroizing::new(format!("{user}:{password}"));
    Zeroizing::new(STANDARD.encode(pair.as_bytes()))
}

#[derive(Clone, Default)]
pub struct Access {
    pub name: String,
    /// Where the credentials are stored, for messages.
    pub location: String,
    pub login: Option<Login>,
    /// CA certificates in PEM. If set, no others are trusted.
    pub ca_certificates: Option<Vec<u8>>,
    /// A client certificate chain and its key, both in PEM.
    pub client_identity: Option<(Vec<u8>, Zeroizing<Vec<u8>>)>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("name", &self.name).field("location", &self.location).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_has_no_secret() {
        let login = Login::Basic { user: "ada".into(), password: Zeroizing::new("hunter2".into()) };
        assert_eq!(*login.header(), "Basic YWRhOmh1bnRlcjI=");
        let access = Access { name: "charts".into(), login: Some(login), ..Access::default() };
        let shown = format!("{access:?}");
        assert!(shown.contains("charts") && !shown.contains("hunter2"), "{shown}");
    }
}
