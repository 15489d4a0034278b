//! Validates a bundle's `from`. No message quotes a URL, which may contain a password.

use proto_model::name;

use super::Findings;
use crate::source::catalog::directory;
use crate::source::catalog::spec::BundleSpec;
use crate::source::remote_url::{is_artifact, is_artifact_reference, is_git_reference, scheme};

pub(super) fn check(spec: &BundleSpec, findings: &mut Findings<'_, BundleSpec>) {
    let Some(from) = &spec.from else { return };
    let reference = from.reference.as_deref();
    let mut require = |is_met: bool, field: &str, message: &str| {
        if !is_met {
            findings.defect(field, message);
        }
    };
    require(from.git.is_some() != from.oci.is_some(), "spec.from", "from needs exactly one of git and oci");
    if let Some(url) = &from.git {
        let message = "git must be an https or ssh URL without a password or query, such as https://HOST/ORG/REPO.git";
        require(scheme(url).is_some() && !url.contains('?'), "spec.from.git", message);
        let message = "ref must be a branch, a tag or a commit; ranges are not supported";
        require(reference.is_none_or(is_git_reference), "spec.from.ref", message);
        let message =
            "credentials applies only to oci; remove it, because `drover lock` fetches with your own Git login";
        require(from.credentials.is_none(), "spec.from.credentials", message);
    }
    if let Some(url) = &from.oci {
        require(
            is_artifact(url),
            "spec.from.oci",
            "oci must have the form oci://HOST/PATH; put a tag or digest in ref",
        );
        let message = "ref must be a tag, or `sha256:` followed by 64 hex digits; ranges are not supported";
        require(reference.is_none_or(is_artifact_reference), "spec.from.ref", message);
    }
    require(
        directory("", &from.path).is_some(),
        "spec.from.path",
        "path must be relative and stay inside the repository",
    );
    let helm = spec.render.as_ref().and_then(|render| render.helm.as_ref());
    let is_published = helm.is_some_and(|helm| helm.repo.is_some() || helm.oci.is_some() || helm.url.is_some());
    require(!is_published, "spec.from", "the chart already has a repo, oci or url; remove that, or remove from");
    require(spec.folders.is_none(), "spec.from", "folders matches only folders of this source; remove from or folders");
    if let Some(Err(error)) = from.credentials.as_ref().map(|name| name::check_label("credentials", name, 63)) {
        findings.defect("spec.from.credentials", error.to_string());
    }
}
