//! Writes a backup archive directly to the requesting client's stream.

use std::io::{self, Write};
use std::sync::Arc;

use hub_store::Kind;
use proto_model::Digest;
use proto_wire::control::BackupPart;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::info;

use super::{ABOUT, AUTHORITY, AUTHORITY_KEY, About, BODIES, END, Error, FLEET, MAC_KEY, VERSION};
use crate::identity::Identity;
use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::spawn;
use crate::storage::{BodyCache, FleetState, gc};

#[derive(Clone)]
pub(crate) struct BackupWriter {
    identity: Arc<Identity>,
    bodies: Arc<BodyCache>,
    replicas: Replicas,
}

impl BackupWriter {
    pub(crate) fn new(identity: Arc<Identity>, bodies: Arc<BodyCache>, replicas: Replicas) -> Self {
        Self { identity, bodies, replicas }
    }

    /// Writes a backup of `state` and returns the number of bodies in it. Blocks.
    fn write(&self, state: &FleetState, out: impl Write) -> Result<usize, Error> {
        let store = self.bodies.store();
        let missing = gc::missing(state.fleet(), store)?;
        if !missing.is_empty() {
            missing.iter().for_each(|digest| self.bodies.mark_missing(*digest));
            return Err(Error::MissingBodies(missing.len()));
        }
        // A restore takes a rotated CA from `fleet`, and any other from the files.
        let authority = self.identity.authority();
        if authority.stage().serial != state.fleet().access_control().ca_serial() {
            return Err(Error::CaChanged);
        }
        let keys = self.identity.keys(&authority);
        let about = About {
            version: VERSION,
            hub_id: self.identity.hub.hub_id.clone(),
            written_by: env!("CARGO_PKG_VERSION").to_owned(),
            applied_index: state.index,
            at_unix_millis: state.fleet().at_unix_millis(),
            replicas: self.replicas.members().iter().map(|member| format!("{:016x}", member.id)).collect(),
        };
        let failed = |source| Error::Io { what: "cannot write the backup".into(), source };
        let mut encoder = zstd::Encoder::new(out, zstd::DEFAULT_COMPRESSION_LEVEL).map_err(failed)?;
        encoder.include_checksum(true).map_err(failed)?;
        let mut archive = Archive(tar::Builder::new(encoder));
        archive.add(ABOUT, &serde_json::to_vec_pretty(&about).unwrap_or_default()).map_err(failed)?;
        archive.add(AUTHORITY, authority.roots_pem().as_bytes()).map_err(failed)?;
        archive.add(AUTHORITY_KEY, &keys.authority).map_err(failed)?;
        archive.add(MAC_KEY, &keys.mac).map_err(failed)?;
        archive.add(FLEET, &state.fleet().encode()).map_err(failed)?;
        let needed = gc::needed(state.fleet(), store)?;
        for digest in &needed {
            // A body can be garbage collected while the backup runs. A retry uses a newer state that does not reference
            // it.
            let (Some(kind), Some(body)) = (store.kind(digest)?, store.get(digest)?) else {
                return Err(Error::MissingBodies(1));
            };
            archive.add(&body_path(kind, digest), &body).map_err(failed)?;
        }
        archive.add(END, needed.len().to_string().as_bytes()).map_err(failed)?;
        let mut out = archive.0.into_inner().and_then(zstd::Encoder::finish).map_err(failed)?;
        out.flush().map_err(failed)?;
        Ok(needed.len())
    }

    /// Streams a backup in chunks, at the pace of the client. The stream ends after `on_complete`.
    pub(crate) fn send(
        &self,
        state: FleetState,
        on_complete: impl Future<Output = ()> + Send + 'static,
    ) -> mpsc::Receiver<Result<BackupPart, Status>> {
        let (out, parts) = mpsc::channel(limits::BACKUP_PARTS_WAITING_MAX);
        let this = self.clone();
        spawn_blocking(move || {
            let parts = ChunkWriter { out: out.clone(), part: Vec::with_capacity(limits::BACKUP_PART_BYTES) };
            match this.write(&state, parts) {
                Ok(bodies) => {
                    info!(bodies, entry = state.index, "sent a backup");
                    spawn(async move {
                        on_complete.await;
                        drop(out);
                    });
                }
                // The client may have disconnected.
                Err(error) => drop(out.blocking_send(Err(Status::unavailable(error.to_string())))),
            }
        });
        parts
    }
}

fn body_path(kind: Kind, digest: &Digest) -> String {
    format!("{BODIES}/{}/{digest}", kind as u8)
}

struct Archive<W: Write>(tar::Builder<W>);

impl<W: Write> Archive<W> {
    fn add(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        self.0.append_data(&mut header, path, content)
    }
}

/// Buffers writes into stream messages.
struct ChunkWriter {
    out: mpsc::Sender<Result<BackupPart, Status>>,
    part: Vec<u8>,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let free = limits::BACKUP_PART_BYTES - self.part.len();
        let (chunk, _) = bytes.split_at(free.min(bytes.len()));
        self.part.extend_from_slice(chunk);
        if self.part.len() == limits::BACKUP_PART_BYTES {
            self.flush()?;
        }
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.part.is_empty() {
            return Ok(());
        }
        let next = Vec::with_capacity(limits::BACKUP_PART_BYTES);
        let data = std::mem::replace(&mut self.part, next).into();
        let closed = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected");
        self.out.blocking_send(Ok(BackupPart { data })).map_err(closed)
    }
}
