//! One attempt to update images, in the child: fetch, decide, commit and push.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use gix::ObjectId;
use gix::bstr::ByteSlice as _;
use gix::objs::Kind;
use gix::remote::fetch::Shallow;
use hub_desired::desired::lock::Lock;
use hub_desired::image_updates::markers::{self, Mark};
use hub_desired::image_updates::message::{self, Images};
use hub_desired::image_updates::{Image, MarkedValue, Outcome, PolicyReport, Problem, pins};

use super::branch::{self, Branch};
use super::lock::{LockEdit, Tracked};
use super::marked::{File, Scanner};
use super::objects::{self, Edits, Entry, Pack};
use super::protocol::{Job, Response, Step};
use super::push::{Push, Pushed};
use super::signing::SigningKey;
use super::{commit, history};
use crate::error::FetchError;
use crate::mirror::{self, FetchJob};
use crate::remote::Target;
use crate::source::{Location, Request};
use crate::{limits, verify};

const HEADS: &str = "refs/heads/";
/// The mirror's refs for the tracked branch and for the branch with the proposal.
const TRACKED: &str = "refs/drover/head";
const PROPOSAL: &str = "refs/drover/proposal";
const DEPTH: NonZeroU32 = NonZeroU32::MIN.saturating_add(limits::IMAGE_HISTORY_COMMITS_MAX);

/// Ends an attempt early.
enum Stop {
    Error(FetchError),
    Refused(String),
}

impl From<FetchError> for Stop {
    fn from(error: FetchError) -> Self {
        Self::Error(error)
    }
}

impl From<String> for Stop {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

pub(crate) fn run(request: &Request, job: &Job) -> Result<Response, FetchError> {
    let key = job.signing_key.as_deref().filter(|_| job.may_push).map(SigningKey::load).transpose()?;
    let writable = match Location::parse(&request.source.url)? {
        Location::Local(path) if job.may_push => local_folders(&path),
        _ => Vec::new(),
    };
    mirror::sandboxed(request, &writable, |fetch, git| {
        fetch.discard_if_large(git, &request.limits)?;
        let heads = match fetch_heads(fetch, git, job) {
            // The response depends on the mirror's content, so it would be unreadable on every retry.
            Err(FetchError::Failed { .. }) => mirror::remove(git).and_then(|()| fetch_heads(fetch, git, job)),
            result => result,
        }?;
        let mut repository = fetch.open_or_create(git)?;
        repository.object_cache_size_if_unset(16 * 1024 * 1024);
        let now = jiff::Timestamp::now().as_second();
        if let Some(keys) = &fetch.keys {
            // A signed commit on top of an unsigned one would vouch for it.
            verify::verify_head(&repository, heads.tracked.id, &heads.tracked.spec, keys, now)?;
        }
        let scanner = Scanner::new(&repository, &job.path, &job.policies, &job.charts);
        let failed = |reason| FetchError::Failed { url: request.source.url.clone(), reason };
        let head = repository.find_object(heads.tracked.id).and_then(gix::Object::peel_to_commit);
        let head = head.map_err(objects::unreadable).map_err(failed)?.id;
        let files = scanner.files(head).map_err(failed)?;
        let lock = (!job.charts.is_empty()).then(|| Tracked::read(&scanner, head).map(|tracked| tracked.lock));
        let attempt = Attempt { job, fetch, scanner, heads, head, files, lock, key, now };
        let mut response = attempt.report();
        response.step = match attempt.update(&mut response) {
            Ok(step) => step,
            Err(Stop::Refused(reason)) => Step::Refused(reason),
            Err(Stop::Error(error)) => return Err(error),
        };
        Ok(response)
    })
}

/// The folders that a push to a local repository writes to. A linked work tree keeps its objects elsewhere.
fn local_folders(path: &Path) -> Vec<PathBuf> {
    let Ok(repository) = gix::open_opts(path, gix::open::Options::isolated()) else { return Vec::new() };
    [Some(repository.common_dir()), repository.workdir()].into_iter().flatten().map(Path::to_owned).collect()
}

struct Heads {
    tracked: Target,
    /// The name and the commit of the branch to push to, unless that is the tracked one.
    proposal: Option<(String, Option<ObjectId>)>,
}

fn fetch_heads(fetch: &FetchJob<'_>, git: &Path, job: &Job) -> Result<Heads, FetchError> {
    let repository = fetch.open_or_create(git)?;
    let mut tracked = fetch.remote.resolve(&repository, &fetch.reference, &fetch.source.reference)?;
    if tracked.spec == "HEAD" {
        tracked = fetch.remote.lookup(&repository, "HEAD")?.unwrap_or(tracked);
    }
    tracked.id = receive(fetch, git, &tracked, TRACKED)?;
    let name = job.branch.as_deref().map(|name| name.strip_prefix(HEADS).unwrap_or(name));
    let Some(name) = name.filter(|name| tracked.spec.strip_prefix(HEADS) != Some(name)) else {
        return Ok(Heads { tracked, proposal: None });
    };
    let spec = format!("{HEADS}{name}");
    if gix::validate::reference::name(spec.as_str().into()).is_err() || spec.len() > limits::URL_BYTES_MAX {
        let reason = format!("invalid branch name {name:?}: correct `git.branch`");
        return Err(FetchError::Unsupported { url: fetch.source.url.clone(), reason });
    }
    let found = fetch.remote.lookup(&repository, &spec)?;
    let tip = found.map(|target| receive(fetch, git, &target, PROPOSAL)).transpose()?;
    Ok(Heads { tracked, proposal: Some((name.to_owned(), tip)) })
}

/// Returns the fetched object, which is newer than `target` if the ref moved meanwhile.
fn receive(fetch: &FetchJob<'_>, git: &Path, target: &Target, local: &str) -> Result<ObjectId, FetchError> {
    let read = |repository: &gix::Repository| {
        repository.try_find_reference(local).ok()??.target().try_id().map(ToOwned::to_owned)
    };
    let repository = fetch.open_or_create(git)?;
    if read(&repository) == Some(target.id) && repository.has_object(target.id) {
        return Ok(target.id);
    }
    let depth = match fetch.remote.location {
        Location::Local(_) => Shallow::NoChange,
        Location::Http { .. } | Location::Ssh { .. } => Shallow::DepthAtRemote(DEPTH),
    };
    fetch.remote.receive(&repository, target, local, depth)?;
    let reason = format!("{} was not received", target.spec);
    read(&fetch.open_or_create(git)?).ok_or_else(|| FetchError::Failed { url: fetch.source.url.clone(), reason })
}

struct Attempt<'a> {
    job: &'a Job,
    fetch: &'a FetchJob<'a>,
    scanner: Scanner<'a>,
    heads: Heads,
    /// The commit of the tracked branch, and its marked files.
    head: ObjectId,
    files: Vec<File>,
    /// The lock of that commit, if a policy watches a chart.
    lock: Option<Result<Lock, String>>,
    key: Option<SigningKey>,
    /// In Unix seconds.
    now: i64,
}

