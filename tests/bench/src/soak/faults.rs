//! The soak's two faults: a leader kill during a commit, and the loss of every connection at once.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tests_tools::sys;

use super::testbed::Testbed;
use crate::{progress, show};

/// Kills the leader right after it has published a commit and acknowledged a write.
///
/// The repository is hidden until the commit is applied everywhere, so a new leader cannot mask its loss by fetching it.
pub(super) fn kill_leader(testbed: &mut Testbed) -> Result<()> {
    let change = testbed.commit()?;
    let hub = &testbed.hub;
    let leader = hub.retry("the commit is published", || {
        let leader = hub.leader()?;
        let sources = progress::sources(&hub.context, hub.address(leader))?;
        ensure!(sources.iter().any(|source| source.commit == change.commit), "{sources:?}");
        Ok(leader)
    })?;
    let repository = hub.processes.fleet.repo.dir().to_owned();
    let hidden = repository.with_extension("hidden");
    fs::rename(&repository, &hidden)?;
    testbed.memory.sample(hub)?;
    let spokes = hub.metric("streams")?[leader - 1];
    testbed.operator.write_now()?;

    let killed = Instant::now();
    testbed.hub.kill(leader);
    testbed.operator.write_now()?;
    let written = killed.elapsed();
    testbed.hub.wait_streams(testbed.clusters)?;
    let reconnected = killed.elapsed();
    testbed.wait_delivered(&change).context("a published commit was not delivered after the leader was killed")?;
    let delivered = killed.elapsed();

    fs::rename(&hidden, &repository)?;
    testbed.hub.restart(leader)?;
    show(&[
        ("leader killed during a commit", format!("replica {leader}, with {spokes} spokes")),
        ("  -> next write acknowledged", format!("{written:.2?}")),
        ("  -> all spokes connected", format!("{reconnected:.1?}")),
        ("  -> commit applied everywhere, without Git", format!("{delivered:.1?}")),
        ("  memory by replica after its restart", testbed.pause_and_sample()?),
    ]);
    Ok(())
}

/// Breaks every spoke's connection, as the restart of a load balancer would.
pub(super) fn reconnect_all(testbed: &mut Testbed) -> Result<()> {
    const COUNTERS: [&str; 3] = ["streams_refused_total", "handshakes_failed_total", "sync_delta_bytes_total"];
    let (hub, clusters) = (&testbed.hub, testbed.clusters);
    let counters = || COUNTERS.into_iter().map(|name| hub.total(name)).collect::<Result<Vec<u64>>>();
    let (before, start) = (counters()?, SystemTime::now());
    testbed.spokes.iter_mut().try_for_each(|process| process.send("disconnect"))?;
    // The slow spokes run in this process.
    sys::shut_down_connections()?;
    testbed.spokes.iter_mut().try_for_each(|process| process.receive().map(drop))?;
    // The number of streams alone could still be that of the old connections.
    let (streams, last) = hub.retry("every spoke has reconnected", || {
        let (streams, lines) = (hub.wait_streams(clusters)?, hub.logged("spoke connected", start)?);
        let names: BTreeSet<_> = lines.iter().map(|(_, fields)| fields["cluster"].as_str()).collect();
        ensure!(names.len() == clusters, "{} of {clusters} spokes have reconnected", names.len());
        Ok((streams, lines.iter().map(|(time, _)| *time).fold(start, SystemTime::max)))
    })?;
    let added: Vec<String> = counters()?.iter().zip(before).map(|(now, before)| (now - before).to_string()).collect();
    show(&[
        ("all disconnected -> all reconnected", format!("{:.1?}", last.duration_since(start)?)),
        ("  refusals, failed handshakes, bytes resent", added.join(", ")),
        ("  spokes by replica; the leader", format!("{streams:?}; replica {}", hub.leader()?)),
        ("  memory by replica", testbed.pause_and_sample()?),
    ]);
    Ok(())
}
