//! Breaks one replica, and repairs it.

use anyhow::Result;
use tests_tools::sys;
use tests_wire::faults::FaultConfig;
use tests_wire::replicas::Replicas;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Kill,
    /// `SIGSTOP`.
    Freeze,
    HungDisk,
    FailingDisk,
    FullDisk,
    Partition,
    /// The replica cannot connect to the others, but they can to it.
    OneWayPartition,
    ClockHours(i64),
}

impl Fault {
    pub(super) fn inject(self, hub: &mut Replicas, replica: usize) -> Result<()> {
        let mut config = FaultConfig::default();
        match self {
            Self::Kill => hub.kill(replica),
            Self::Freeze => sys::send_signal(hub.pid(replica)?, libc::SIGSTOP)?,
            Self::HungDisk => config.sync_millis = i64::MAX,
            Self::FailingDisk => config.sync_errno = libc::EIO,
            Self::FullDisk => config.write_errno = libc::ENOSPC,
            Self::ClockHours(hours) => config.clock_millis = hours * 3_600_000,
            Self::Partition | Self::OneWayPartition => {
                let network = &hub.fault_injector()?.network;
                (1..=3).for_each(|other| network.cut(replica, other));
                if matches!(self, Self::Partition) {
                    (1..=3).for_each(|other| network.cut(other, replica));
                }
            }
        }
        hub.fault_injector()?.set(replica, config)
    }

    pub(super) fn repair(self, hub: &mut Replicas, replica: usize) -> Result<()> {
        hub.fault_injector()?.network.heal();
        hub.fault_injector()?.set(replica, FaultConfig::default())?;
        match self {
            Self::Freeze => sys::send_signal(hub.pid(replica)?, libc::SIGCONT)?,
            Self::Kill | Self::FailingDisk | Self::FullDisk => {
                hub.kill(replica);
                hub.start_replica(replica)?;
            }
            Self::HungDisk | Self::Partition | Self::OneWayPartition | Self::ClockHours(_) => {}
        }
        Ok(())
    }
}
