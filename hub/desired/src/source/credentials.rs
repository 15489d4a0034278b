//! Named credentials for Git servers and chart repositories: a login, trusted CAs and a client certificate. Their
//! `Debug` output never contains a secret.

mod docker_config;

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

/// The key of a Secret of the type `kubernetes.io/dockerconfigjson`.
pub const DOCKER_CONFIG: &str = ".dockerconfigjson";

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
    /// The content of [`DOCKER_CONFIG`], if there is no other login.
    pub docker_config: Option<Zeroizing<Vec<u8>>>,
    /// Names a part of the credentials that is not used, which may be why a server denies access.
    pub unused: Option<String>,
}

impl Access {
    /// Takes the login for `HOST/PATH` from the Docker config, if there is one.
    ///
    /// # Errors
    /// The credentials have nothing for this repository.
    pub fn for_repository(mut self, repository: &str) -> Result<Self, String> {
        let Some(config) = self.docker_config.take() else { return Ok(self) };
        let login = docker_config::login(&config, repository);
        (self.login, self.unused) = match login.map_err(|reason| format!("{}/{DOCKER_CONFIG} {reason}", self.location))
        {
            Ok(login) => (Some(login), None),
            Err(reason) if self.has_tls_files() => (None, Some(reason)),
            Err(reason) => return Err(reason),
        };
        Ok(self)
    }

    /// Whether the credentials are of use without a login.
    #[must_use]
    pub fn has_tls_files(&self) -> bool {
        self.ca_certificates.is_some() || self.client_identity.is_some()
    }

    /// The end of a message about denied access; may be empty.
    #[must_use]
    pub fn denial_hint(&self) -> String {
        self.unused.as_ref().map(|unused| format!("; {unused}")).unwrap_or_default()
    }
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
