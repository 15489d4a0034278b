//! Runs a hub and one real spoke that reaches it only through a [`Link`].

use std::collections::BTreeSet;
use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result};
use hub_server::identity::Context;
use proto_wire::compress::compress;
use proto_wire::status::{DeploymentDetails, FleetStatus, GetFleetStatusRequest, SyncState};
use tests_tools::fleet::{Backend, Fleet};

use crate::hub::{Credentials, channel};
use crate::link::{Link, Shape};
use crate::{access, logs, poll_until, status_client};

pub const CLUSTER: &str = "site";

/// A ConfigMap with a small field and random text.
#[derive(Clone, Copy, Debug)]
pub struct NoisyObject {
    pub bundle: &'static str,
    /// Determines its name and its text.
    pub number: u64,
    pub bytes: usize,
}

impl NoisyObject {
    fn path(&self) -> String {
        format!("{}/object-{:04}.yaml", self.bundle, self.number)
    }

    /// The field is in the middle of the text, so that a patch has to find the text on both sides.
    fn yaml(&self, field: &str) -> String {
        let mut state = (self.number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let mut letter = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            char::from(letters[(state % 64) as usize])
        };
        let [before, after]: [String; 2] = [(); 2].map(|()| (0..self.bytes / 2).map(|_| letter()).collect());
        format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{}}}\n\
             data: {{a: \"{before}\", field: \"{field}\", z: \"{after}\"}}\n",
            self.number
        )
    }
}

pub struct RemoteSite {
    pub link: Link,
    /// The size of all objects, compressed together.
    pub content_bytes: u64,
    pub fleet: Fleet,
    /// Does not use the link.
    client: status_client::Client,
    objects: u64,
    head: String,
}

impl RemoteSite {
    /// Starts the hub and waits until it has published the objects.
    pub async fn start(shape: Shape, objects: &[NoisyObject]) -> Result<Self> {
        let link = Link::bind()?;
        let mut fleet = Fleet::with_address(|_| link.address())?;
        let port: u16 = fs::read_to_string(fleet.hub_dir().join("port"))?.trim().parse()?;
        link.forward_to(port, shape)?;
        let direct = format!("127.0.0.1:{port}");
        let mut stored: serde_json::Value = serde_json::from_slice(&fs::read(fleet.context())?)?;
        stored["addresses"] = vec![direct.as_str()].into();
        fs::write(fleet.context(), stored.to_string())?;
        let context: Context = serde_json::from_value(stored)?;
        let admin = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };

        fleet.repo.write("drover.yaml", &declarations(objects))?;
        let mut content = String::new();
        for object in objects {
            let yaml = object.yaml("first");
            fleet.repo.write(&object.path(), &yaml)?;
            content.push_str(&yaml);
        }
        let head = fleet.repo.commit("initial commit")?;
        fleet.start_hub()?;
        let client = status_client::Client::new(channel(&context, &direct, Some(&admin))?);
        let content_bytes = compress(content.as_bytes(), None)?.len() as u64;
        let site = Self { link, content_bytes, fleet, client, objects: objects.len() as u64, head };
        site.wait_published().await?;
        Ok(site)
    }

    /// Starts the spoke and waits until it has applied everything. Returns when it was started.
    pub async fn first_sync(&mut self) -> Result<Instant> {
        self.fleet.join(CLUSTER, Backend::Memory)?;
        let started = Instant::now();
        self.wait_applied().await?;
        Ok(started)
    }

    /// Like [`Self::first_sync`], and adds a Pod with this log to the bundle `web`.
    pub async fn first_sync_with_log(&mut self, log: &str) -> Result<()> {
        self.fleet.spoke_args(&["--ask", "logs"]);
        self.fleet.repo.write("web/pod.yaml", &logs::pod("web"))?;
        (self.head, self.objects) = (self.fleet.repo.commit("a Pod")?, self.objects + 1);
        self.first_sync().await?;
        self.fleet.wait_settled(&self.head)?;
        logs::append(&self.fleet, CLUSTER, "web_web_app", log).map(drop)
    }

    /// Has a connection of its own, which does not use the link.
    pub fn status_client(&self) -> Result<status_client::Client> {
        let context = access::read_context(&self.fleet.context())?;
        logs::client(&context, context.addresses.first().context("the context has no address")?)
    }

    /// Commits a new value of the object's field and waits until it is applied. Returns when the hub published it.
    pub async fn change(&mut self, object: &NoisyObject, field: &str) -> Result<Instant> {
        self.change_all(&[*object], field).await
    }

    /// Like [`Self::change`], for several objects in one commit.
    pub async fn change_all(&mut self, objects: &[NoisyObject], field: &str) -> Result<Instant> {
        objects.iter().try_for_each(|object| self.fleet.repo.write(&object.path(), &object.yaml(field)))?;
        self.head = self.fleet.repo.commit("a change")?;
        self.wait_published().await?;
        let published = Instant::now();
        self.wait_applied().await?;
        Ok(published)
    }

    async fn wait_published(&self) -> Result<()> {
        let is_published = |status: FleetStatus| status.sources.iter().any(|source| source.commit == self.head);
        poll_until("the commit is published", async || Ok(is_published(self.status().await?))).await
    }

    /// Waits until the spoke reports every object of the newest commit as applied.
    async fn wait_applied(&self) -> Result<()> {
        let is_applied =
            |bundle: &&DeploymentDetails| bundle.newest_commit == self.head && bundle.sync() == SyncState::Applied;
        let all_applied = async || {
            let status = self.status().await?;
            let stored = status.clusters.iter().filter(|cluster| cluster.acked_generation == cluster.generation);
            let applied = stored.flat_map(|cluster| &cluster.deployments).filter(is_applied);
            Ok(applied.map(|bundle| u64::from(bundle.objects)).sum::<u64>() == self.objects)
        };
        let waited = poll_until("the spoke has applied every object", all_applied).await;
        waited.with_context(|| format!("{:?}\n{}", self.link.traffic(), self.fleet.spoke_log(CLUSTER)))
    }

    async fn status(&self) -> Result<FleetStatus> {
        status_client::fleet_status(&mut self.client.clone(), GetFleetStatusRequest::default()).await
    }
}

fn declarations(objects: &[NoisyObject]) -> String {
    let mut text = format!("apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {CLUSTER}}}\n");
    for bundle in objects.iter().map(|object| object.bundle).collect::<BTreeSet<_>>() {
        text.push_str(&format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {bundle}}}\n\
             spec: {{path: {bundle}, namespace: {bundle}, targets: [{{name: all, selector: {{}}}}]}}\n"
        ));
    }
    text
}
