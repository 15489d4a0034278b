//! Pushes and pull requests on a real Gitea.

use std::time::{Duration, Instant};

use hub_core::image_updates::Forge;
use serde_json::{Value as Json, json};
use tests_tools::gitea::{self, Gitea};

use super::*;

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
        self.gitea.git(self.clone.path(), &["pull", "-q", "--rebase", &self.gitea.https("fleet"), "main"]).unwrap();
        self.clone.head()
    }

    fn push(&self) -> bool {
        self.gitea.git(self.clone.path(), &["push", "-q", &self.gitea.https("fleet"), "main"]).is_ok()
    }

    fn https(&self) -> Mirror {
        let mut mirror = Mirror::of(&self.gitea.https("fleet"), "main");
        mirror.folder(&[("token", self.gitea.token()), ("ca.pem", self.gitea.ca())]);
        mirror
    }

    fn ssh(&self, read_only: bool) -> Mirror {
        let mut mirror = Mirror::of(&self.gitea.ssh("fleet"), "main");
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
    host.clone.commit("apps/colleague.yaml", "a: 1");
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
    assert_eq!(host.clone.git(&["log", "--format=%s", "--author=Drover"]), "Update web to 1.1.0");
    assert_eq!(host.clone.git(&["rev-list", "--count", "FETCH_HEAD"]), "3");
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
    assert_eq!(host.clone.git(&["show", "HEAD:apps/web/pod.yaml"]), manifest("web", "2.2.0"));
    proposes(https, "2.3.0", 3).await;
    host.api("PATCH", "pulls/3", &json!({"state": "closed"})).unwrap();
    host.eventually("DELETE", "branches/drover/images", &Json::Null);
    assert_eq!(update(https, "2.3.0", &write).await, Outcome::Declined { pull_request: url(3) });
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

#[test]
fn pushes_and_opens_pull_requests_over_https_and_ssh() {
    let host = Host { gitea: Gitea::start().unwrap(), clone: fleet() };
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