impl Attempt<'_> {
    fn values(&self, files: &[File], policy: &str) -> Vec<MarkedValue> {
        let of = |file| self.scanner.marks(file, policy).into_iter().map(|mark| mark.at(&file.path.to_str_lossy()));
        files.iter().flat_map(of).collect()
    }

    fn outdated<'f>(&self, file: &'f File, policy: &str, image: &Image) -> Vec<&'f Mark> {
        self.scanner.marks(file, policy).into_iter().filter(|mark| mark.is_outdated(image)).collect()
    }

    /// The outcome for an image that would be a downgrade.
    fn ahead(&self, policy: &str, image: &Image) -> Option<Outcome> {
        let rule = self.job.wanted.get(policy)?.selection.as_ref()?.compile().ok()?;
        self.values(&self.files, policy).into_iter().find_map(|MarkedValue { path, line, tag, .. }| {
            Some(Outcome::Ahead { path, line, tag: tag.filter(|tag| rule.is_ahead(tag, &image.tag))? })
        })
    }

    /// The outcome for a chart that cannot be pinned.
    fn unpinnable(&self, policy: &str, image: &Image) -> Option<Outcome> {
        let marks = self.files.iter().flat_map(|file| {
            self.scanner.marks(file, policy).into_iter().map(move |mark| (file.path.to_string(), mark))
        });
        let message = match self.lock.as_ref().filter(|_| image.is_chart())? {
            Ok(lock) => pins::refusal(lock, image, marks)?,
            Err(reason) => reason.clone(),
        };
        Some(Outcome::Failed { message })
    }

    fn is_outdated(&self, policy: &str, image: &Image) -> bool {
        self.files.iter().any(|file| !self.outdated(file, policy, image).is_empty())
    }

    /// The state of the tracked branch, before any change.
    fn report(&self) -> Response {
        let (mut policies, mut pending) = (BTreeMap::new(), BTreeSet::new());
        for (name, wanted) in &self.job.wanted {
            let current = self.values(&self.files, name);
            let outcome = match &wanted.image {
                _ if current.is_empty() => Outcome::NoMarkers,
                None => Outcome::NoImage,
                Some(image) if !image.is_valid() => {
                    let message =
                        format!("{:?} is not a valid image: check the repository and its tags", image.to_string());
                    Outcome::Failed { message }
                }
                Some(image) => self.ahead(name, image).or_else(|| self.unpinnable(name, image)).unwrap_or_else(|| {
                    pending.extend(self.is_outdated(name, image).then(|| name.clone()));
                    Outcome::Current
                }),
            };
            let problems = self.scanner.problems(&self.files, Some(name));
            policies.insert(name.clone(), PolicyReport { outcome, current, problems });
        }
        let tracked = self.heads.tracked.spec.strip_prefix(HEADS).map(str::to_owned);
        Response { step: Step::Done, tracked, policies, pending, problems: self.scanner.problems(&self.files, None) }
    }

    fn update(&self, response: &mut Response) -> Result<Step, Stop> {
        if response.pending.is_empty() {
            return Ok(Step::Done);
        }
        if response.tracked.is_none() {
            let reference = &self.fetch.source.reference;
            return Err(format!(
                "the source follows {reference}, which is not a branch: follow a branch to update images"
            )
            .into());
        }
        let repository = self.scanner.repository;
        let tracked = history::walk(repository, self.head, &[])?;
        let tip = self.heads.proposal.as_ref().and_then(|(_, tip)| *tip);
        let branch = tip.map(|tip| Branch::read(repository, tip, &tracked)).transpose()?;
        let images = self.choose(&tracked, branch.as_ref(), response)?;
        match (response.pending.is_empty(), self.job.may_push) {
            (true, _) => Ok(Step::Done),
            (false, false) => Ok(Step::Pending),
            (false, true) => self.write(images, branch.as_ref(), response),
        }
    }

    /// The images to write, without those that a person rejected.
    fn choose(
        &self,
        tracked: &[history::Commit],
        branch: Option<&Branch>,
        response: &mut Response,
    ) -> Result<Images, String> {
        // A policy whose registry is unreachable keeps its place in the proposal.
        let mut images = branch.map(Branch::images).unwrap_or_default();
        images.retain(|name, image| {
            self.job.wanted.get(name).is_some_and(|wanted| wanted.image.is_none())
                && self.is_outdated(name, image)
                && self.ahead(name, image).is_none()
                && self.job.charts.get(name) == image.is_chart().then_some(&image.name)
                && self.unpinnable(name, image).is_none()
        });
        images.extend(
            response.pending.iter().filter_map(|name| Some((name.clone(), self.job.wanted[name].image.clone()?))),
        );
        let mut rejected = BTreeMap::new();
        for (name, image) in &images {
            if let Some((_, url)) =
                self.job.wanted[name].declined.iter().find(|(declined, _)| declined.is_same_release(image))
            {
                rejected.insert(name.clone(), Outcome::Declined { pull_request: url.clone() });
            }
        }
        for commits in [branch.map_or(&[][..], |branch| &branch.own), tracked] {
            let reverted = history::reverted(&self.scanner, commits, &images)?;
            rejected
                .extend(reverted.into_iter().map(|(name, id)| (name, Outcome::Reverted { commit: id.to_string() })));
        }
        for (name, outcome) in rejected {
            images.remove(&name);
            if let (true, Some(report)) = (response.pending.remove(&name), response.policies.get_mut(&name)) {
                report.outcome = outcome;
            }
        }
        Ok(images)
    }

    /// Adds the rewritten files to the pack and to `edits`, and returns all marked files as they will be.
    fn edit(&self, images: &Images, edits: &mut Edits, pack: &mut Pack) -> Result<Vec<File>, String> {
        let folder = self.scanner.folder.as_bytes();
        let mut entries: Edits = self.files.iter().map(|file| (file.path.clone(), Some(file.entry))).collect();
        entries.extend(edits.iter().filter_map(|(path, entry)| Some((path.strip_prefix(folder)?.into(), *entry))));
        let mut files = Vec::new();
        for (path, entry) in entries {
            let Some(mut file) = self.scanner.file(&path, entry)? else { continue };
            let mut changes = Vec::new();
            for (name, image) in images {
                changes.extend(self.outdated(&file, name, image).into_iter().map(|mark| (mark, image)));
            }
            if !changes.is_empty() {
                let bytes = objects::content(self.scanner.repository, file.entry)?.unwrap_or_default();
                let bytes = markers::rewrite(&bytes, changes);
                file.scan = self.scanner.scan(&bytes);
                file.entry = Entry { id: pack.add(Kind::Blob, bytes)?, ..file.entry };
                edits.insert([folder, path.as_slice()].concat().into(), Some(file.entry));
            }
            files.push(file);
        }
        Ok(files)
    }

    fn write(&self, mut images: Images, branch: Option<&Branch>, response: &mut Response) -> Result<Step, Stop> {
        let repository = self.scanner.repository;
        let tracked = response.tracked.clone().unwrap_or_default();
        let (name, old) = self.heads.proposal.clone().unwrap_or_else(|| (tracked.clone(), Some(self.head)));
        let (root, mut pack) = (objects::root(repository, self.head)?, Pack::default());
        let changes = branch.map(|branch| branch.changes(repository, &name)).transpose()?.unwrap_or_default();
        let lock = LockEdit::start(&self.scanner, self.head, &images, branch, &changes, &name)?;
        let others = changes.iter().filter(|change| lock.as_ref().is_none_or(|lock| lock.tracked.path != change.path));
        let mut edits = branch::carried(repository, root, others, &name)?;
        let mut has_carried = !edits.is_empty();
        let files = self.edit(&images, &mut edits, &mut pack)?;
        if let Some(lock) = lock {
            has_carried |= lock.finish(&images, &files, &mut edits, &mut pack)?;
            keep_proposed_digests(&lock.merged, &name, &mut images, response);
        }
        let commit = match branch {
            Some(branch) if branch.is_current(repository, root, &changes, &edits)? => branch.tip,
            _ => {
                if let (Some(keys), Some(branch), true) = (&self.fetch.keys, branch, has_carried) {
                    verify::verify_head(repository, branch.tip, &name, keys, self.now)?;
                }
                let parents = branch.map_or_else(|| vec![self.head], |branch| branch.parents(self.head));
                let subject = match branch {
                    Some(branch) if parents.len() > 1 && branch.images() == images => {
                        format!("Merge {tracked} into {name}")
                    }
                    _ => message::subject(&images),
                };
                let tree = pack.add_tree(repository, Some(root), edits)?.unwrap_or_else(|| root.kind().empty_tree());
                let commit = self.commit(tree, &parents, &message::commit(&subject, &images))?;
                let new = pack.add(Kind::Commit, commit)?;
                if let Some(step) =
                    self.push(&Push { name: &format!("{HEADS}{name}"), old, new, pack: &pack.encode()? })?
                {
                    return Ok(step);
                }
                new
            }
        };
        for (policy, report) in response.policies.iter_mut().filter(|(policy, _)| response.pending.contains(*policy)) {
            let commit = commit.to_string();
            if self.heads.proposal.is_some() {
                report.outcome = Outcome::Proposed { branch: name.clone(), commit, pull_request: None };
            } else {
                (report.outcome, report.current) = (Outcome::Committed { commit }, self.values(&files, policy));
            }
        }
        Ok(if self.heads.proposal.is_some() { Step::Proposed(images) } else { Step::Done })
    }

    /// Refuses a commit that would stop the source at its signature check.
    fn commit(&self, tree: ObjectId, parents: &[ObjectId], message: &str) -> Result<Vec<u8>, String> {
        let commit = commit::encode(self.job, tree, parents, message, self.key.as_ref(), self.now)?;
        let Some(keys) = self.fetch.keys.as_ref().filter(|_| self.heads.proposal.is_none()) else { return Ok(commit) };
        if self.key.is_none() {
            return Err("the source accepts only signed commits: set `git.signingKey`, and add its public key to the \
                        source's signers"
                .to_owned());
        }
        let verified = verify::verify_commit(&commit, keys, self.now);
        verified.map(|()| commit).map_err(|reason| format!("the source would reject Drover's commit because {reason}"))
    }

    /// `None` if the push succeeded.
    fn push(&self, push: &Push<'_>) -> Result<Option<Step>, Stop> {
        let (remote, repository) = (&self.fetch.remote, self.scanner.repository);
        let name = push.name.trim_start_matches(HEADS);
        let reason = match push.send(remote, repository)? {
            Pushed::Accepted => return Ok(None),
            Pushed::Stale => return Ok(Some(Step::Raced(format!("another push moved {name}")))),
            Pushed::Rejected(reason) => reason,
        };
        // Servers word a lost race in many ways. A ref that is still locked has not moved yet.
        let has_moved = remote.lookup(repository, push.name)?.map(|target| target.id) != push.old;
        if has_moved || reason.contains("cannot lock ref") {
            return Ok(Some(Step::Raced(reason)));
        }
        let advice = match remote.location {
            Location::Local(_) => "commit or stash any changes in its work tree, or set `git.branch`",
            _ => "if the branch is protected, let Drover push to it, or set `git.branch` and `git.pullRequest`",
        };
        Err(format!("{} rejected the push to {name} ({reason}): {advice}", self.fetch.source.url).into())
    }
}

/// A version that is overwritten while it is proposed keeps the content that people may have reviewed.
fn keep_proposed_digests(lock: &Lock, branch: &str, images: &mut Images, response: &mut Response) {
    for (policy, chart) in images {
        let Some(digest) = pins::overwritten(lock, chart) else { continue };
        chart.digest = digest;
        if let Some(report) = response.policies.get_mut(policy)
            && let Some(MarkedValue { path, line, .. }) = report.current.first().cloned()
        {
            let message = format!("{} on branch {branch}", pins::overwritten_message(chart));
            report.problems.push(Problem { path, line, message });
        }
    }
}
