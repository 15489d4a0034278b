//! Every setting that the import translates, with its effect on later commits and on drift.
//!
//! The test `import_settings` includes this file, so it must not depend on the crate. That test needs a case for each
//! row, and prints the table into `docs/reference/import.md`.

pub(super) const FLEET_FILE: &str = "fleet.yaml";
/// The bundle behaves as the old tool does.
const SAME: &str = "Same";
/// The setting does not change how drift is treated.
const NO_EFFECT: &str = "";

pub(super) struct Section {
    pub(super) kinds: &'static [&'static str],
    pub(super) rows: &'static [Row],
}

#[allow(dead_code, reason = "only the reference has the explanations")]
pub(super) struct Row {
    /// Paths below `spec` without list indexes, separated by spaces. `a.{b,c}` stands for `a.b a.c`.
    pub(super) settings: &'static str,
    pub(super) becomes: &'static str,
    pub(super) commit: &'static str,
    pub(super) drift: &'static str,
}

impl Row {
    pub(super) fn paths(&self) -> impl Iterator<Item = String> {
        self.settings.split(' ').flat_map(|group| {
            let (parent, keys) = group.trim_end_matches('}').split_once('{').unwrap_or(("", group));
            keys.split(',').map(move |key| format!("{parent}{key}"))
        })
    }
}

