//! Declarations and desired state: from the files of a commit to what each cluster should run.
//!
//! This is the first of the hub's three I/O-free crates. `hub-core` rolls the result out, and `hub-views` reports on
//! it. Nothing here knows what the clusters run now, so `drover lint` and the hub compute the same goals.
//!
//! # The path of a commit
//!
//! A commit changes the image in `web/deployment.yaml`. The bundle `web` targets the clusters `eu-1` and `us-1`.
//!
//! 1. [`source::catalog::parse()`] reads the `drover.yaml` files into a catalog of clusters, bundles and policies.
//! 2. [`desired::source_recipes()`] lists the input files of each bundle. Only those of `web` have changed.
//! 3. [`desired::RenderPlan`] finds that both clusters share one rendering. The caller runs it with `hub-render`.
//! 4. [`desired::goals()`] gives each cluster a [`goal::Pair`]: the new variant, and the cluster's own variables.
//!
//! From there, `publish` in `hub-core` writes the goals to the log.
//!
//! # Other modules
//!
//! - [`feature`] lists what older spokes lack.
//! - [`waves`] divides clusters by a rollout policy, and [`removals`] finds what a change deletes. The planner follows
//!   these rules, and `drover lint` and `drover plan` predict it with them.
//! - [`object_images`] finds the images that a rendered object names.
//! - [`image_polling`] decides when to poll registries and to commit their new images.
//! - [`image_updates`] edits marked lines, and recognizes reverted images.
//! - [`live_plan`] decides which unmerged objects may be dry-run.
//! - [`http_response`] recognizes a Git server's rate limit.
//!
//! The crate uses no async runtime, clock, file, network or randomness. Callers pass in the time.

pub mod desired;
pub mod feature;
pub mod goal;
pub mod http_response;
pub mod ignored_fields;
pub mod image_polling;
pub mod image_updates;
pub mod limits;
pub mod live_plan;
pub mod object_images;
pub mod removals;
pub mod sorted;
pub mod source;
#[doc(hidden)]
pub mod testing;
pub mod waves;
