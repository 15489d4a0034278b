//! The fields of a Bundle that take its content from elsewhere than one folder of the source.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A folder of another Git repository or of an OCI artifact. `drover lock` pins it and copies it to `drover.vendor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FromSpec {
    /// URL of the Git repository: `https://…`, `ssh://…` or `git@HOST:PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub git: Option<String>,
    /// URL of the artifact's repository, without a tag: `oci://HOST/PATH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oci: Option<String>,
    /// A branch, tag or commit, by default `HEAD`. With `oci`, a tag or `sha256:…`, by default `latest`.
    #[serde(rename = "ref", default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The folder in the repository or artifact. Defaults to its root. It may use variables.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// With `oci`, the name of a folder in the credentials directory of `drover lock`. An additional source may use
    /// only those listed in its `may.credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

/// Makes one bundle of each matching folder. Strings in the spec may contain `${folder.name}`, `${folder.slug}`,
/// `${folder.path}` and `${folder.0}`, `${folder.1}` and so on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FoldersSpec {
    /// Glob patterns of folders, relative to this file.
    pub include: Vec<String>,
    /// Glob patterns of folders to leave out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    /// The name of each bundle. Defaults to `${folder.slug}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}
