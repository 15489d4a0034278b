//! The things that a team does. An action that does not apply when its turn comes does nothing.

use serde::{Deserialize, Serialize};

use crate::command::Verb;
use crate::git::{App, Cluster, Content, Env, Freeze, Image, Labels, Quality, Scope, Tag, Tree};
use crate::setup::{Layout, Setup};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub enum Action {
    Commit(Edit),
    /// Reverts the last commit that changed an application.
    Revert,
    /// Removes the last commit if it changed only applications, and approves the force-push.
    ForcePush,
    /// Lets a store join by token before Git declares it.
    JoinUndeclared(Cluster),
    /// Declares a store, whose spoke starts with `--observe`.
    JoinObserving(Cluster),
    StopObserving(Cluster),
    LoseConnection(Cluster),
    /// Prometheus stops answering, or answers again.
    MetricsDown(bool),
    Replace(Cluster),
    Disconnect(Cluster),
    Reconnect(Cluster),
    Suspend(Cluster),
    Resume(Cluster),
    SuspendOnSite(Cluster),
    ResumeOnSite(Cluster),
    /// Runs `kubectl rollout pause` for the Deployment of `web`.
    PauseWorkload(Cluster),
    ResumeWorkload(Cluster),
    /// Lets the Deployment of `web` fail until its next revision.
    CrashWorkload(Cluster),
    /// Puts the metrics of `web` out of bounds until its next revision.
    SlowWorkload(Cluster),
    /// Keeps the hub from finishing any further check of this cluster's late values.
    DelayLateChecks(Cluster),
    FinishLateChecks,
    /// A commit in the verb counts back from the head, so that it keeps its meaning when earlier actions are removed.
    Steer(App, Env, Verb),
    /// Someone other than the person on call approves the waiting wave.
    ColleagueApproves(App, Env),
    /// The root source takes the team's policies out of `may.rollouts`, or offers them again.
    ForbidPolicies(bool),
    Freeze(Scope),
    Unfreeze,
    /// The hub begins to render the same files differently, as after an upgrade.
    ChangeRendering,
    BackUp,
    Restore,
    ResumeHub,
    WaitSecs(u64),
    /// Waits until no rollout advances by itself.
    Settle,
    /// Like `Settle`, and grants every approval that comes up.
    Ship,
    /// Like `Ship`, but nobody approves the last wave.
    ShipUpToLastWave,
    /// Runs one of the commands that the views suggest.
    FollowAdvice(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub enum Edit {
    Release(App, Place, Quality),
    /// Gives every application a good tag in its manifest, and replaces all bad tags.
    ReleaseAll,
    /// Replaces the bad tags, and changes nothing else.
    FixBadTags,
    /// One commit with new manifests for `web` and `db`, in that order.
    ReleaseBoth(Quality, Quality),
    /// Removes an application's values from VariableSets and Clusters.
    ClearValues(App),
    /// The hub commits a new tag for `web`.
    UpdateImage(Image, Quality),
    MoveConfigMap,
    /// Moves a ConfigMap of `web` into a new bundle, or merges that bundle back. With `true`, it also ships a release.
    SplitOrMerge(bool),
    Rename,
    /// Renames a bundle without `replaces`.
    RenameFolder,
    AddApproval,
    SetAllAtOnce(bool),
    /// Declares a cluster, which then joins.
    AddCluster(Cluster, Labels),
    SetEnv(Cluster, Env),
    SetRegion(Cluster, crate::git::Region),
    ToggleCanary(Cluster),
    FreezeForSecs(Scope, u64),
    RemoveFreeze,
}

/// Where a tag is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub enum Place {
    Manifest,
    Default,
    Value(Scope),
}

impl Edit {
    /// The tree of commit number `commit`.
    #[must_use]
    pub fn apply(self, mut tree: Tree, setup: &Setup, commit: usize, now_millis: u64) -> Option<Tree> {
        match self {
            // Nothing would watch the harm.
            Self::Release(_, _, Quality::BreaksWeb) if !setup.is_linked() && !setup.watches_all => return None,
            Self::Release(app, place, quality) => {
                let content = tree.apps[..setup.apps().len()].get_mut(app as usize)?;
                *match place {
                    Place::Manifest => &mut content.manifest,
                    Place::Default => &mut content.default,
                    Place::Value(Scope::Cluster(cluster)) if !tree.clusters.contains_key(cluster) => return None,
                    Place::Value(scope) => content.values.entry(scope).or_default(),
                } = Tag { commit, quality };
            }
            Self::ReleaseAll | Self::FixBadTags => {
                replace_tags(&mut tree.apps[..setup.apps().len()], commit, self == Self::ReleaseAll);
            }
            Self::ReleaseBoth(web, db) => {
                tree = Self::Release(App::Web, Place::Manifest, web).apply(tree, setup, commit, now_millis)?;
                return Self::Release(App::Db, Place::Manifest, db).apply(tree, setup, commit, now_millis);
            }
            Self::ClearValues(app) => tree.apps[app as usize].values.clear(),
            Self::MoveConfigMap if setup.db.is_none() => return None,
            Self::MoveConfigMap => tree.apps.iter_mut().for_each(|content| content.has_config_map ^= true),
            Self::Rename | Self::RenameFolder if tree.is_folder_renamed => return None,
            Self::Rename => tree.renames += 1,
            Self::RenameFolder if setup.web == Layout::Stages || setup.db.is_some() => return None,
            Self::RenameFolder => {
                tree.renames += 1;
                tree.is_folder_renamed = true;
            }
            Self::UpdateImage(image, quality) => {
                let place = if image == Image::Manifest { Place::Manifest } else { Place::Default };
                return Self::Release(App::Web, place, quality).apply(tree, setup, commit, now_millis);
            }
            Self::SplitOrMerge(_) if !setup.has_assets => return None,
            Self::SplitOrMerge(has_release) => {
                tree.is_split ^= true;
                if has_release {
                    tree.apps[0].manifest = Tag { commit, quality: Quality::Good };
                }
            }
            Self::AddApproval if setup.approves_rest || setup.needs_two_people => return None,
            Self::AddApproval => tree.has_added_approval = true,
            Self::SetAllAtOnce(_) if setup.web == Layout::Stages || setup.reverts_at_site => return None,
            Self::SetAllAtOnce(is_all_at_once) => tree.is_all_at_once = is_all_at_once,
            Self::AddCluster(cluster, labels) => {
                tree.clusters.entry(cluster).or_insert(labels);
            }
            Self::SetEnv(cluster, env) => tree.clusters.get_mut(cluster)?.env = env,
            Self::SetRegion(cluster, region) => tree.clusters.get_mut(cluster)?.region = region,
            Self::ToggleCanary(cluster) => tree.clusters.get_mut(cluster)?.is_canary ^= true,
            Self::FreezeForSecs(scope, secs) => {
                tree.freeze = Some(Freeze { scope, until_millis: (now_millis / 1_000 + secs) * 1_000 });
            }
            Self::RemoveFreeze => tree.freeze = None,
        }
        Some(tree)
    }
}

fn replace_tags(apps: &mut [Content], commit: usize, includes_manifests: bool) {
    let good = Tag { commit, quality: Quality::Good };
    for content in apps {
        let tags = content.values.values_mut().chain([&mut content.default, &mut content.manifest]);
        tags.filter(|tag| tag.quality != Quality::Good).for_each(|tag| *tag = good);
        if includes_manifests {
            content.manifest = good;
        }
    }
}
