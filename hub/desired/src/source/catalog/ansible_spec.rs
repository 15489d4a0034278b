//! The spec types of Ansible bundles. Their doc comments are the schema descriptions.

use proto_model::ansible::Backend;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::amount::DurationSpec;
use super::spec::BundleSpec;

/// Ansible settings. Paths are relative to the bundle's path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct AnsibleSpec {
    /// The playbook that configures the hosts.
    pub playbook: String,
    /// An inventory file or folder; may contain `${variable}`. Defaults to the spoke's `--inventory`, or else the
    /// spoke's own host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<String>,
    /// A host pattern for Ansible's `--limit`; may contain `${variable}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// A playbook that checks the hosts. A host on which it fails is Degraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_playbook: Option<String>,
    /// A playbook that runs when the bundle is removed or no longer targets a spoke. Without one, a removal changes no
    /// host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal_playbook: Option<String>,
    /// Time limit for one run of a playbook. Defaults to 30m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<DurationSpec>,
    /// How often to look for drift with check mode; 0s turns that off. Defaults to 30m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_interval: Option<DurationSpec>,
    /// SOPS-encrypted YAML or JSON files, which the spoke decrypts into extra vars. Later files take precedence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub encrypted_vars: Vec<String>,
    /// Files and folders from elsewhere in the source, such as roles that several bundles use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<SharedPath>,
}

/// A file or folder that is added to the bundle's own files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SharedPath {
    /// Its path in the source, relative to the bundle's path, such as `../roles/ntp`.
    pub from: String,
    /// The path under which the playbook sees it, such as `roles/ntp`.
    pub to: String,
}

impl AnsibleSpec {
    /// The files that the bundle must contain, each after the name of its field.
    pub(crate) fn named_files(&self) -> Vec<(String, &str)> {
        let playbooks = [
            ("playbook", Some(&self.playbook)),
            ("healthPlaybook", self.health_playbook.as_ref()),
            ("removalPlaybook", self.removal_playbook.as_ref()),
        ];
        let playbooks = playbooks.into_iter().filter_map(|(field, path)| Some((field.to_owned(), path?.as_str())));
        let encrypted = self.encrypted_vars.iter().enumerate();
        playbooks.chain(encrypted.map(|(index, path)| (format!("encryptedVars.{index}"), path.as_str()))).collect()
    }
}

impl BundleSpec {
    #[must_use]
    pub fn ansible(&self) -> Option<&AnsibleSpec> {
        self.render.as_ref()?.ansible.as_ref()
    }

    /// The kind of spoke that can run the bundle.
    #[must_use]
    pub fn backend(&self) -> Backend {
        if self.ansible().is_some() { Backend::Ansible } else { Backend::Kubernetes }
    }
}
