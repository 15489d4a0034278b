//! The application's user: sends the probe's requests, and checks that the accepted ones were recorded.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::definition::Probe;
use super::instance::Instance;
use crate::cluster::eventually;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Client<'a> {
    probe: &'a Probe,
    service: SocketAddr,
    sent: usize,
    accepted: BTreeSet<usize>,
}

impl<'a> Client<'a> {
    pub(super) fn new(instance: &Instance<'_>, probe: &'a Probe) -> Result<Self> {
        let address = instance.kubectl(&["get", "service", &probe.service, "-o=jsonpath={.spec.clusterIP}"])?;
        Ok(Self { probe, service: SocketAddr::new(address.parse()?, 80), sent: 0, accepted: BTreeSet::new() })
    }

    /// Goes through kube-proxy's rules, and returns the body of the response.
    pub(super) fn request(&mut self) -> Result<String> {
        self.sent += 1;
        let request = self.probe.request.replace("{id}", &self.sent.to_string());
        let mut stream = TcpStream::connect_timeout(&self.service, TIMEOUT).context("no connection")?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response).context("no response")?;
        let (head, body) = response.split_once("\r\n\r\n").context("incomplete response")?;
        let status = head.split(' ').nth(1).unwrap_or_default();
        let reason = body.lines().next().filter(|line| !line.starts_with('<')).unwrap_or_default();
        ensure!(status == "200", "status {status} {reason}");
        self.accepted.insert(self.sent);
        Ok(body.trim().to_owned())
    }

    pub(super) fn wait_recorded(&self, instance: &Instance<'_>, skipped: &[String]) -> Result<()> {
        for (name, command) in self.probe.records.iter().filter(|(name, _)| !skipped.contains(name)) {
            eventually(&format!("every accepted request to be {name}"), || {
                let recorded = instance.kubectl(command)?.lines().filter_map(|line| line.parse().ok()).collect();
                let missing = self.accepted.difference(&recorded).count();
                ensure!(missing == 0, "{missing} of {} are missing", self.accepted.len());
                Ok(())
            })?;
        }
        Ok(())
    }

    pub(super) fn summary(&self) -> String {
        format!("{} of {} requests accepted", self.accepted.len(), self.sent)
    }
}
