//! Tests the limits on input, output and shared memory, and cancellation.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, bail, ensure};
use hub_render::exec::Limits;
use hub_render::{Options, Programs};
use tests_tools::{Program, sys, tools};

use crate::bad_kustomizations::bomb;
use crate::case::{Case, programs, programs_with, to_error};

pub(crate) fn rejects_oversized_output() -> Result<()> {
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\ndata: {a: {{ repeat 100000000 \"x\" }}}\n";
    let programs = programs_with(Limits { secs: 300, memory_bytes: 1 << 33, ..Limits::default() })?;
    Case::template(text).assert_defect(&programs, "app", 0, "helm exceeded the output limit of 67108864 bytes")
}

pub(crate) fn rejects_yaml_bomb_in_values() -> Result<()> {
    let mut case = Case::template("a: b");
    case.files.insert("app/values.yaml".into(), bomb().into_bytes().into());
    let defect = case.defect(&programs_with(Limits { secs: 20, memory_bytes: 500_000_000, ..Limits::default() })?)?;
    ensure!(defect.file.starts_with("app"), "{defect}");
    Ok(())
}

/// Cancellation stops Helm long before its timeout.
pub(crate) fn cancels_unneeded_rendering() -> Result<()> {
    let case = Case::template("{{ range until 100000 }}{{ range until 100000 }}{{ end }}{{ end }}");
    let (polls, programs) = (AtomicUsize::new(0), programs()?);
    let is_wanted = || polls.fetch_add(1, Ordering::Relaxed) < 3;
    let result = programs.render(&case.listed(), |path| case.files.get(path).cloned(), &is_wanted);
    let Err(result) = result else { bail!("rendering succeeded") };
    ensure!(result.is_transient && result.defects[0].message.contains("was cancelled"), "{result:?}");
    Ok(())
}

/// The source's reader returns `None` for a file that is too large.
pub(crate) fn rejects_oversized_file() -> Result<()> {
    let case = Case::template("a: b");
    let read = |path: &str| (!path.ends_with("a.yaml")).then(|| case.files[path].clone());
    let defects = programs()?.render(&case.listed(), read, &|| true);
    let defect = defects.err().and_then(|all| all.defects.into_iter().next());
    ensure!(
        defect.as_ref().is_some_and(|one| one.file == "app/templates/a.yaml" && one.message.contains("larger than"))
    );
    Ok(())
}

const CONTAINER_BYTES: u64 = 640 << 20;

fn programs_in_container() -> Result<Programs> {
    let helm = Some(tools::program(Program::Helm)?);
    Ok(Programs::new(Options { helm, container_bytes: Some(CONTAINER_BYTES), ..Options::default() }))
}

/// A chart that holds this much memory for a moment.
fn holding(megabytes: u32) -> Case {
    Case::template(&format!(
        "{{{{ $held := repeat {megabytes}000000 \"x\" }}}}{{{{ range until 3 }}}}{{{{ $_ := contains \"xy\" $held }}}}{{{{ end }}}}\n\
         apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: x}}\n"
    ))
}

fn resident_bytes_of_children() -> Result<u64> {
    let kib = |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok())
    };
    Ok(sys::children(std::process::id())?.into_iter().filter_map(kib).sum::<u64>() * 1024)
}

/// Each of the four fits, but together they do not.
pub(crate) fn concurrent_runs_share_the_container() -> Result<()> {
    let (programs, case) = (programs_in_container()?, holding(250));
    thread::scope(|scope| {
        let runs: Vec<_> = (0..4).map(|_| scope.spawn(|| case.render(&programs).map_err(to_error))).collect();
        let mut peak = 0;
        while !runs.iter().all(thread::ScopedJoinHandle::is_finished) {
            peak = peak.max(resident_bytes_of_children()?);
            thread::sleep(Duration::from_millis(10));
        }
        ensure!((250_000_000..CONTAINER_BYTES).contains(&peak), "the runs held {peak} bytes together");
        for run in runs {
            let Ok(rendered) = run.join() else { bail!("a rendering panicked") };
            ensure!(rendered?.objects.len() == 1);
        }
        Ok(())
    })
}

/// The run would stay below the usual limit of 1 GiB, but the kernel would kill the container first.
pub(crate) fn small_container_lowers_the_limit_of_a_run() -> Result<()> {
    holding(700).assert_defect(&programs_in_container()?, "app", 0, "helm exceeded the memory limit of 5")
}
