//! A TCP proxy on loopback that limits bandwidth, delays bytes, cuts connections and counts what it delivers.
//!
//! Its queue has no limit, which is the worst case for a ping behind data. It loses no packets, and does not count TCP
//! and IP headers.

pub mod sites;

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use proto_model::limits;

const SEGMENT_BYTES: usize = 1_400;

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// For each connection and direction.
    pub bytes_per_sec: u64,
    /// In each direction.
    pub delay: Duration,
    /// Each connection is cut after this time. Bytes in transit are lost.
    pub cut_after: Duration,
    /// Each connection is cut once it has delivered this many bytes in one direction.
    pub cut_after_bytes: u64,
}

impl Shape {
    pub const FAST: Self = Self {
        bytes_per_sec: u64::MAX,
        delay: Duration::ZERO,
        cut_after: Duration::from_secs(24 * 3600),
        cut_after_bytes: u64::MAX,
    };
    pub const THIN: Self = Self {
        bytes_per_sec: limits::THIN_LINK_BYTES_PER_SEC,
        delay: Duration::from_millis(limits::THIN_LINK_DELAY_MILLIS),
        ..Self::FAST
    };

    /// The time that the bytes occupy the link.
    #[must_use]
    pub fn transfer_time(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.bytes_per_sec as f64)
    }
}

/// Totals since the link was opened. Bytes include TLS and HTTP/2.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    pub to_spoke_bytes: u64,
    pub to_hub_bytes: u64,
    /// Pieces of up to 1,400 bytes in both directions. Each would be one packet.
    pub segments: u64,
    pub connections: u64,
}

#[derive(Debug, Default)]
struct Counters {
    to_spoke: Arc<Delivered>,
    to_hub: Arc<Delivered>,
    connections: AtomicU64,
}

#[derive(Debug, Default)]
struct Delivered {
    bytes: AtomicU64,
    segments: AtomicU64,
}

#[derive(Debug)]
pub struct Link {
    listener: TcpListener,
    counters: Arc<Counters>,
}

impl Link {
    pub fn bind() -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no port is free")?;
        Ok(Self { listener, counters: Arc::default() })
    }

    pub fn address(&self) -> Result<String> {
        Ok(self.listener.local_addr()?.to_string())
    }

    /// Forwards connections to a port on loopback, until the process exits.
    pub fn forward_to(&self, port: u16, shape: Shape) -> Result<()> {
        self.forward_while(port, shape, || true)
    }

    /// Like [`Self::forward_to`], but closes new connections unless `is_open`. Established ones go on.
    pub fn forward_while(&self, port: u16, shape: Shape, is_open: impl Fn() -> bool + Send + 'static) -> Result<()> {
        let (listener, counters) = (self.listener.try_clone()?, Arc::clone(&self.counters));
        thread::spawn(move || {
            for spoke in listener.incoming().flatten().filter(|_| is_open()) {
                // If the hub is down, the spoke sees its connection close.
                let _ = connect(spoke, port, shape, &counters);
            }
        });
        Ok(())
    }

    #[must_use]
    pub fn traffic(&self) -> Traffic {
        let Counters { to_spoke, to_hub, connections } = &*self.counters;
        Traffic {
            to_spoke_bytes: to_spoke.bytes.load(Ordering::Relaxed),
            to_hub_bytes: to_hub.bytes.load(Ordering::Relaxed),
            segments: to_spoke.segments.load(Ordering::Relaxed) + to_hub.segments.load(Ordering::Relaxed),
            connections: connections.load(Ordering::Relaxed),
        }
    }
}

fn connect(spoke: TcpStream, port: u16, shape: Shape, counters: &Counters) -> Result<()> {
    let hub = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    counters.connections.fetch_add(1, Ordering::Relaxed);
    // The TCP handshake takes one round trip.
    let (ready_at, cut_at) = (Instant::now() + 2 * shape.delay, Instant::now() + shape.cut_after);
    let directions = [(spoke.try_clone()?, hub.try_clone()?, &counters.to_hub), (hub, spoke, &counters.to_spoke)];
    for (source, sink, count) in directions {
        sink.set_nodelay(true)?;
        let ((queue, queued), count) = (mpsc::channel(), Arc::clone(count));
        thread::spawn(move || schedule(source, shape, ready_at, &queue));
        thread::spawn(move || deliver(sink, &queued, cut_at, shape.cut_after_bytes, &count));
    }
    Ok(())
}

/// Bytes with their time of arrival.
type Segment = (Instant, Vec<u8>);

fn schedule(mut source: TcpStream, shape: Shape, mut idle_at: Instant, queue: &mpsc::Sender<Segment>) {
    let mut buffer = [0; SEGMENT_BYTES];
    while let Ok(count @ 1..) = source.read(&mut buffer) {
        idle_at = idle_at.max(Instant::now()) + shape.transfer_time(count as u64);
        // Reading continues after a cut, because a reset would discard bytes that count as delivered.
        let _ = queue.send((idle_at + shape.delay, buffer[..count].to_vec()));
    }
}

fn deliver(mut sink: TcpStream, queued: &mpsc::Receiver<Segment>, cut_at: Instant, bytes_max: u64, count: &Delivered) {
    let until = |at: Instant| at.saturating_duration_since(Instant::now());
    let mut delivered = 0;
    while let Ok((arrival, bytes)) = queued.recv_timeout(until(cut_at)) {
        thread::sleep(until(arrival.min(cut_at)));
        if arrival > cut_at || delivered >= bytes_max {
            break;
        }
        // Counted first, so that the total is never behind what the receiver has seen.
        delivered += bytes.len() as u64;
        count.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        count.segments.fetch_add(1, Ordering::Relaxed);
        if sink.write_all(&bytes).is_err() {
            break;
        }
    }
    // The socket may be closed already.
    let _ = sink.shutdown(Shutdown::Write);
}