pub(super) const SECTIONS: &[Section] = &[
    Section {
        kinds: &["Application"],
        rows: &[
            Row {
                settings: "source.{repoURL,path,targetRevision,name}",
                becomes: "`path`, or `from` for another repository",
                commit: "Files here are followed. Remote content stays pinned until `drover lock --update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.chart",
                becomes: "`render.helm`",
                commit: "Argo CD follows a range of versions; the bundle has one version",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.directory.{recurse,include,exclude}",
                becomes: "`include`, `exclude`",
                commit: "New files are deployed, unless a finding says that today's are listed",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.helm.{valueFiles,ignoreMissingValueFiles} source.ref",
                becomes: "`valuesFiles`. A variable or a glob disables the bundle",
                commit: "Edits are followed. A file that was missing needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.helm.{values,valuesObject,releaseName,skipCrds,kubeVersion,apiVersions}",
                becomes: "`render`",
                commit: "Argo CD gives a chart the cluster's APIs by default; Drover gives it those in \
                    `render`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.helm.parameters",
                becomes: "`values`, after `$$` and `$name` are expanded. `$ARGOCD_…` disables the bundle, as \
                          does `a[0]` if a values file has the list `a` or cannot be read",
                commit: SAME,
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.kustomize.{images,commonLabels,labelWithoutSelector,labelIncludeTemplates}",
                becomes: "A kustomization, with `$` expanded likewise",
                commit: "They win over edits of the folder, in both",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.kustomize.{namePrefix,nameSuffix,namespace,commonAnnotations,replicas,patches,\
                    components,ignoreMissingComponents,kubeVersion,apiVersions}",
                becomes: "A kustomization, or `patches`",
                commit: "A patch's file is copied, and needs `--update`. So does a component that was missing",
                drift: NO_EFFECT,
            },
            Row {
                settings: "source.plugin",
                becomes: "Kustomize, if the plugin only runs that. Any other disables the bundle, also if its \
                    `discover` rule may match",
                commit: "A file that makes a `discover` rule match is noticed by `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "destination.{name,server,namespace} project",
                becomes: "`targets`, `namespace`. A project is reported",
                commit: "Drover always creates a missing namespace",
                drift: NO_EFFECT,
            },
            Row {
                settings: "syncPolicy.automated.{enabled,prune}",
                becomes: "If off, a RolloutPolicy",
                commit: "A manual sync becomes an approval. Without `prune`, Argo CD applies the rest of a commit \
                    that deletes; Drover holds all of it for approval",
                drift: NO_EFFECT,
            },
            Row {
                settings: "syncPolicy.automated.selfHeal",
                becomes: "If off, `drift: report`",
                commit: SAME,
                drift: "Reverted if on, and otherwise reported, in both",
            },
            Row {
                settings: "ignoreDifferences.{group,kind,namespace,name,jsonPointers,jqPathExpressions}",
                becomes: "`ignore` with `driftOnly`",
                commit: "Argo CD applies the fields with its next sync; Drover applies them at once",
                drift: "Edits stay until Argo CD syncs anything, or until Drover changes that object",
            },
            Row {
                settings: "syncPolicy.syncOptions",
                becomes: "`RespectIgnoreDifferences` removes `driftOnly`. `Prune` and `Delete` act as `prune` and a \
                    missing finalizer do. Options that Drover does not follow are reported",
                commit: "With `RespectIgnoreDifferences`, ignored fields are set only on creation, in both",
                drift: "With it, edits of those fields always stay",
            },
            Row {
                settings: "metadata.finalizers",
                becomes: "Without Argo CD's, `onRemoval: orphan`",
                commit: "Deleting a bundle's objects needs an approval",
                drift: NO_EFFECT,
            },
        ],
    },
    Section {
        kinds: &["ApplicationSet"],
        rows: &[
            Row {
                settings: "generators template templatePatch goTemplate",
                becomes: "`targets`, `folders`, or a bundle for each result",
                commit: "New clusters and folders are followed, unless a finding asks for `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "syncPolicy.{applicationsSync,preserveResourcesOnDeletion}",
                becomes: "`onRemoval: orphan`, and an approval if Applications are not updated",
                commit: "Argo CD holds only changes of the template; the approval holds every release",
                drift: NO_EFFECT,
            },
        ],
    },
    Section {
        kinds: &["Kustomization"],
        rows: &[
            Row {
                settings: "path sourceRef",
                becomes: "`path`, or `from`",
                commit: "New manifests are followed. Below a folder without a kustomization, a new one needs \
                    `--update`",
                drift: "Both revert edits. Flux also removes fields that kubectl added, as `drift: strict` would",
            },
            Row {
                settings: "prune deletionPolicy",
                becomes: "A RolloutPolicy, `onRemoval`",
                commit: "Without `prune`, Flux applies the rest of a commit that deletes; Drover holds all of it \
                    for approval",
                drift: NO_EFFECT,
            },
            Row {
                settings: "targetNamespace",
                becomes: "`namespace`, or a kustomization if a manifest has another one",
                commit: "A new manifest with another namespace needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "images patches components ignoreMissingComponents namePrefix nameSuffix commonMetadata",
                becomes: "A kustomization, or `patches`",
                commit: "They win over edits of the folder, in both. Without its own kustomization, a folder's new \
                    files need `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "postBuild.{substitute,substituteFrom,substituteStrategy}",
                becomes: "`variables`. For a HelmRelease they are `valuesOnly`, except those from a Secret or in a \
                    patch, which are reported",
                commit: "A name that no manifest used before needs `--update`; until then it is not replaced. So \
                    does an edit of a ConfigMap in Git",
                drift: NO_EFFECT,
            },
            Row {
                settings: "decryption",
                becomes: "A finding that says where the key must go",
                commit: "Drover refuses a file that was edited without sops",
                drift: NO_EFFECT,
            },
        ],
    },
    Section {
        kinds: &["Kustomization", "HelmRelease", "ResourceSet"],
        rows: &[
            Row {
                settings: "dependsOn wait",
                becomes: "`dependsOn` with `until: current`",
                commit: "Drover always waits until the dependency is Healthy; Flux waits for a Kustomization's \
                    health only with `wait` or `healthChecks`. A dependent also waits for the bundles of the \
                    objects that these cover",
                drift: NO_EFFECT,
            },
            Row { settings: "serviceAccountName", becomes: "`serviceAccount`", commit: SAME, drift: NO_EFFECT },
            Row {
                settings: "suspend",
                becomes: "A disabled bundle",
                commit: "Not deployed by either",
                drift: "Not corrected by either",
            },
        ],
    },
    Section {
        kinds: &["HelmRelease"],
        rows: &[
            Row {
                settings: "chart.spec.{chart,version,sourceRef,reconcileStrategy} chart.metadata",
                becomes: "`render.helm`",
                commit: "Flux follows a range; the bundle has one version. Drover deploys every change of a chart \
                    in Git, which is reported unless the strategy is `Revision`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "chartRef",
                becomes: "`render.helm`",
                commit: "A tag that moves is followed only by `drover lock --update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "chart.spec.{valuesFiles,ignoreMissingValuesFiles}",
                becomes: "`valuesFiles`",
                commit: "Edits are followed. A file that was missing needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "releaseName targetNamespace",
                becomes: "`releaseName`, shortened as by Flux, and `namespace`",
                commit: "After a change, Flux reinstalls the release; Drover updates the objects that keep their \
                    names",
                drift: NO_EFFECT,
            },
            Row {
                settings: "values valuesFrom postRenderers.kustomize.patches",
                becomes: "`values`, `valuesFiles`, `variables`, `patches`",
                commit: "A ConfigMap that was copied needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "install.{crds,skipCRDs} upgrade.crds",
                becomes: "`skipCrds`, if both skip",
                commit: "Drover updates CRDs, as `CreateReplace` does. Other policies are reported",
                drift: "Flux leaves `crds/` alone; Drover treats them like other objects",
            },
            Row {
                settings: "install.disableWait upgrade.disableWait",
                becomes: "`postHooks: afterApply` if either is set, with a finding unless both are",
                commit: "Post hooks do not wait for health, in both. A rollout still does",
                drift: NO_EFFECT,
            },
            Row {
                settings: "driftDetection.mode",
                becomes: "Unless `enabled`, `drift: report`",
                commit: SAME,
                drift: "Reverted only if `enabled`, in both. Drover does not read Flux's mark on single objects; \
                    one in Git is reported",
            },
            Row {
                settings: "driftDetection.ignore.paths \
                    driftDetection.ignore.target.{group,version,kind,namespace,name}",
                becomes: "`ignore` with `driftOnly`; `\"\"` is the whole object. A pattern with more than \
                    alternatives and `.*` gives `drift: report` and a finding",
                commit: "The fields are applied, in both",
                drift: "Edits stay until Flux upgrades the release, or until Drover changes that object. Drover \
                    recreates a deleted object",
            },
        ],
    },
    Section {
        kinds: &["GitRepository", "OCIRepository", "HelmRepository"],
        rows: &[Row {
            settings: "url ref ignore secretRef provider type",
            becomes: "`from`, `include` and `render.helm`",
            commit: "Flux follows a branch or tag elsewhere; Drover does with `drover lock --update`",
            drift: NO_EFFECT,
        }],
    },
    Section {
        kinds: &["ResourceSet"],
        rows: &[Row {
            settings: "resources resourcesTemplate inputs inputsFrom inputStrategy commonMetadata",
            becomes: "Bundles for the generated objects",
            commit: "Any change needs `--update`",
            drift: "Both revert edits",
        }],
    },
    Section {
        kinds: &["ImagePolicy"],
        rows: &[Row {
            settings: "policy filterTags imageRepositoryRef interval digestReflectionPolicy",
            becomes: "An ImagePolicy",
            commit: "A marked image gets a digest if it has one",
            drift: NO_EFFECT,
        }],
    },
    Section {
        kinds: &["ImageRepository"],
        rows: &[Row {
            settings: "image interval insecure secretRef provider exclusionList",
            becomes: "`repository`, `interval`, `plainHttp`, `credentials`. The last two settings only with \
                    their defaults",
            commit: SAME,
            drift: NO_EFFECT,
        }],
    },
    Section {
        kinds: &["ImageUpdateAutomation"],
        rows: &[Row {
            settings: "sourceRef update policySelector interval \
                    git.{checkout,push.branch,commit.author,commit.signingKey}",
            becomes: "`git` of the ImagePolicy",
            commit: "Drover commits at once, and also edits a new marker outside `update.path`",
            drift: NO_EFFECT,
        }],
    },
    Section {
        kinds: &["GitRepo"],
        rows: &[
            Row {
                settings: "repo branch revision paths",
                becomes: "A bundle for each folder",
                commit: "Files are followed. A new folder with a `fleet.yaml` needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "targets.{name,clusterName,clusterSelector,clusterGroup,clusterGroupSelector}",
                becomes: "`targets`",
                commit: "Labels come from the Cluster in Git, and no longer from Rancher",
                drift: NO_EFFECT,
            },
            Row {
                settings: "targetNamespace",
                becomes: "`namespace`, and patches for other namespaces",
                commit: "A new manifest with another namespace needs `--update`",
                drift: NO_EFFECT,
            },
        ],
    },
    Section {
        kinds: &["GitRepo", FLEET_FILE],
        rows: &[
            Row {
                settings: "paused",
                becomes: "A RolloutPolicy",
                commit: "It waits for approval",
                drift: "Fleet corrects nothing while paused; Drover follows `drift`",
            },
            Row {
                settings: "keepResources",
                becomes: "`onRemoval: orphan`",
                commit: "An object that leaves Git is deleted, in both. Fleet keeps CRDs; Drover asks for \
                    approval",
                drift: NO_EFFECT,
            },
            Row {
                settings: "correctDrift.enabled",
                becomes: "`drift: report`, unless either enables it. A customization wins",
                commit: SAME,
                drift: "Reverted if on, and otherwise reported, in both",
            },
            Row {
                settings: "serviceAccount",
                becomes: "`serviceAccount`. The GitRepo wins over the file, and a customization over both",
                commit: SAME,
                drift: NO_EFFECT,
            },
        ],
    },
    Section {
        kinds: &[FLEET_FILE],
        rows: &[
            Row {
                settings: "defaultNamespace namespace",
                becomes: "`namespace`; the second also gives patches",
                commit: "With `namespace`, a new manifest with another one needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "name labels dependsOn.{name,selector}",
                becomes: "The bundle's name, and `dependsOn` with `until: current`",
                commit: "Drover also waits for the dependency's part of the commit",
                drift: "Fleet waits while a dependency has drifted; Drover does not",
            },
            Row {
                settings: "helm.{chart,repo,version,releaseName}",
                becomes: "`render.helm`",
                commit: "Fleet resolves a range with each commit; the bundle has one version",
                drift: NO_EFFECT,
            },
            Row {
                settings: "helm.{values,valuesFiles,disablePreProcess}",
                becomes: "`values`, `valuesFiles`, and `cluster` as a `valuesOnly` variable",
                commit: "A file is followed. It needs `--update` if it has templates, or gains or loses a key of \
                    `values`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "kustomize.dir",
                becomes: "`render.kustomize`, or `patches` after a chart",
                commit: "After a chart, a change of the kustomization needs `--update`",
                drift: NO_EFFECT,
            },
            Row {
                settings: "yaml.overlays",
                becomes: "`patches` and `include`",
                commit: "Patches are copied, and need `--update`. So do new files",
                drift: NO_EFFECT,
            },
            Row {
                settings: "targetCustomizations targets overrideTargets doNotDeploy",
                becomes: "`targets` and `overrides`. A customization has the settings of this table",
                commit: "The first match applies, in both",
                drift: NO_EFFECT,
            },
            Row {
                settings: "diff.comparePatches.{apiVersion,kind,namespace,name,jsonPointers,operations}",
                becomes: "`ignore` with `driftOnly`. Operations other than `remove` are reported",
                commit: "The fields are applied, in both",
                drift: "Edits stay until Fleet upgrades or corrects the release, or until Drover changes that \
                    object",
            },
        ],
    },
];
