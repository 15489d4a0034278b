//! Linux system calls and `/proc` lookups that the standard library lacks. Holds all of this crate's `unsafe` code.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// A received signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The number, as in `libc::SIGINT`.
    pub number: i32,
    /// Sent by the kernel (Ctrl-C), so the whole foreground process group already has it.
    pub from_kernel: bool,
}

/// Makes the kernel kill the command when the *thread* that starts it ends, and gives it an empty signal mask.
///
/// Only [`crate::process::spawn`] should use it: its thread lives as long as the process does.
#[allow(unsafe_code, reason = "pre_exec is the only way to set the parent-death signal of a child")]
pub(crate) fn die_with_parent(command: &mut Command) {
    let parent = libc::pid_t::try_from(std::process::id()).unwrap_or(-1);
    let setup = move || {
        // SAFETY: plain system calls on values of this frame; all of them are async-signal-safe.
        unsafe {
            if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0 {
                return Err(io::Error::last_os_error());
            }
            // The parent may have died before prctl, in which case no signal would come.
            if libc::getppid() != parent {
                return Err(io::Error::from_raw_os_error(libc::ESRCH));
            }
            let mut none: libc::sigset_t = std::mem::zeroed();
            libc::sigemptyset(&raw mut none);
            if libc::sigprocmask(libc::SIG_SETMASK, &raw const none, std::ptr::null_mut()) != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        Ok(())
    };
    // SAFETY: the closure neither allocates nor takes locks between fork and exec.
    unsafe { command.pre_exec(setup) };
}

/// Sends a signal to one process.
#[allow(unsafe_code, reason = "the standard library can only send SIGKILL")]
pub fn send_signal(pid: u32, number: i32) -> io::Result<()> {
    let pid = libc::pid_t::try_from(pid).map_err(io::Error::other)?;
    // SAFETY: kill takes two integers.
    if unsafe { libc::kill(pid, number) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The user and system time of a process without its children. `/proc` has it only in steps of 10 ms.
#[allow(unsafe_code, reason = "the standard library has no CPU clocks")]
pub fn cpu_time(pid: u32) -> io::Result<Duration> {
    let pid = libc::pid_t::try_from(pid).map_err(io::Error::other)?;
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: both calls write only to values of this frame.
    if unsafe { libc::clock_getcpuclockid(pid, &raw mut clock) != 0 || libc::clock_gettime(clock, &raw mut time) != 0 }
    {
        return Err(io::Error::other(format!("cannot read the CPU clock of process {pid}")));
    }
    Ok(Duration::from_secs(time.tv_sec.unsigned_abs()) + Duration::from_nanos(time.tv_nsec.unsigned_abs()))
}

/// Blocks signals in this thread and all threads that it starts later, for [`wait_signal`] to receive.
#[allow(unsafe_code, reason = "the standard library knows no signals")]
pub fn block_signals(numbers: &[i32]) -> io::Result<()> {
    let set = signal_set(numbers);
    // SAFETY: the set is initialised and outlives the call.
    match unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

/// Waits for one of the given signals, which [`block_signals`] holds back.
#[allow(unsafe_code, reason = "the standard library knows no signals")]
pub fn wait_signal(numbers: &[i32]) -> io::Result<Signal> {
    let set = signal_set(numbers);
    loop {
        // SAFETY: siginfo_t is plain data, for which zeroes are a value; both pointers outlive the call.
        let (number, code) = unsafe {
            let mut info: libc::siginfo_t = std::mem::zeroed();
            (libc::sigwaitinfo(&raw const set, &raw mut info), info.si_code)
        };
        if number > 0 {
            return Ok(Signal { number, from_kernel: code == libc::SI_KERNEL });
        }
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}

#[allow(unsafe_code, reason = "a sigset_t is filled by calls only")]
fn signal_set(numbers: &[i32]) -> libc::sigset_t {
    // SAFETY: sigset_t is plain data; sigemptyset initialises it before any use.
    unsafe {
        let mut set: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        for number in numbers {
            libc::sigaddset(&raw mut set, *number);
        }
        set
    }
}

/// Makes this process a subreaper, so that it can find and kill orphaned descendants.
#[allow(unsafe_code, reason = "the standard library does not offer prctl")]
pub fn adopt_orphans() -> io::Result<()> {
    // SAFETY: prctl takes integers here.
    if unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Reaps a child that has no `std::process::Child` handle. Returns false while it runs.
#[allow(unsafe_code, reason = "adopted children have no handle in the standard library")]
pub fn reap(pid: u32) -> io::Result<bool> {
    let pid = libc::pid_t::try_from(pid).map_err(io::Error::other)?;
    // SAFETY: a null status pointer is allowed.
    match unsafe { libc::waitpid(pid, std::ptr::null_mut(), libc::WNOHANG) } {
        -1 => Err(io::Error::last_os_error()),
        taken => Ok(taken == pid),
    }
}

/// Waits for a child. Returns its CPU time with that of its own children, and the peak memory of the largest, in bytes.
#[allow(unsafe_code, reason = "the standard library does not return a child's resource usage")]
pub fn wait_with_usage(pid: u32) -> io::Result<(Duration, u64)> {
    let pid = libc::pid_t::try_from(pid).map_err(io::Error::other)?;
    // SAFETY: rusage has only integers, for which zero is valid.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: `usage` is valid for writes, and the status may be null.
    if unsafe { libc::wait4(pid, std::ptr::null_mut(), 0, &raw mut usage) } < 0 {
        return Err(io::Error::last_os_error());
    }
    let time = |value: libc::timeval| Duration::from_micros((value.tv_sec * 1_000_000 + value.tv_usec).unsigned_abs());
    Ok((time(usage.ru_utime) + time(usage.ru_stime), usage.ru_maxrss.unsigned_abs() * 1024))
}

/// The soft and hard limits on open file descriptors.
#[allow(unsafe_code, reason = "the standard library does not offer getrlimit")]
pub fn descriptor_limits() -> io::Result<(u64, u64)> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is to a value of this frame.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } == 0 {
        Ok((limit.rlim_cur, limit.rlim_max))
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Raises the soft limit on open file descriptors to the hard limit, for this process and its future children.
#[allow(unsafe_code, reason = "the standard library does not offer setrlimit")]
pub fn raise_descriptor_limit() -> io::Result<()> {
    let (_, hard) = descriptor_limits()?;
    let limit = libc::rlimit { rlim_cur: hard, rlim_max: hard };
    // SAFETY: the pointer is to a value of this frame.
    if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit) } == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Sets the nice value of all threads of this process. Threads that start later inherit it.
#[allow(unsafe_code, reason = "the standard library does not offer setpriority")]
pub fn set_nice(value: i32) -> io::Result<()> {
    for entry in fs::read_dir("/proc/self/task")? {
        let Some(thread) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
        // SAFETY: setpriority takes integers.
        if unsafe { libc::setpriority(libc::PRIO_PROCESS, thread, value) } != 0 {
            let error = io::Error::last_os_error();
            // The thread may have ended since the listing.
            if error.raw_os_error() != Some(libc::ESRCH) {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Shuts down every IPv4 connection of this process, and returns their number. The descriptors stay open for their
/// owners, who see the end of the stream.
#[allow(unsafe_code, reason = "the standard library reaches only sockets that the caller owns")]
pub fn shut_down_connections() -> io::Result<usize> {
    let names = fs::read_dir("/proc/self/fd")?.flatten().map(|entry| entry.file_name());
    let descriptors: Vec<i32> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
    let shut_down = |descriptor: &i32| {
        // SAFETY: sockaddr is plain data, and the kernel writes at most `length` bytes of it. Both calls fail without
        // an effect on a descriptor that is closed or not a socket.
        unsafe {
            let mut peer: libc::sockaddr = std::mem::zeroed();
            let mut length = size_of::<libc::sockaddr>() as libc::socklen_t;
            libc::getpeername(*descriptor, &raw mut peer, &raw mut length) == 0
                && i32::from(peer.sa_family) == libc::AF_INET
                && libc::shutdown(*descriptor, libc::SHUT_RDWR) == 0
        }
    };
    Ok(descriptors.into_iter().filter(shut_down).count())
}

/// The processes whose parent is `pid`.
pub fn children(pid: u32) -> io::Result<Vec<u32>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(child) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        // The process may have exited since the listing.
        let Ok(stat) = fs::read_to_string(format!("/proc/{child}/stat")) else {
            continue;
        };
        // The name in parentheses may contain anything. State and parent follow the last `)`.
        let parent = stat.rsplit(')').next().and_then(|rest| rest.split_whitespace().nth(1));
        if parent == Some(pid.to_string().as_str()) {
            found.push(child);
        }
    }
    Ok(found)
}

/// Whether the given process listens on a loopback port.
///
/// A successful connection would not prove it, because another process may have taken the port first.
pub fn listens(pid: u32, port: u16) -> io::Result<bool> {
    const LISTEN: &str = "0A";
    let wanted = sockets(port, |_, state| state == LISTEN)?;
    if wanted.is_empty() { Ok(false) } else { has_any(pid, &wanted) }
}

/// Finds the process with a loopback connection between two ports. Both are needed, because the kernel reuses a source
/// port for different destinations.
pub fn caller(from: u16, to: u16) -> io::Result<Option<u32>> {
    let wanted = sockets(from, |remote, _| remote == loopback(to))?;
    let pids = fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    // Other users' processes are unreadable, and never the one we want.
    let mut owners = pids.filter(|pid| has_any(*pid, &wanted).unwrap_or(false));
    Ok(owners.next())
}

/// A loopback address in the format of `/proc/net/tcp`.
fn loopback(port: u16) -> String {
    format!("0100007F:{port:04X}")
}

/// Lists the `socket:[inode]` names of sockets on a loopback port, filtered by remote address and state.
fn sockets(port: u16, is_wanted: impl Fn(&str, &str) -> bool) -> io::Result<Vec<String>> {
    let local = loopback(port);
    let sockets = fs::read_to_string("/proc/net/tcp")?;
    let fields = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let wanted = fields
        .filter(|fields| matches!(fields[..], [_, at, remote, state, ..] if at == local && is_wanted(remote, state)));
    Ok(wanted.filter_map(|fields| fields.get(9).map(|inode| format!("socket:[{inode}]"))).collect())
}

fn has_any(pid: u32, wanted: &[String]) -> io::Result<bool> {
    let open = match fs::read_dir(format!("/proc/{pid}/fd")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        open => open?,
    };
    // A descriptor that was closed since the listing is skipped.
    Ok(open
        .filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
        .any(|target| wanted.iter().any(|socket| target.as_os_str() == socket.as_str())))
}
