//! Builds the ssh command for a fetch and classifies ssh's errors.

use std::fs;
use std::path::{Path, PathBuf};

use hub_credentials::Credentials;
use rustix::process::{getgid, getuid};

use crate::error::{FetchError, STDERR_CHARS_MAX, invalid_credentials, printable};
use crate::limits;
use crate::memory_file::{MemoryFile, OutputPipe};

/// Holds the key and known hosts in memory, so that they never appear on disk, in arguments or in the environment.
pub(crate) struct Ssh {
    key: MemoryFile,
    known_hosts: MemoryFile,
    user: Option<SubstituteUser>,
    /// gix reads ssh's stderr in a thread that it waits only milliseconds for, so it can lose the cause of a failure.
    stderr: OutputPipe,
    credentials: PathBuf,
}

/// A passwd entry that ssh gets through nss_wrapper. OpenSSH refuses to run under a uid without one, as is common in
/// containers.
struct SubstituteUser {
    library: PathBuf,
    passwd: MemoryFile,
    group: MemoryFile,
}

impl SubstituteUser {
    /// `None` if `passwd` lists this process's uid, or if none of the `folders` has the library.
    fn new(passwd: &str, folders: &[&str]) -> std::io::Result<Option<Self>> {
        let (uid, gid) = (getuid().as_raw().to_string(), getgid().as_raw());
        if passwd.lines().any(|line| line.split(':').nth(2) == Some(uid.as_str())) {
            return Ok(None);
        }
        let mut libraries = folders.iter().map(|folder| Path::new(folder).join("libnss_wrapper.so"));
        let Some(library) = libraries.find(|library| library.is_file()) else { return Ok(None) };
        let passwd = MemoryFile::new("passwd", format!("drover:x:{uid}:{gid}::/nonexistent:/bin/sh\n").as_bytes())?;
        let group = MemoryFile::new("group", format!("drover:x:{gid}:\n").as_bytes())?;
        Ok(Some(Self { library, passwd, group }))
    }

    fn of_this_system() -> std::io::Result<Option<Self>> {
        let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        Self::new(&fs::read_to_string("/etc/passwd").unwrap_or_default(), &[&multiarch, "/usr/lib64", "/usr/lib"])
    }

    /// The variables to put before a shell command.
    fn variables(&self) -> String {
        let (library, passwd, group) = (self.library.display(), self.passwd.path(), self.group.path());
        format!("LD_PRELOAD={library} NSS_WRAPPER_PASSWD={passwd} NSS_WRAPPER_GROUP={group} ")
    }
}

