//! The Git write path of `drover-hub` against a real Gitea, and its SSH signatures against Git.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use hub_desired::image_updates::{Forge, Image, Outcome};
use hub_git::{Fetcher, ImageUpdate, PolicyUpdate, Signers, Source, WriteOptions};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tests_tools::fleet::{Repo, program};
use tests_tools::gitea::{self, Gitea};
use tests_tools::tools::{self, Program, path_with};

fn image(name: &str, tag: &str) -> Image {
    Image {
        name: format!("registry.example/{name}"),
        tag: tag.to_owned(),
        digest: format!("sha256:{:0>64}", tag.replace('.', "")),
    }
}

fn manifest(name: &str, tag: &str) -> String {
    format!("kind: Pod\r\nimage: '{}' # {{\"$imagepolicy\": \"flux-system:{name}\"}}\r\n# the end", image(name, tag))
}

#[track_caller]
fn assert_fails(outcome: &Outcome, expected: &str) {
    assert!(matches!(outcome, Outcome::Failed { message } if message.contains(expected)), "{outcome:?}");
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn put(folder: &Path, name: &str, text: &str) {
    fs::write(folder.join(name), text).unwrap();
    fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600)).unwrap();
}

fn git(repo: &Repo, args: &[&str]) -> String {
    repo.git(args).unwrap().trim().to_owned()
}

fn head(repo: &Repo) -> String {
    git(repo, &["rev-parse", "HEAD"])
}

fn fleet(dir: &Path) -> Repo {
    let repo = Repo::new(dir.join("repo")).unwrap();
    repo.write("apps/web/pod.yaml", &manifest("web", "1.0.0")).unwrap();
    repo.commit("add web").unwrap();
    repo
}

fn fetcher() -> Fetcher {
    Fetcher::new(program("drover-hub").unwrap(), [hub_git::CHILD_ARG]).env("PATH", path_with(&[Program::Ssh]).unwrap())
}

async fn update(source: &Source, tag: &str, write: &WriteOptions) -> Outcome {
    let policy = PolicyUpdate {
        name: "web".into(),
        chart: None,
        image: Some(image("web", tag)),
        selection: None,
        write: write.clone(),
    };
    let update = ImageUpdate { source: source.clone(), path: "apps".to_owned(), policies: vec![policy] };
    fetcher().update_images(&update).await.policies["web"].outcome.clone()
}

struct Mirror {
    dir: TempDir,
    source: Source,
}

impl Mirror {
    fn of(url: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (url, reference) = (url.to_owned(), "main".to_owned());
        let source =
            Source { url, reference, dir: dir.path().join("source"), credentials: None, signers: None, accepted: None };
        Self { dir, source }
    }

    fn folder(&mut self, files: &[(&str, &str)]) {
        files.iter().for_each(|(name, text)| put(self.dir.path(), name, text));
        self.source.credentials = Some(self.dir.path().to_owned());
    }
}

const REPOSITORY: &str = "repos/drover/fleet";
const WAIT_MAX: Duration = Duration::from_secs(120);

struct Host {
    gitea: Gitea,
    clone: Repo,
}

impl Host {
    /// Blocks, which the API's client may not do on a thread of the runtime.
    fn api(&self, method: &str, path: &str, body: &Json) -> Result<Json, String> {
        let call = || self.gitea.api(method, &format!("{REPOSITORY}/{path}"), body).map_err(|error| error.to_string());
        std::thread::scope(|scope| scope.spawn(call).join().unwrap())
    }

