//! Tests rendering with the real Helm and Kustomize: valid input gives the same objects as running them directly, and
//! invalid input gives a clear defect.
//!
//! The renderer re-executes its own binary to start a program, so this test needs its own `main`.

mod bad_charts;
mod bad_kustomizations;
mod case;
mod charts;
mod cluster_reads;
mod comparison;
mod dependencies;
mod dice;
mod equal;
mod helm_runs;
mod late;
mod limits;
mod links;
mod lock;
mod paths;
mod plan;
mod repositories;
mod sample;
mod sandbox;
mod slips;
mod unlisted;
mod unread;
mod values;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Failed, Trial};

/// Builds a list of tests, each named after its function.
macro_rules! trials {
    ($($module:ident: $($name:ident),+ $(,)?;)+) => {
        vec![$($(trial(concat!(stringify!($module), "::", stringify!($name)), $module::$name)),+),+]
    };
}

fn trial(name: &'static str, run: fn() -> anyhow::Result<()>) -> Trial {
    Trial::test(name, move || run().map_err(|error| Failed::from(format!("{error:#}"))))
}

fn main() -> ExitCode {
    if let Some(code) = hub_render::child_main() {
        return code;
    }
    if let Some(code) = sandbox::fake_helm_main() {
        return code;
    }
    let trials = all_trials().into_iter().map(|trial| trial.with_ignored_flag(true)).collect();
    let arguments = Arguments::from_args();
    if !(arguments.list || arguments.ignored || arguments.include_ignored) {
        // This harness has no place for the reason of an ignored test.
        eprintln!("ignored: these tests need Helm and Kustomize");
    }
    libtest_mimic::run(&arguments, trials).exit_code()
}

fn all_trials() -> Vec<Trial> {
    let mut trials = trials! {
        equal:
            renders_umbrella_chart, renders_hooks_and_crds, renders_library_chart,
            renders_files_and_tpl, renders_overlays_with_generators,
            renders_components_and_replacements, renders_monitoring_stack, renders_chart_archive,
            patches_apply_to_every_engine, early_variables_are_bound_before_rendering,
            concurrent_renderings_are_identical, finds_all_input_files_of_a_source;
        bad_charts:
            rejects_recursive_template, enforces_time_limits, enforces_memory_limit, enforces_output_limit,
            chart_cannot_read_outside_its_folder, masks_random_values, masks_certificates,
            masks_timestamps, follows_lookup_setting, reports_missing_dependency,
            template_errors_name_file_and_line, reports_invalid_values, reports_incompatible_kube_version,
            rejects_link_in_archive, rejects_lfs_pointer_in_chart, values_are_not_quoted;
        comparison: generated_sources_equal_the_tools;
        plan: predicts_the_goals_of_the_hub, a_cluster_scoped_resource_survives_another_namespace;
        dependencies:
            refuses_another_version, ignore_file_stays_in_its_chart, names_an_undeclared_archive,
            builds_the_subcharts_that_helm_loads, charts_see_a_full_version,
            bad_value_of_a_provider_holds_no_other_cluster;
        paths:
            missing_file_holds_only_its_cluster, equal_inputs_render_once, chooses_overlays_and_components,
            only_git_chooses_a_file_in_the_source;
        slips:
            notes_gates_without_effect, refuses_gates_that_a_slip_removes, refusals_name_their_cause,
            names_slips_of_pasted_text,
            suggests_no_label_for_its_prefix_alone,
            an_empty_name_is_missing,
            long_path_names_its_limit, notes_slips_in_objects, explains_charts,
            drops_the_revision_of_an_exported_deployment, notes_label_values_that_no_cluster_has,
            notes_kinds_that_match_nothing, notes_kinds_that_no_cluster_serves, a_protected_kind_is_not_recreated,
            notes_a_name_with_the_revision, overrides_add_api_versions,
            finds_a_submodule_that_is_not_checked_out;
        unread:
            a_stray_manifest_is_a_defect, ordinary_files_need_no_setting, each_place_has_an_exclusion,
            holds_only_the_bundles_around_a_file, a_pattern_that_misses_its_folder_is_a_defect;
        unlisted:
            an_unlisted_variable_is_a_defect, programs_keep_their_own_references, an_invalid_label_is_a_defect,
            a_marker_that_protects_nothing_is_a_defect;
        helm_runs:
            runs_once_if_nothing_random_is_reached, finds_hidden_random_calls;
        bad_kustomizations:
            rejects_remote_base, rejects_exec_plugin, reports_cycle, does_not_follow_links, reads_outside_files_only_from_the_source,
            reports_unknown_field, rejects_yaml_bomb, reports_failing_patch, kustomize_never_runs_helm, rejects_lfs_pointer,
            patches_and_literals_are_not_quoted;
        limits: rejects_oversized_output, rejects_yaml_bomb_in_values, cancels_unneeded_rendering,
            rejects_oversized_file, concurrent_runs_share_the_container, small_container_lowers_the_limit_of_a_run;
        charts: caches_fetched_chart, rejects_digest_mismatch;
        lock:
            pins_chart_dependencies, keeps_a_range_until_update, follows_chart_lock, vendors_charts, pins_kustomize_charts,
            stores_remote_bases, parses_base_urls, hub_rejects_loopback_dependencies,
            stores_a_chart_of_another_repository, stores_folders_of_another_repository, pins_a_chart_by_url,
            replaces_an_outdated_archive, stores_a_folder_for_each_cluster;
        late:
            equals_early_binding, refuses_computed_values, finds_one_cluster_among_many, binds_generators,
            samples_file_names_and_lengths, follows_checksums_over_values, keeps_secrets_out_of_checksums,
            explains_refusals_without_values, binds_the_output_of_early_values_again,
            binds_hooks_and_leaves_booleans_early, checks_every_store, checks_every_value_of_a_large_bundle;
        links: work_in_manifests, work_in_kustomizations, work_in_charts;
        repositories: too_many_bundles_for_a_cluster, helm_charts_equal_kustomize, retail_example_has_no_defects;
        sandbox:
            program_can_access_only_its_input, killing_the_hub_kills_helm, reports_missing_program,
            reports_unsupported_version, detects_replaced_program, removes_work_directories,
            sandbox_is_complete_without_namespaces, reports_wrapper_script;
    };
    trials.extend(chart_input_trials());
    trials.extend(repositories::trials());
    trials
}

fn chart_input_trials() -> Vec<Trial> {
    trials! {
        values:
            binds_every_document, false_is_false, false_from_any_source_is_false,
            text_stays_where_a_chart_needs_it, finds_types_in_schemas_and_subcharts,
            switches_a_dependency_without_a_default,
            values_only_leaves_scripts_alone;
        cluster_reads:
            charts_see_each_clusters_version, a_limit_holds_only_older_clusters, late_values_are_checked_for_each_version,
            refuses_a_lookup_of_foreign_data, certificates_show_in_the_template, adds_the_hooks_of_an_upgrade;
    }
}
