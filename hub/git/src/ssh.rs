//! Builds the ssh command for a fetch and classifies ssh's errors.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;

use proto_model::limits;
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};
use rustix::thread::gettid;

use crate::credentials::{Credentials, invalid_credentials};
use crate::error::{FetchError, STDERR_CHARS_MAX, printable};

/// Holds the key and known hosts in memfds, so that they never appear on disk, in arguments or in the environment.
pub(crate) struct Ssh {
    key: File,
    known_hosts: File,
}

impl Ssh {
    pub(crate) fn new(url: &str, credentials: Option<&Credentials>) -> Result<Self, FetchError> {
        let Some(credentials) = credentials else {
            let reason = "SSH requires credentials: a folder with ssh-key and known_hosts".to_owned();
            return Err(FetchError::Unsupported { url: url.to_owned(), reason });
        };
        let path = &credentials.path;
        let Some(key) = &credentials.ssh_key else {
            return Err(invalid_credentials(path, "SSH requires a private key: add it as ssh-key"));
        };
        let Some(known_hosts) = &credentials.known_hosts else {
            let host = keyscan_args(url);
            let reason = format!(
                "SSH requires the server's host key: run `ssh-keyscan {host}`, confirm the key with the \
                     server's administrator, and add it as known_hosts"
            );
            return Err(invalid_credentials(path, reason));
        };
        let known_hosts = [known_hosts.as_slice(), b"\n"].concat();
        let memfd = |name, bytes| in_memory(name, bytes).map_err(|error| invalid_credentials(path, error));
        Ok(Self { key: memfd("key", key)?, known_hosts: memfd("known_hosts", &known_hosts)? })
    }

    /// The value for `core.sshCommand`. It reads no configuration, never prompts, and trusts only the known hosts.
    pub(crate) fn command(&self) -> String {
        // Uses this thread's /proc entry: under Landlock, ssh can inspect only tasks in the same sandbox.
        let fd_dir = format!("/proc/{}/task/{}/fd", std::process::id(), gettid());
        let (key, known_hosts) = (self.key.as_raw_fd(), self.known_hosts.as_raw_fd());
        let connect_secs = limits::SSH_CONNECT_SECS_MAX;
        format!(
            "ssh -F none -T -a -x -i {fd_dir}/{key} -o UserKnownHostsFile={fd_dir}/{known_hosts} \
             -o GlobalKnownHostsFile=none -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o BatchMode=yes \
             -o IdentitiesOnly=yes -o IdentityAgent=none -o PreferredAuthentications=publickey \
             -o ClearAllForwardings=yes -o ConnectTimeout={connect_secs} -o ServerAliveInterval={connect_secs} \
             -o ServerAliveCountMax=3"
        )
    }
}

fn in_memory(name: &str, bytes: &[u8]) -> io::Result<File> {
    let mut file = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
    // ssh rejects a key that others can read.
    fchmod(&file, Mode::RUSR | Mode::WUSR)?;
    file.write_all(bytes)?;
    Ok(file)
}

/// Returns the ssh-keyscan arguments for a URL.
fn keyscan_args(url: &str) -> String {
    match url.strip_prefix("ssh://") {
        Some(rest) => {
            let authority = rest.split('/').next().unwrap_or_default();
            let host = authority.rsplit('@').next().unwrap_or_default();
            match host.rsplit_once(':') {
                Some((host, port)) if port.chars().all(|c| c.is_ascii_digit()) => format!("-p {port} {host}"),
                _ => host.to_owned(),
            }
        }
        None => {
            let authority = url.split(':').next().unwrap_or_default();
            authority.rsplit('@').next().unwrap_or_default().to_owned()
        }
    }
}