    /// Gitea processes a push in the background.
    fn eventually(&self, method: &str, path: &str, body: &Json) {
        let start = Instant::now();
        while let Err(error) = self.api(method, path, body) {
            assert!(start.elapsed() < WAIT_MAX, "{error}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn pull(&self) -> String {
        self.gitea.git(self.clone.dir(), &["pull", "-q", "--rebase", &self.gitea.https("fleet"), "main"]).unwrap();
        head(&self.clone)
    }

    fn push(&self) -> bool {
        self.gitea.git(self.clone.dir(), &["push", "-q", &self.gitea.https("fleet"), "main"]).is_ok()
    }

    fn https(&self) -> Mirror {
        let mut mirror = Mirror::of(&self.gitea.https("fleet"));
        mirror.folder(&[("token", self.gitea.token()), ("ca.pem", self.gitea.ca())]);
        mirror
    }

    fn ssh(&self, read_only: bool) -> Mirror {
        let mut mirror = Mirror::of(&self.gitea.ssh("fleet"));
        let key = mirror.dir.path().join("key");
        gitea::ssh_key(&key).unwrap();
        let public = fs::read_to_string(key.with_extension("pub")).unwrap();
        self.api("POST", "keys", &json!({"title": read_only.to_string(), "key": public, "read_only": read_only}))
            .unwrap();
        mirror.folder(&[
            ("ssh-key", &fs::read_to_string(key).unwrap()),
            ("known_hosts", &self.gitea.known_hosts().unwrap()),
            ("token", self.gitea.token()),
            ("ca.pem", self.gitea.ca()),
            ("apiURL", &format!("https://{}/api/v1", self.gitea.host())),
        ]);
        mirror
    }
}

/// Two leaders and a person push at once.
async fn race(host: &Host, https: &Source, ssh: &Source) {
    let direct = WriteOptions::default();
    host.clone.write("apps/colleague.yaml", "a: 1").unwrap();
    host.clone.commit("add a file").unwrap();
    let outcomes = std::thread::scope(|scope| {
        scope.spawn(|| assert!((0..10).any(|_| host.push() || host.pull().is_empty()), "the push keeps failing"));
        let lead = |source| {
            let direct = &direct;
            scope.spawn(move || runtime().block_on(update(source, "1.1.0", direct)))
        };
        [lead(https), lead(ssh)].map(|leader| leader.join().unwrap())
    });
    let is_settled = |outcome: &Outcome| matches!(outcome, Outcome::Committed { .. } | Outcome::Current);
    assert!(outcomes.iter().all(is_settled), "{outcomes:?}");
    host.pull();
    assert_eq!(git(&host.clone, &["log", "--format=%s", "--author=drover@localhost"]), "Update web to 1.1.0");
    assert_eq!(git(&host.clone, &["rev-list", "--count", "FETCH_HEAD"]), "3");
    for (source, tag) in [(https, "1.2.0"), (ssh, "1.3.0")] {
        assert_eq!(update(source, tag, &direct).await, Outcome::Committed { commit: host.pull() });
    }
}

async fn pull_requests(host: &Host, https: &Source, ssh: &Source) {
    let (branch, forge) = (Some("drover/images".to_owned()), Some(Forge::Gitea));
    let write = WriteOptions { branch, pull_request: true, forge, ..WriteOptions::default() };
    let url = |number: u32| format!("https://{}/drover/fleet/pulls/{number}", host.gitea.host());
    let proposes = async |source, tag, number| {
        let outcome = update(source, tag, &write).await;
        assert!(
            matches!(&outcome, Outcome::Proposed { pull_request, .. } if *pull_request == Some(url(number))),
            "{outcome:?}"
        );
    };
    proposes(https, "2.0.0", 1).await;
    host.eventually("POST", "pulls/1/merge", &json!({"Do": "squash"}));
    assert_eq!(update(https, "2.0.0", &write).await, Outcome::Current);
    proposes(ssh, "2.1.0", 2).await;
    proposes(https, "2.2.0", 2).await;
    assert_eq!(host.api("GET", "pulls/2", &Json::Null).unwrap()["title"], "Update web to 2.2.0");
    host.eventually("POST", "pulls/2/merge", &json!({"Do": "squash"}));
    host.pull();
    assert_eq!(git(&host.clone, &["show", "HEAD:apps/web/pod.yaml"]), manifest("web", "2.2.0"));
    proposes(https, "2.3.0", 3).await;
    host.api("PATCH", "pulls/3", &json!({"state": "closed"})).unwrap();
    host.eventually("DELETE", "branches/drover/images", &Json::Null);
    assert_eq!(update(https, "2.3.0", &write).await, Outcome::Declined { pull_request: url(3) });
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
#[ignore = "needs Gitea and ssh"]
fn pushes_and_opens_pull_requests_over_https_and_ssh() {
    let dir = tempfile::tempdir().unwrap();
    let host = Host { gitea: Gitea::start().unwrap(), clone: fleet(dir.path()) };
    host.gitea.create("fleet").unwrap();
    assert!(host.push());
    let (https, ssh, read_only, direct) = (host.https(), host.ssh(false), host.ssh(true), WriteOptions::default());
    runtime().block_on(async {
        race(&host, &https.source, &ssh.source).await;
        assert_fails(&update(&read_only.source, "2.0.0", &direct).await, "write access");
        host.api("POST", "branch_protections", &json!({"rule_name": "main"})).unwrap();
        assert_fails(&update(&https.source, "2.0.0", &direct).await, "protected branch main");
        pull_requests(&host, &https.source, &ssh.source).await;
    });
}

#[tokio::test]
#[ignore = "needs ssh"]
async fn ssh_signatures_satisfy_git_and_a_source_that_requires_them() {
    let dir = tempfile::tempdir().unwrap();
    let repo = fleet(dir.path());
    let keygen = tools::program(Program::Ssh).unwrap().with_file_name("ssh-keygen");
    let (mut mirror, mut signers) = (Mirror::of(repo.dir().to_str().unwrap()), Vec::new());
    let mut key = |kind: &str, bits: &str| {
        let folder = dir.path().join(kind);
        fs::create_dir(&folder).unwrap();
        run(Command::new(&keygen).args(["-q", "-N", "", "-t", kind, "-b", bits, "-f"]).arg(folder.join("signing-key")));
        signers.push(format!("drover@localhost {}", fs::read_to_string(folder.join("signing-key.pub")).unwrap()));
        WriteOptions { signing_key: Some(folder), ..WriteOptions::default() }
    };
    let writes = [key("ed25519", "256"), key("ecdsa", "256"), key("rsa", "2048")];
    put(dir.path(), "allowed", &signers.concat());
    git(&repo, &["config", "gpg.ssh.allowedSignersFile", dir.path().join("allowed").to_str().unwrap()]);
    git(&repo, &["config", "gpg.ssh.program", keygen.to_str().unwrap()]);
    let unverified = mirror.source.clone();
    mirror.source.signers = Some(Signers::Keys(signers.clone()));

    assert_fails(&update(&mirror.source, "1.1.0", &writes[0]).await, "it is not signed");
    assert_eq!(update(&unverified, "1.1.0", &writes[0]).await, Outcome::Committed { commit: head(&repo) });
    assert_fails(&update(&mirror.source, "1.2.0", &WriteOptions::default()).await, "set `git.signingKey`");
    let narrow = Source { signers: Some(Signers::Keys(signers[..1].to_vec())), ..mirror.source.clone() };
    assert_fails(&update(&narrow, "1.2.0", &writes[1]).await, "unknown key");
    for (index, write) in writes.iter().enumerate() {
        assert_eq!(
            update(&mirror.source, &format!("2.{index}"), write).await,
            Outcome::Committed { commit: head(&repo) }
        );
        git(&repo, &["verify-commit", "HEAD"]);
        assert_eq!(fetcher().fetch(&mirror.source).await.unwrap().commit, head(&repo));
    }
}
