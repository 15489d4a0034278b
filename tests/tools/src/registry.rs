//! Runs a real container registry with HTTPS under a private CA and one login, and pushes and signs images with the real
//! crane and cosign.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::cluster::free_port;
use crate::fleet::run;
use crate::gitea::certificates;
use crate::process::{Listening, Process};
use crate::tools::{self, Program};

pub const USER: &str = "drover";
pub const PASSWORD: &str = "of-no-importance-2";
/// [`PASSWORD`] under bcrypt at its lowest cost.
const PASSWORD_HASH: &str = "$2b$04$ZnRgM8o1cCyX9yXb5tILiOdvcL7bQcOQNgoHAdw35qdf.RlB3zQK6";
const START_MAX: Duration = Duration::from_secs(60);
/// Another process can take a free port before the registry binds it.
const TRIES: usize = 5;

/// How cosign stores a signature.
#[derive(Clone, Copy, Debug)]
pub enum SignatureFormat {
    Tag,
    Bundle,
}

/// A running registry, killed on drop.
#[derive(Debug)]
pub struct Registry {
    process: Process,
    dir: TempDir,
    port: u16,
}

impl Registry {
    /// Starts an empty registry. `webhook` is a URL for its events, and a bearer token.
    pub fn start(webhook: Option<(&str, &str)>) -> Result<Self> {
        Self::start_with(webhook, &json!({"certificate": "tls.crt", "key": "tls.key"}))
    }

    /// Without TLS, which is how containerd reaches a loopback address.
    pub fn start_plain() -> Result<Self> {
        Self::start_with(None, &json!({}))
    }