/// Refines a connection error using ssh's stderr. Errors about the repository's content are returned unchanged.
pub(crate) fn refine(error: FetchError, credentials: Option<&Path>, stderr: &str) -> FetchError {
    let (url, reason) = match &error {
        FetchError::Failed { url, reason }
        | FetchError::Unreachable { url, reason }
        | FetchError::AccessDenied { url, reason }
        | FetchError::NotARepository { url, reason } => (url.clone(), reason),
        _ => return error,
    };
    let output = format!("{stderr}\n{reason}");
    let contains_any = |parts: &[&str]| parts.iter().any(|part| output.contains(part));
    let details = printable_details(stderr, reason);
    if contains_any(&["IDENTIFICATION HAS CHANGED", "Host key verification failed", "host key is known for"]) {
        let host = keyscan_args(&url);
        let reason = format!(
            "its host key does not match known_hosts in the source's credentials: run `ssh-keyscan {host}` \
                 and confirm the key with the server's administrator"
        );
        return FetchError::Untrusted { url, reason };
    }
    if contains_any(&["Load key", "invalid format", "error in libcrypto"]) {
        let path = credentials.map(Path::to_owned).unwrap_or_default();
        return FetchError::Credentials { path, reason: "ssh cannot read the private key".to_owned() };
    }
    if matches!(error, FetchError::AccessDenied { .. })
        || contains_any(&["Permission denied", "Too many authentication failures"])
    {
        return FetchError::AccessDenied { url, reason: " with the key given".to_owned() };
    }
    if contains_any(&[
        "not found",
        "does not appear to be a git repository",
        "does not exist",
        "Cannot find repository",
    ]) {
        return FetchError::NotARepository { url, reason: format!(" ({details})") };
    }
    if contains_any(&[
        "resolve hostname",
        "connect to host",
        "Connection ",
        "timed out",
        "kex_exchange",
        "not responding",
    ]) {
        return FetchError::Unreachable { url, reason: details };
    }
    FetchError::Failed { url, reason: details }
}

fn printable_details(stderr: &str, reason: &str) -> String {
    let text = if stderr.trim().is_empty() { reason } else { stderr.trim() };
    printable(text, STDERR_CHARS_MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn classifies_ssh_errors() {
        let url = "ssh://git@example.com:2222/a.git";
        let classify = |stderr: &str| {
            let error = FetchError::Failed { url: url.to_owned(), reason: "the line ended".to_owned() };
            refine(error, Some(Path::new("/c/x")), stderr).to_string()
        };
        for (stderr, expected) in [
            (
                "No ED25519 host key is known for [example.com]:2222 and you have requested strict checking.\r\nHost key verification failed.",
                "`ssh-keyscan -p 2222 example.com`",
            ),
            ("@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @", "host key does not match known_hosts"),
            ("git@example.com: Permission denied (publickey).", "denied access with the key given"),
            ("Load key \"/proc/7/fd/5\": error in libcrypto", "credentials /c/x: ssh cannot read"),
            (
                "ssh: Could not resolve hostname example.com: Name or service not known",
                "cannot be reached: ssh: Could not",
            ),
            ("ssh: connect to host example.com port 2222: Connection refused", "cannot be reached"),
            (
                "ERROR: Repository not found.\nfatal: x",
                "is not a Git repository (ERROR: Repository not found. fatal: x)",
            ),
            ("", "cannot be fetched: the line ended"),
            ("No user exists for uid 1000", "cannot be fetched: No user exists"),
        ] {
            let error = classify(stderr);
            assert!(error.contains(expected), "{error}");
        }
        let empty = FetchError::Empty { url: url.to_owned() };
        assert_eq!(refine(empty.clone(), None, "Permission denied"), empty);
    }

    #[test]
    fn reports_missing_ssh_credentials() {
        let error = Ssh::new("git@example.com:a", None).err().unwrap().to_string();
        assert!(error.contains("ssh-key and known_hosts"), "{error}");
        let mut credentials = Credentials { path: "/c/x".into(), ..Credentials::default() };
        let error = Ssh::new("git@example.com:a", Some(&credentials)).err().unwrap().to_string();
        assert!(error.contains("/c/x") && error.contains("private key"), "{error}");
        credentials.ssh_key = Some(b"key".to_vec().into());
        let error = Ssh::new("git@example.com:a", Some(&credentials)).err().unwrap().to_string();
        assert!(error.contains("`ssh-keyscan example.com`"), "{error}");
    }

    #[test]
    fn the_key_is_read_from_memory() {
        let credentials = Credentials {
            ssh_key: Some(b"key".to_vec().into()),
            known_hosts: Some(b"example.com k v".to_vec().into()),
            ..Credentials::default()
        };
        let ssh = Ssh::new("git@example.com:a", Some(&credentials)).unwrap();
        let command = ssh.command();
        let after = |prefix: &str| command.split(prefix).nth(1).unwrap().split(' ').next().unwrap();
        assert_eq!(std::fs::read(after("-i ")).unwrap(), b"key");
        assert_eq!(std::fs::read(after("UserKnownHostsFile=")).unwrap(), b"example.com k v\n");
    }
}
