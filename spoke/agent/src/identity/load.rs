//! Loads the identity from its Secret when the spoke starts, or carries it over from the state directory.

use std::path::Path;

use proto_model::token::JoinToken;
use spoke_kube::IdentitySecret;
use tracing::{debug, info, warn};

use crate::backoff::Backoff;
use crate::identity::secret::{SecretError, SecretFiles};
use crate::identity::state_dir::{DirError, StateDir};
use crate::identity::store::Identity;

/// Retries until the API server answers, because the spoke can do nothing without it.
pub(crate) async fn from_secret(
    secret: &IdentitySecret,
    dir: &Path,
    cluster: &str,
    token: Option<&JoinToken>,
) -> Result<Identity, DirError> {
    let mut backoff = Backoff::default();
    loop {
        match attempt(secret, dir, cluster, token).await {
            Err(DirError::Secret(error)) if is_transient(&error) => {
                match backoff.is_first() {
                    true => warn!("{error}; retrying"),
                    false => debug!("{error}; retrying"),
                }
                tokio::time::sleep(backoff.next(rand::random())).await;
            }
            result => return result,
        }
    }
}

fn is_transient(error: &SecretError) -> bool {
    match error {
        SecretError::Api(failure) => !failure.reason.is_final(),
        // Two spokes started at once. The next attempt loads the winner's key.
        SecretError::OtherKey => true,
        _ => false,
    }
}

async fn attempt(
    secret: &IdentitySecret,
    path: &Path,
    cluster: &str,
    token: Option<&JoinToken>,
) -> Result<Identity, DirError> {
    let dir = StateDir::open(path)?.with_secret(SecretFiles::load(secret).await?)?;
    let is_carried_over = dir.is_carried_over();
    let opened = Identity::open(dir, cluster, token);
    let identity = if is_carried_over { opened? } else { opened.map_err(name_the_secret)? };
    match identity.flush().await {
        Ok(()) if is_carried_over => info!(dir = %path.display(), "copied the identity to its Secret"),
        Ok(()) => {}
        // The key of an enrolled spoke is already durable, in the Secret or the directory.
        Err(SecretError::Api(failure)) if identity.enrollment().is_some() => {
            warn!(%failure, "cannot store the identity in its Secret; retrying later");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(identity)
}

/// Replaces the errors whose advice is about a directory.
fn name_the_secret(error: DirError) -> DirError {
    DirError::Secret(match error {
        DirError::Corrupt { path, reason } => {
            SecretError::Corrupt { file: path.file_name().unwrap_or_default().to_string_lossy().into(), reason }
        }
        DirError::OtherCluster { found, wanted, .. } => SecretError::OtherCluster { found, wanted },
        DirError::OtherHub(_) => SecretError::OtherHub,
        DirError::NoToken(_) => SecretError::NoToken,
        other => return other,
    })
}