    fn start_with(webhook: Option<(&str, &str)>, tls: &serde_json::Value) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for the registry")?;
        certificates(dir.path())?;
        fs::write(dir.path().join("htpasswd"), format!("{USER}:{PASSWORD_HASH}\n"))?;
        let endpoint = |(url, token)| json!({"name": "hub", "url": url, "headers": {"Authorization": [format!("Bearer {token}")]}, "timeout": "30s"});
        for _ in 0..TRIES {
            let port = free_port()?;
            let config = json!({
                "version": "0.1",
                "log": {"level": "warn"},
                "storage": {"filesystem": {"rootdirectory": dir.path().join("data")}},
                "auth": {"htpasswd": {"realm": "tests", "path": "htpasswd"}},
                "http": {"addr": format!("127.0.0.1:{port}"), "tls": tls},
                "notifications": {"endpoints": Vec::from_iter(webhook.map(endpoint))},
            });
            fs::write(dir.path().join("config.yaml"), format!("{config:#}"))?;
            let mut command = Command::new(tools::program(Program::Registry)?);
            command.args(["serve", "config.yaml"]).current_dir(dir.path());
            let mut process = Process::start("registry", command, &dir.path().join("registry.log"))?;
            if let Listening::PortTaken = process.wait_listening(port, START_MAX)? {
                continue;
            }
            let registry = Self { process, dir, port };
            let auths = json!({"auths": {registry.host(): {"username": USER, "password": PASSWORD}}});
            fs::write(registry.dir.path().join("config.json"), auths.to_string())?;
            return Ok(registry);
        }
        bail!("the chosen port was taken by another process {TRIES} times")
    }

    pub fn stop(&mut self) {
        self.process.kill();
    }

    /// `HOST:PORT`.
    #[must_use]
    pub fn host(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Writes the login and the CA to a folder of a hub's credentials directory.
    pub fn write_credentials(&self, folder: &Path) -> Result<()> {
        let ca = fs::read_to_string(self.dir.path().join("ca.pem"))?;
        write_credentials(folder, &[("username", USER), ("password", PASSWORD), ("ca.pem", &ca)])
    }

    /// Pushes `PATH:TAG` as an image with one file, and returns its digest.
    pub fn push(&self, image: &str, content: &str) -> Result<String> {
        fs::write(self.dir.path().join("app"), content)?;
        let mut tar = Command::new("tar");
        tar.args(["-cf", "layer.tar", "app"]).current_dir(self.dir.path());
        run(tar)?;
        digest_of(&self.run(Program::Crane, &["append", "-f", "layer.tar", "-t", &self.name(image)])?)
    }

    /// Pushes an image's archive as `PATH:TAG`, with one more layer that does not compress.
    pub fn push_padded(&self, image: &str, archive: &Path, bytes: u64) -> Result<()> {
        let mut random = std::io::Read::take(fs::File::open("/dev/urandom")?, bytes);
        std::io::copy(&mut random, &mut fs::File::create(self.dir.path().join("padding"))?)?;
        let mut tar = Command::new("tar");
        tar.args(["-cf", "layer.tar", "padding"]).current_dir(self.dir.path());
        run(tar)?;
        let base = self.name(&format!("{image}-base"));
        self.run(Program::Crane, &["push", &archive.to_string_lossy(), &base])?;
        self.run(Program::Crane, &["append", "-b", &base, "-f", "layer.tar", "-t", &self.name(image)]).map(drop)
    }

    /// Pushes `PATH:TAG` as an index of other images, and returns the digest of the index.
    pub fn push_index(&self, image: &str, members: &[&str]) -> Result<String> {
        let members = members.iter().map(|member| self.name(member)).collect::<Vec<_>>().join(",");
        digest_of(&self.run(Program::Crane, &["index", "append", "-m", &members, "-t", &self.name(image)])?)
    }

    /// Pushes a folder as `PATH:TAG` with the layout and media types of `flux push artifact`, and returns its digest.
    pub fn push_artifact(&self, image: &str, folder: &Path) -> Result<String> {
        let layout = self.dir.path().join("layout");
        fs::create_dir_all(layout.join("blobs/sha256"))?;
        let blob = |kind: &str, bytes: &[u8]| -> Result<_> {
            let hex = hex::encode(Sha256::digest(bytes));
            fs::write(layout.join("blobs/sha256").join(&hex), bytes)?;
            Ok(json!({"mediaType": kind, "digest": format!("sha256:{hex}"), "size": bytes.len()}))
        };
        let (mut tar, archive) = (Command::new("tar"), self.dir.path().join("artifact.tgz"));
        tar.arg("-czf").arg(&archive).arg(".").current_dir(folder);
        run(tar)?;
        let kind = "application/vnd.oci.image.manifest.v1+json";
        let config = blob("application/vnd.cncf.flux.config.v1+json", b"{}")?;
        let layer = blob("application/vnd.cncf.flux.content.v1.tar+gzip", &fs::read(archive)?)?;
        let manifest = json!({"schemaVersion": 2, "mediaType": kind, "config": config, "layers": [layer]});
        let index = json!({"schemaVersion": 2, "manifests": [blob(kind, manifest.to_string().as_bytes())?]});
        fs::write(layout.join("index.json"), index.to_string())?;
        digest_of(&self.run(Program::Crane, &["push", "layout", &self.name(image)])?)
    }

    /// Pushes the archive of the chart `NAME:VERSION` below `charts`, and returns the digest of its manifest.
    pub fn push_chart(&self, chart: &str, archive: &Path) -> Result<String> {
        let (archive, url) = (archive.to_string_lossy(), format!("oci://{}", self.name("charts")));
        self.run(Program::Helm, &["push", &archive, &url, "--username", USER, "--password", PASSWORD])?;
        Ok(self.run(Program::Crane, &["digest", &self.name(&format!("charts/{chart}"))])?.trim().to_owned())
    }

    /// Gives the manifest `PATH:TAG` another tag.
    pub fn tag(&self, image: &str, tag: &str) -> Result<()> {
        self.run(Program::Crane, &["tag", &self.name(image), tag]).map(drop)
    }

    /// Runs crane with this registry's login and CA.
    pub fn crane(&self, args: &[&str]) -> Result<String> {
        self.run(Program::Crane, args)
    }

    /// Pulls an image by its full name, and returns its file system as a tar archive.
    pub fn pull(&self, reference: &str) -> Result<String> {
        self.run(Program::Crane, &["export", reference, "-"])
    }

    /// Generates a cosign key pair with this name, and returns the public key.
    pub fn generate_key(&self, key: &str) -> Result<String> {
        self.run(Program::Cosign, &["generate-key-pair", "--output-key-prefix", key])?;
        Ok(fs::read_to_string(self.dir.path().join(format!("{key}.pub")))?)
    }

    /// Signs `PATH@DIGEST`, without a transparency log or any other service.
    pub fn sign(&self, image: &str, key: &str, format: SignatureFormat) -> Result<()> {
        let format = format!("--new-bundle-format={}", matches!(format, SignatureFormat::Bundle));
        let offline = ["sign", "--yes", "--tlog-upload=false", "--use-signing-config=false", &format];
        self.run(Program::Cosign, &[&offline[..], &["--key", &format!("{key}.key"), &self.name(image)]].concat())
            .map(drop)
    }

    fn name(&self, image: &str) -> String {
        format!("{}/{image}", self.host())
    }

    fn run(&self, program: Program, args: &[&str]) -> Result<String> {
        let (mut command, dir) = (Command::new(tools::program(program)?), self.dir.path());
        command.args(args).current_dir(dir).env("HOME", dir).env("DOCKER_CONFIG", dir).env("COSIGN_PASSWORD", "");
        command.env("SSL_CERT_FILE", dir.join("ca.pem"));
        run(command)
    }
}

/// Writes private files to a folder of a hub's credentials directory. A running hub never sees a partial file.
pub fn write_credentials(folder: &Path, files: &[(&str, &str)]) -> Result<()> {
    fs::create_dir_all(folder)?;
    for (name, text) in files {
        let temporary = folder.join(".new");
        fs::write(&temporary, text)?;
        fs::set_permissions(&temporary, fs::Permissions::from_mode(0o600))?;
        fs::rename(temporary, folder.join(name))?;
    }
    Ok(())
}

fn digest_of(output: &str) -> Result<String> {
    Ok(output.trim().rsplit_once('@').with_context(|| format!("crane printed no digest: {output}"))?.1.to_owned())
}
