//! Tests that the denials of a starting API server fail no release, and that a lasting denial does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use anyhow::{Result, ensure};
use tests_cluster::proxy::{Proxy, ProxyAction, RequestHead, status};
use tests_cluster::site::{Site, config_map};
use tests_tools::Options;

const POLICY: &str = "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\n\
                      spec: {waves: [{name: all}], onFailure: rollback}\n";
/// Requests for the object, after which the server has loaded its roles.
const DENIALS: u32 = 3;

#[derive(Default)]
struct Server {
    /// Restarts at the next write of the object.
    will_restart: AtomicBool,
    denials_left: AtomicU32,
    /// Denies the object although it is ready.
    is_forbidden: AtomicBool,
}

impl Server {
    fn answer(&self, request: &RequestHead) -> ProxyAction {
        let is_for_object = request.path.contains("/configmaps/app");
        let denial =
            || ProxyAction::Respond(status(403, "Forbidden", "User \"spoke\" cannot access this resource", ""));
        if is_for_object && request.is_write() && self.will_restart.swap(false, Ordering::SeqCst) {
            self.denials_left.store(DENIALS, Ordering::SeqCst);
            return ProxyAction::DropRequest;
        }
        let count = |left: u32| (left > 0).then(|| left - u32::from(is_for_object));
        let is_starting = self.denials_left.try_update(Ordering::SeqCst, Ordering::SeqCst, count).is_ok();
        if is_starting || (is_for_object && self.is_forbidden.load(Ordering::SeqCst)) {
            return denial();
        }
        ProxyAction::Forward
    }
}

#[test]
#[ignore = "needs an API server"]
fn release_outlasts_the_denials_of_a_restart_but_not_a_lasting_one() -> Result<()> {
    let (mut site, server) = (Site::start(Options::bare("restart"))?, Arc::new(Server::default()));
    let shared = Arc::clone(&server);
    let policy = Arc::new(move |request: &RequestHead| shared.answer(request));
    let proxy = Proxy::start(&site.cluster, &site.fleet.dir().join("proxied.json"), policy, Arc::new(|_| {}))?;
    site.join(proxy.kubeconfig())?;
    site.write("rollout.drover.yaml", POLICY)?;
    site.bundle("app", "  namespace: default\n")?;
    site.write("app/app.yaml", &config_map("app", "first"))?;
    site.settle("the first release")?;

    server.will_restart.store(true, Ordering::SeqCst);
    site.write("app/app.yaml", &config_map("app", "second"))?;
    site.settle("a release during the restart")?;
    ensure!(!server.will_restart.load(Ordering::SeqCst) && server.denials_left.load(Ordering::SeqCst) == 0);
    ensure!(site.object("configmap", "app", "default")?["data"].to_string().contains("second"));
    let events = site.fleet.drover(&["get", "events"])?;
    ensure!(!events.to_lowercase().contains("fail"), "{events}");

    server.is_forbidden.store(true, Ordering::SeqCst);
    site.write("app/app.yaml", &config_map("app", "third"))?;
    site.fleet.repo.commit("a release that is denied for good")?;
    tests_tools::fleet::wait_for("the release fails", || {
        Ok(site.fleet.drover(&["get", "events"])?.to_lowercase().contains("fail"))
    })?;
    let described = site.fleet.drover(&["rollout", "describe", "app"])?;
    ensure!(described.contains("cannot access this resource"), "{described}");
    Ok(())
}
