//! Tests the size limits on input and output, and cancellation.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, bail, ensure};
use hub_render::exec::Limits;

use crate::bad_kustomizations::bomb;
use crate::case::{Case, programs, programs_with};

pub(crate) fn rejects_oversized_output() -> Result<()> {
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\ndata: {a: {{ repeat 100000000 \"x\" }}}\n";
    let programs = programs_with(Limits { memory_bytes: 1 << 33, ..Limits::default() })?;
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
