//! Validates image policies, and checks them against the permissions of their source.
//!
//! **Invariant:** an invalid policy has no last valid version. The invalid change may have been meant to narrow the
//! range or to require a signature, and without a policy the marked lines only stay as they are.

use std::collections::BTreeSet;

use proto_model::name;

use super::permissions::matcher;
use super::spec::{AllowedRepository, ImagePolicySpec, MayImages, SourceSpec};
use super::validate::Finding;
use super::{Catalog, Declared, Defect};
use crate::limits;
use crate::source::image::{PublicKey, Repository, chart, is_tag};

pub(super) fn validate(item: &Declared<ImagePolicySpec>, out: &mut Vec<Finding>) {
    let (spec, git) = (&item.spec, &item.spec.git);
    let mut defect = |field: &str, message: &str| {
        out.push(Finding::defect(item.line_of(&format!("spec.{field}")), message));
    };
    if let Err(message) = spec.location() {
        let may_be_chart = spec.chart.is_none() && spec.repository.contains("://");
        defect("repository", &(message + if may_be_chart { ", or set `chart` to watch a Helm chart" } else { "" }));
    }
    if let Some((field, message)) = chart_defect(spec) {
        defect(field, message);
    } else if let Err(error) = spec.selection().compile() {
        defect(error.field, &error.message);
    }
    let (min, max) = (limits::POLL_SECS_MIN, limits::POLL_SECS_MAX);
    if spec.interval.is_some_and(|interval| !(min..=max).contains(&interval.secs)) {
        defect("interval", &format!("interval must be between {min}s and {}h", max / 3_600));
    }
    if let Some(Err(message)) = spec.cosign_key.as_deref().map(str::parse::<PublicKey>) {
        defect("cosignKey", message);
    }
    let folders = [
        ("credentials", &spec.credentials),
        ("git.credentials", &git.credentials),
        ("git.signingKey", &git.signing_key),
    ];
    for (field, folder) in folders {
        // The value is not quoted, because it may be a pasted secret.
        if folder.as_ref().is_some_and(|folder| name::check_label("credentials", folder, 63).is_err()) {
            let rule = "up to 63 lower-case letters, digits and dashes";
            defect(field, &format!("{field} must name a folder in the hub's credentials directory: {rule}"));
        }
    }
    match &git.branch {
        Some(branch) if !is_branch(branch) => defect("git.branch", &format!("{branch:?} is not a valid branch name")),
        None if git.pull_request => {
            defect("git.pullRequest", "a pull request needs its own branch; set git.branch, such as image-updates");
        }
        _ => {}
    }
    if git.forge.is_some() && !git.pull_request {
        defect("git.forge", "forge applies only to pull requests; set git.pullRequest, or remove it");
    }
    let is_plain = |text: &String| {
        !text.trim().is_empty() && text.len() <= 200 && !text.contains(|c: char| c.is_control() || "<>".contains(c))
    };
    if !git.author.iter().flat_map(|author| author.name.iter().chain(&author.email)).all(is_plain) {
        defect("git.author", "the author's name and email must each be one line of 1 to 200 bytes without < and >");
    }
}

fn chart_defect(spec: &ImagePolicySpec) -> Option<(&'static str, &'static str)> {
    if !is_tag(spec.chart.as_ref()?) {
        Some(("chart", "chart must be a name, such as web; put its path in `repository`"))
    } else if spec.semver.is_none() || spec.extract.is_some() {
        Some(("chart", "a chart's versions are chosen by `semver`; set it, and remove order, tag and extract"))
    } else if spec.plain_http {
        Some(("plainHttp", "charts are fetched with TLS; remove plainHttp, and put a private CA in the credentials"))
    } else if spec.cosign_key.is_some() && !spec.repository.starts_with("oci://") {
        Some(("cosignKey", "cosign signs only OCI charts; remove cosignKey, or watch an oci:// repository"))
    } else {
        None
    }
}

/// A subset of Git's rules.
fn is_branch(text: &str) -> bool {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
            && !part.ends_with('.')
            && !part.ends_with(".lock")
            && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-+".contains(c))
    };
    text.len() <= 200
        && text != "HEAD"
        && !text.starts_with("refs/")
        && !text.contains("..")
        && text.split('/').all(is_part)
}

