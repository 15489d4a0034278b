//! Simulates container logs with files named `logs/NAMESPACE_POD_CONTAINER.log` in the cluster's directory.

use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use spoke_core::port::log::{LogReader, LogRequest, tail};
use spoke_core::port::{ClusterFuture, Failure, Reason};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};

use crate::state::fail;

const POLL: Duration = Duration::from_millis(200);
const READ_BYTES: usize = 16 * 1024;

struct LogFile {
    file: File,
    /// Set while following. Deleting the file ends the log.
    followed: Option<PathBuf>,
}

pub(crate) async fn open(dir: Option<&Path>, request: LogRequest) -> Result<Box<dyn LogReader>, Failure> {
    let LogRequest { namespace, pod, container, tail_lines, follow, .. } = request;
    let name = format!("{namespace}_{pod}_{container}.log").replace('/', "_");
    let path = dir.map(|dir| dir.join("logs").join(name)).filter(|path| path.exists());
    let path = path.ok_or_else(|| fail(Reason::Invalid, "this cluster is simulated, and runs no containers"))?;
    let mut file = File::open(&path).await.map_err(unreadable)?;
    if tail_lines.is_some() {
        let all = tokio::fs::read(&path).await.map_err(unreadable)?;
        file.seek(SeekFrom::Start((all.len() - tail(&all, tail_lines).len()) as u64)).await.map_err(unreadable)?;
    }
    Ok(Box::new(LogFile { file, followed: follow.then_some(path) }))
}

impl LogReader for LogFile {
    fn read(&mut self) -> ClusterFuture<'_, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(async move {
            let mut bytes = Vec::with_capacity(READ_BYTES);
            loop {
                let may_grow = self.followed.as_deref().is_some_and(Path::exists);
                match self.file.read_buf(&mut bytes).await.map_err(unreadable)? {
                    0 if may_grow => tokio::time::sleep(POLL).await,
                    0 => return Ok(None),
                    _ => return Ok(Some(bytes)),
                }
            }
        })
    }
}

fn unreadable(error: io::Error) -> Failure {
    fail(Reason::Invalid, format!("cannot read the simulated log: {error}"))
}
