//! Gives the Pods of in-memory clusters logs, and follows them.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use hub_server::identity::Context;
use proto_wire::status::{StreamLogsRequest, StreamLogsResponse};
use tests_tools::fleet::Fleet;
use tokio::time::timeout;
use tonic::Streaming;

use crate::STEP_TIMEOUT;
use crate::hub::{Credentials, channel};
use crate::status_client::Client;

/// A Pod with the containers `app` and `proxy`.
#[must_use]
pub fn pod(name: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\n\
         spec: {{containers: [{{name: app, image: app}}, {{name: proxy, image: proxy}}]}}\n"
    )
}

/// Appends to the log of `NAMESPACE_POD_CONTAINER`. Deleting the returned file ends the log.
pub fn append(fleet: &Fleet, cluster: &str, container: &str, bytes: impl AsRef<[u8]>) -> Result<PathBuf> {
    let dir = fleet.spoke_dir(cluster).join("cluster/logs");
    fs::create_dir_all(&dir)?;
    let path = dir.join(format!("{container}.log"));
    File::options().create(true).append(true).open(&path)?.write_all(bytes.as_ref())?;
    Ok(path)
}

/// Lines of 100 bytes, each of which is its number.
#[must_use]
pub fn numbered(lines: usize) -> String {
    (0..lines).map(|number| format!("{number:099}\n")).collect::<Vec<_>>().concat()
}

/// Its window is small, so that an unread log soon stalls.
pub fn client(context: &Context, address: &str) -> Result<Client> {
    let own = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
    channel(context, address, Some(&own)).map(Client::new)
}

pub struct Follower(Streaming<StreamLogsResponse>);

impl Follower {
    /// Follows a container of the bundle `web` from its first line.
    pub async fn open(mut client: Client, cluster: &str, container: &str) -> Result<Self> {
        let (cluster, bundle, container) = (cluster.into(), "web".into(), container.into());
        let request =
            StreamLogsRequest { cluster, bundle, container, tail_lines: Some(-1), follow: true, ..Default::default() };
        let mut messages = client.stream_logs(request).await?.into_inner();
        messages.message().await?.and_then(|first| first.source).context("the first message has no source")?;
        Ok(Self(messages))
    }

    /// The lines of the next message; none at the end of the log.
    pub async fn read(&mut self) -> Result<Vec<String>> {
        let message = timeout(STEP_TIMEOUT, self.0.message()).await.context("timed out waiting for a line")??;
        Ok(message.unwrap_or_default().lines.into_iter().map(|line| line.text).collect())
    }
}