pub(super) fn validate_permissions(item: &Declared<SourceSpec>, out: &mut Vec<Finding>) {
    let Some(may) = &item.spec.may.images else { return };
    let mut defect = |field: &str, message: String| {
        out.push(Finding::defect(item.line_of(&format!("spec.may.images.{field}")), message));
    };
    let max = limits::GLOBS_PER_SOURCE_MAX;
    let counts = [
        ("repositories", may.repositories.len()),
        ("branches", may.branches.len()),
        ("gitCredentials", may.git_credentials.len()),
    ];
    if let Some((field, count)) = counts.into_iter().find(|(_, count)| *count > max) {
        return defect(field, format!("may.images.{field} has {count} entries; the limit is {max}"));
    }
    for (index, allowed) in may.repositories.iter().enumerate() {
        let field = format!("repositories.{index}");
        if let Err(message) = allowed.pattern() {
            defect(&field, format!("{message}; a wildcard is allowed only at the end, as in ghcr.io/acme/*"));
        }
        if let Some(Err(error)) = allowed.credentials.as_ref().map(|one| name::check_label("credentials", one, 63)) {
            defect(&field, error.to_string());
        }
    }
    for glob in may.branches.iter().filter(|glob| matcher(glob).is_none()) {
        defect("branches", format!("{glob:?} is not a valid glob pattern"));
    }
    for error in may.git_credentials.iter().filter_map(|one| name::check_label("credentials", one, 63).err()) {
        defect("gitCredentials", error.to_string());
    }
}

impl AllowedRepository {
    /// The canonical name, or a canonical prefix that ends in a slash. A glob could match across the host's boundary.
    fn pattern(&self) -> Result<String, String> {
        // Two components, because a single one would get Docker Hub's `library/`.
        const ANY: &str = "any/any";
        if self.name.contains("://") {
            let prefix = self.name.strip_suffix("/*").map(|url| format!("{url}/"));
            chart::locate(&prefix.as_ref().map_or_else(|| self.name.clone(), |prefix| format!("{prefix}any")))?;
            return Ok(prefix.unwrap_or_else(|| self.name.clone()));
        }
        let Some(prefix) = self.name.strip_suffix("/*") else {
            return Ok(self.name.parse::<Repository>()?.to_string());
        };
        let example = format!("{prefix}/{ANY}").parse::<Repository>()?.to_string();
        Ok(example.strip_suffix(ANY).unwrap_or(&example).to_owned())
    }

    fn covers(&self, repository: &str) -> bool {
        self.pattern().is_ok_and(|name| name == repository || (name.ends_with('/') && repository.starts_with(&name)))
    }
}

/// Drops the policies that the source is not permitted to have.
pub(super) fn check_permissions(catalog: &mut Catalog, defects: &mut BTreeSet<Defect>) {
    let Some(may) = &catalog.may else { return };
    let may = may.images.clone().unwrap_or_default();
    catalog.image_policies.retain(|_, item| {
        let Some((field, denied, list)) = denial(&may, &item.spec) else { return true };
        let message = format!("this source may not {denied}; allow it in may.images.{list} of its Source");
        defects.insert(item.defect(&format!("spec.{field}"), message));
        false
    });
}

/// The field, the action that is denied, and the list that would allow it.
fn denial(may: &MayImages, spec: &ImagePolicySpec) -> Option<(&'static str, String, &'static str)> {
    let image = || spec.repository.parse::<Repository>().map(|name| name.to_string()).unwrap_or_default();
    let repository = spec.chart_name().unwrap_or_else(image);
    let mut entries: Vec<_> = may.repositories.iter().filter(|allowed| allowed.covers(&repository)).collect();
    if entries.is_empty() {
        return Some(("repository", format!("watch {repository}"), "repositories"));
    }
    if let Some(name) = &spec.credentials {
        entries.retain(|allowed| allowed.credentials == spec.credentials);
        if entries.is_empty() {
            return Some(("credentials", format!("use credentials {name} for {repository}"), "repositories"));
        }
    }
    if spec.plain_http && !entries.iter().any(|allowed| allowed.plain_http) {
        return Some(("plainHttp", format!("use plain HTTP for {repository}"), "repositories"));
    }
    let is_allowed =
        |branch: &&String| may.branches.iter().filter_map(|glob| matcher(glob)).any(|glob| glob.is_match(branch));
    if let Some(branch) = spec.git.branch.as_ref().filter(|branch| !is_allowed(branch)) {
        return Some(("git.branch", format!("push to branch {branch}"), "branches"));
    }
    [("git.credentials", &spec.git.credentials), ("git.signingKey", &spec.git.signing_key)].into_iter().find_map(
        |(field, name)| {
            let name = name.as_ref().filter(|name| !may.git_credentials.contains(*name))?;
            Some((field, format!("use credentials {name}"), "gitCredentials"))
        },
    )
}
