//! Checks whether a hub's memory and disk level off, with 100 stores and shortened retention.
//!
//! A hub fetches a source at most once a second, so each region's team has a source of its own. Every commit is
//! published and rolled out by itself.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use tests_tools::fleet::Repo;
use tests_wire::procfs;

use super::repository::{self, REGIONS, declaration};
use super::{Size, StoreHub, TIMEOUT, connect, retry};
use crate::figure::Figure;
use crate::{folder, progress, show};

const STORES: usize = 100;
const ARGS: [&str; 4] = ["--history-retention", "30s", "--body-grace-secs", "20"];
/// Lets the history and the content expire, and the heap be trimmed.
const SETTLE: Duration = Duration::from_secs(65);

pub(crate) fn run(size: Size) -> Result<()> {
    let ((_temp_dir, dir), mut files, mut teams) = (folder()?, repository::files(STORES), Vec::new());
    for region in 0..REGIONS {
        let (name, repo) = (format!("team-{region}"), Repo::new(dir.join(region.to_string()))?);
        let targets = format!("targets: [{{selector: {{matchLabels: {{region: r{region}}}}}}}]");
        let spec = format!("{{namespace: team, variables: {{id: {{}}, zone: {{}}}}, {targets}}}");
        let bundle = ("team/drover.yaml".to_owned(), declaration("Bundle", "team", &spec));
        repository::commit(&repo, &[bundle, repository::manifests("team", "first")])?;
        let may = "may: {namespaces: [team], clusters: {selector: {}}}";
        let source = declaration("Source", &name, &format!("{{url: '{}', ref: main, {may}}}", repo.dir().display()));
        files.push((format!("{name}.drover.yaml"), source));
        teams.push(repo);
    }
    let subject = StoreHub::start(&files, &ARGS)?;
    subject.finish(&subject.hub.head()?)?;
    let mut clients = connect(&subject.hub.fleet, 0..STORES, 1)?;
    let (rounds, mut sizes) = (size.retention_commits / REGIONS / 2, Vec::new());
    for half in 0..2 {
        for round in half * rounds..(half + 1) * rounds {
            commit_to_each(&subject, &teams, &format!("v{round}"))?;
        }
        clients.wait_holding("team-0", &format!("v{}", (half + 1) * rounds - 1), TIMEOUT)?;
        std::thread::sleep(SETTLE);
        let (memory, hub_dir) = (procfs::rss_bytes(subject.hub.pid()?)?, subject.hub.fleet.hub_dir());
        let mut parts = Vec::new();
        for entry in fs::read_dir(&hub_dir)? {
            let entry = entry?;
            let mib = disk_bytes(&entry.path())? >> 20;
            parts.extend((mib > 0).then(|| format!("{} {mib}", entry.file_name().display())));
        }
        let disk = disk_bytes(&hub_dir)?;
        let usage = format!("{} MiB, {} MiB ({})", memory >> 20, disk >> 20, parts.join(", "));
        show(&[(&format!("memory and disk after {} commits", (half + 1) * rounds * REGIONS), usage)]);
        sizes.push([memory as f64, disk as f64]);
    }
    for (at, part) in ["memory", "directory"].into_iter().enumerate() {
        let [half, whole] = [sizes[0][at], sizes[1][at]].map(|bytes| bytes / f64::from(1 << 20));
        Figure::new(format!("The hub's {part} after {} commits", 2 * rounds * REGIONS), format!("{whole:.0} MiB"))
            .against(format!("{half:.0} MiB after half of them"), whole / half)
            .target(1.1)
            .record();
    }
    Ok(())
}

fn commit_to_each(subject: &StoreHub, teams: &[Repo], version: &str) -> Result<()> {
    let files = [repository::manifests("team", version)];
    let commits = teams.iter().map(|repo| repository::commit(repo, &files)).collect::<Result<Vec<_>>>()?;
    retry(Duration::from_millis(100), || {
        let sources = progress::sources(&subject.hub.context, subject.hub.address()?)?;
        let published = sources.iter().filter(|source| commits.contains(&source.commit)).count();
        ensure!(published == commits.len(), "some commits are not published: {sources:?}");
        Ok(())
    })
}

/// The allocated blocks, because database files are sparse.
fn disk_bytes(path: &Path) -> Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    let metadata = fs::symlink_metadata(path)?;
    let entries = metadata.is_dir().then(|| fs::read_dir(path)).transpose()?;
    entries.into_iter().flatten().try_fold(metadata.blocks() * 512, |sum, entry| Ok(sum + disk_bytes(&entry?.path())?))
}