impl Ssh {
    pub(crate) fn new(url: &str, credentials: Option<&Credentials>) -> Result<Self, FetchError> {
        let Some(credentials) = credentials else {
            let reason = "SSH requires credentials: a folder with ssh-key and known_hosts".to_owned();
            return Err(FetchError::Unsupported { url: url.to_owned(), reason });
        };
        let path = &credentials.path;
        let Some(key) = &credentials.ssh_key else {
            let reason = match credentials.has_app {
                true => "a GitHub App works only over HTTPS: use the repository's https:// URL",
                false => "SSH requires a private key: add it as ssh-key",
            };
            return Err(invalid_credentials(path, reason));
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
        let memfd = |name, bytes| MemoryFile::new(name, bytes).map_err(|error| invalid_credentials(path, error));
        let user = SubstituteUser::of_this_system().map_err(|error| invalid_credentials(path, error))?;
        Ok(Self {
            key: memfd("key", key)?,
            known_hosts: memfd("known_hosts", &known_hosts)?,
            user,
            stderr: OutputPipe::new().map_err(|error| invalid_credentials(path, error))?,
            credentials: path.clone(),
        })
    }

    /// Refines a connection error with ssh's output since the last error.
    pub(crate) fn explain(&self, error: FetchError) -> FetchError {
        refine(error, &self.credentials, &self.stderr.take())
    }

    /// The value for `core.sshCommand`. It reads no configuration, never prompts, and trusts only the known hosts.
    pub(crate) fn command(&self) -> String {
        let (key, known_hosts) = (self.key.path(), self.known_hosts.path());
        let variables = self.user.as_ref().map(SubstituteUser::variables).unwrap_or_default();
        let connect_secs = limits::SSH_CONNECT_SECS_MAX;
        let stderr = self.stderr.path();
        format!(
            "{variables}ssh 2>>{stderr} -F none -T -a -x -i {key} -o UserKnownHostsFile={known_hosts} \
             -o GlobalKnownHostsFile=none -o StrictHostKeyChecking=yes -o UpdateHostKeys=no -o BatchMode=yes \
             -o IdentitiesOnly=yes -o IdentityAgent=none -o PreferredAuthentications=publickey \
             -o ClearAllForwardings=yes -o ConnectTimeout={connect_secs} -o ServerAliveInterval={connect_secs} \
             -o ServerAliveCountMax=3"
        )
    }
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
fn refine(error: FetchError, credentials: &Path, stderr: &str) -> FetchError {
    let (url, reason) = match &error {
        FetchError::Failed { url, reason }
        | FetchError::Unreachable { url, reason }
        | FetchError::AccessDenied { url, reason }
        | FetchError::NotARepository { url, reason } => (url.clone(), reason),
        _ => return error,
    };
    let contains_any = |parts: &[&str]| parts.iter().any(|part| stderr.contains(part));
    let details = printable_details(stderr, reason);
    if contains_any(&["No user exists for uid"]) {
        let reason = format!(
            "ssh refuses to run because the hub's uid {} has no entry in /etc/passwd: add one, install nss_wrapper \
             (libnss-wrapper on Debian), or use an https:// URL",
            getuid().as_raw()
        );
        return FetchError::Failed { url, reason };
    }
    if contains_any(&["ssh: not found", "ssh: command not found"]) {
        let reason = "ssh is not in the hub's PATH: install the OpenSSH client, or use an https:// URL".to_owned();
        return FetchError::Failed { url, reason };
    }
    if contains_any(&["IDENTIFICATION HAS CHANGED", "Host key verification failed", "host key is known for"]) {
        let host = keyscan_args(&url);
        let reason = format!(
            "its host key does not match known_hosts in the source's credentials: run `ssh-keyscan {host}` \
                 and confirm the key with the server's administrator"
        );
        return FetchError::Untrusted { url, reason };
    }
    if contains_any(&["Load key", "invalid format", "error in libcrypto"]) {
        let path = credentials.to_owned();
        return FetchError::Credentials { path, reason: "ssh cannot read the private key".to_owned() };
    }
    if matches!(error, FetchError::AccessDenied { .. })
        || contains_any(&["Permission denied", "permission denied", "Too many authentication failures"])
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
            refine(error, Path::new("/c/x"), stderr).to_string()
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
            ("No user exists for uid 1000", "has no entry in /etc/passwd: add one, install nss_wrapper"),
            ("sh: 1: ssh: not found", "install the OpenSSH client"),
        ] {
            let error = classify(stderr);
            assert!(error.contains(expected), "{error}");
        }
        let empty = FetchError::Empty { url: url.to_owned() };
        assert_eq!(refine(empty.clone(), Path::new("/c/x"), "Permission denied"), empty);
    }

    #[test]
    fn reports_missing_ssh_credentials() {
        let error = Ssh::new("git@example.com:a", None).err().unwrap().to_string();
        assert!(error.contains("ssh-key and known_hosts"), "{error}");
        let mut credentials = Credentials { path: "/c/x".into(), ..Credentials::default() };
        let error = Ssh::new("git@example.com:a", Some(&credentials)).err().unwrap().to_string();
        assert!(error.contains("/c/x") && error.contains("private key"), "{error}");
        credentials.has_app = true;
        let error = Ssh::new("git@example.com:a", Some(&credentials)).err().unwrap().to_string();
        assert!(error.contains("GitHub App works only over HTTPS"), "{error}");
        credentials.ssh_key = Some(b"key".to_vec().into());
        let error = Ssh::new("git@example.com:a", Some(&credentials)).err().unwrap().to_string();
        assert!(error.contains("`ssh-keyscan example.com`"), "{error}");
    }

    #[test]
    fn a_uid_without_a_passwd_entry_gets_one_from_nss_wrapper() {
        let dir = tempfile::tempdir().unwrap();
        let folders = [dir.path().to_str().unwrap()];
        let uid = getuid().as_raw();
        let others = format!("other:x:{}:{uid}::/:/bin/sh\n", uid + 1);
        assert!(SubstituteUser::new(&others, &folders).unwrap().is_none(), "the library is not installed");
        fs::write(dir.path().join("libnss_wrapper.so"), "").unwrap();
        assert!(SubstituteUser::new(&format!("{others}me:x:{uid}:1::/:/bin/sh"), &folders).unwrap().is_none());
        let user = SubstituteUser::new(&others, &folders).unwrap().unwrap();
        let script = format!("{}/bin/sh -c 'cat $NSS_WRAPPER_PASSWD; echo $LD_PRELOAD'", user.variables());
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        assert!(
            output.starts_with(&format!("drover:x:{uid}:")) && output.ends_with("/libnss_wrapper.so\n"),
            "{output}"
        );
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
        assert_eq!(fs::read(after("-i ")).unwrap(), b"key");
        assert_eq!(fs::read(after("UserKnownHostsFile=")).unwrap(), b"example.com k v\n");
    }
}
