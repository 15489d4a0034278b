//! Runs a hub with a TLS and a `wss://` port, and real spokes that each reach one of them through their own [`Link`].

use std::fs;

use anyhow::{Context as _, Result};
use proto_model::token::JoinToken;
use tests_tools::fleet::{self, Fleet};
use tests_tools::process::Process;

use crate::hub::config_map;
use crate::link::{Link, Shape};

const BUNDLE: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: web}\n\
                      spec: {path: web, namespace: shop, targets: [{selector: {}}]}\n";

#[derive(Clone, Copy, Debug)]
pub enum Transport {
    Tls,
    WebSocket,
}

pub struct LinkedHub {
    pub fleet: Fleet,
}

pub struct LinkedSite {
    pub name: String,
    /// The hub's address by way of the link.
    pub address: String,
    pub link: Link,
    pub spoke: Process,
}

impl LinkedHub {
    pub fn start(args: &[&str]) -> Result<Self> {
        let mut fleet = Fleet::new()?;
        let outer = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        let [certificate, key] = ["outer.pem", "outer.key"].map(|name| fleet.dir().join(name));
        fs::write(&certificate, outer.cert.pem())?;
        fs::write(&key, outer.signing_key.serialize_pem())?;
        let tls = format!("--websocket-tls={},{}", certificate.display(), key.display());
        fleet.hub_args(&[&["--websocket=127.0.0.1:0", &tls], args].concat());
        fleet.env([("DROVER_WEBSOCKET_CA".to_owned(), certificate.display().to_string())]);
        fleet.repo.write("drover.yaml", BUNDLE)?;
        fleet.repo.write("web/web.yaml", &config_map("web", "first"))?;
        fleet.repo.commit("initial commit")?;
        fleet.start_hub()?;
        Ok(Self { fleet })
    }

    /// Starts a spoke whose token names only its link.
    pub fn join(&self, name: &str, transport: Transport, args: &[&str]) -> Result<LinkedSite> {
        let (scheme, port) = match transport {
            Transport::Tls => ("", fs::read_to_string(self.fleet.hub_dir().join("port"))?),
            Transport::WebSocket => ("wss://", self.fleet.endpoint("websocket")?),
        };
        let link = Link::bind()?;
        link.forward_to(port.trim().rsplit(':').next().context("no port")?.parse()?, Shape::FAST)?;
        let address = format!("{scheme}{}", link.address()?);
        let token = self.fleet.drover(&[
            "cluster",
            "join-token",
            "--cluster",
            name,
            "--label",
            "tier=store",
            "--label",
            &format!("site={name}"),
        ])?;
        let token = JoinToken { addresses: vec![address.clone()], ..JoinToken::parse(&token)? };
        let spoke = self.start_spoke(name, args, [("DROVER_TOKEN".to_owned(), token.encode())])?;
        Ok(LinkedSite { name: name.to_owned(), address, link, spoke })
    }

    /// Restarts a spoke with only its link's address, instead of those that it has learned from the hub.
    pub fn restart(&self, site: &mut LinkedSite, env: impl IntoIterator<Item = (String, String)>) -> Result<()> {
        site.spoke.kill();
        let path = self.fleet.spoke_dir(&site.name).join(proto_model::join::ENROLLMENT_FILE);
        let mut enrollment: serde_json::Value = serde_json::from_slice(&fs::read(&path)?)?;
        enrollment["addresses"] = vec![site.address.as_str()].into();
        fs::write(path, enrollment.to_string())?;
        site.spoke = self.start_spoke(&site.name, &[], env)?;
        Ok(())
    }

    /// Commits a new value and waits until these sites have applied it.
    pub fn release<'a>(&self, value: &str, sites: impl IntoIterator<Item = &'a LinkedSite>) -> Result<()> {
        self.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
        let commit = self.fleet.repo.commit(value)?;
        for site in sites {
            let waited = self.fleet.wait("the site runs the release", |status| {
                let web = fleet::bundle(status, &site.name, "main/web");
                web.is_some_and(|web| {
                    web["commit"] == *commit && web["sync"] == "Applied" && web["health"] == "Healthy"
                })
            });
            waited.with_context(|| self.fleet.spoke_log(&site.name))?;
        }
        Ok(())
    }

    fn start_spoke(
        &self,
        name: &str,
        args: &[&str],
        env: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Process> {
        let mut command = self.fleet.command("drover-spoke");
        command.args(["--memory", "--cluster", name, "--dir"]).arg(self.fleet.spoke_dir(name)).args(args).envs(env);
        Process::start(name, command, &self.fleet.dir().join(format!("spoke-{name}.log")))
    }
}
