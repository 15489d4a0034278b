//! Conformance cases that define the cluster behaviour Drover relies on. Each case runs against a [`World`].
//!
//! The real API server is the reference: if only the in-memory cluster fails a case, fix the in-memory cluster.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "every case is a test: it fails by panicking, and its name documents it"
)]

pub mod annotations;
pub mod apply;
pub mod contents;
pub mod crds;
pub mod day_two;
pub mod driver;
pub mod helm_hooks;
pub mod lifecycle;
pub mod lists;
pub mod manifests;
pub mod ownership;
pub mod spoke;
pub mod storage;
pub mod takeover;
pub mod validation;
pub mod watch;
pub mod workloads;
pub mod world;

pub use world::World;

/// Generates one test per case. `$start` is an async function that takes the case name and returns a [`World`]. With a
/// `$reason`, `cargo test` ignores the tests.
#[macro_export]
macro_rules! conformance_cases {
    ($start:path $(, ignore = $reason:literal)?) => {
        $crate::conformance_cases! { @each $start $(, ignore = $reason)?;
            apply: kinds_and_scopes_are_discovered
            apply: unknown_kinds_are_reported
            apply: apply_creates_updates_and_is_idempotent
            apply: apply_removes_omitted_fields
            apply: a_dry_run_changes_nothing
            apply: a_stale_resource_version_is_a_conflict
            apply: an_apply_can_require_absence_or_a_uid
            apply: secret_string_data_becomes_data
            apply: cluster_scoped_object_needs_no_namespace
            apply: all_kinds_and_all_owned_objects_are_listed
            ownership: apply_takes_over_foreign_field
            ownership: a_field_of_two_owners_stays_until_both_drop_it
            ownership: foreign_change_is_detected_and_corrected
            ownership: foreign_removal_is_detected_and_corrected
            ownership: foreign_addition_is_ignored_and_kept
            ownership: defaults_are_not_drift
            ownership: owner_annotation_round_trips
            lists: environment_merges_by_name
            lists: ports_merge_by_number_and_protocol
            lists: omitted_container_is_removed
            lists: atomic_lists_are_replaced
            lists: duplicate_list_key_is_rejected
            validation: rejects_incomplete_workloads
            validation: rejects_unknown_and_mistyped_fields
            validation: rejects_out_of_range_values
            validation: rejects_badly_encoded_bytes
            validation: rejects_oversized_values
            validation: null_fields_are_omitted
            validation: rejects_invalid_names_and_labels
            validation: rejects_changes_to_immutable_fields
            validation: rejects_missing_namespace_or_name
            validation: errors_never_contain_secret_values
            lifecycle: delete_requires_matching_uid
            lifecycle: delete_requires_matching_resource_version
            lifecycle: deleting_missing_object_succeeds
            lifecycle: finalizers_block_deletion
            lifecycle: deleted_job_is_in_the_history
            lifecycle: missing_namespace_is_reported_and_created
            lifecycle: terminating_namespace_rejects_new_objects
            lifecycle: crd_adds_and_removes_its_kind
            lifecycle: object_survives_removal_of_its_api_version
            lifecycle: custom_resource_is_validated_against_schema
            contents: namespace_contents_list_foreign_objects
            contents: workload_children_are_not_foreign
            contents: contents_check_reads_all_pages
            contents: missing_namespace_is_empty
            contents: unlistable_kinds_count_as_contents
            contents: crd_contents_list_foreign_objects
            crds: an_older_copy_takes_no_field
            crds: a_conflicting_copy_waits_for_approval
            crds: a_field_stays_when_the_last_copy_with_it_leaves
            crds: a_field_goes_once_all_copies_drop_it
            crds: a_rollback_keeps_the_fields_of_resources
            spoke: failed_preflight_changes_nothing
            spoke: job_is_kept_when_its_replacement_is_invalid
            spoke: a_namespace_with_foreign_objects_stays
            spoke: secret_drift_is_corrected
            spoke: a_custom_resource_waits_for_its_status
            spoke: health_check_evaluates_controller_status
            spoke: diff_shows_what_apply_would_change
            spoke: competing_field_manager_is_named
            takeover: an_object_moves_between_bundles_and_is_never_deleted
            takeover: immutable_object_is_recreated_on_transfer
            takeover: a_bundle_that_replaces_another_takes_its_objects
            takeover: identical_object_is_adopted_and_removed_field_is_pruned
            takeover: adoption_keeps_manually_added_fields
            takeover: adoption_skips_ignored_and_scaled_fields
            takeover: removed_field_is_pruned_even_if_kubectl_also_owns_it
            takeover: create_only_object_is_transferred_unchanged
            takeover: differing_object_is_adopted_only_with_adopt_always
            takeover: object_of_existing_helm_release_is_not_adopted
            takeover: adopt_never_reports_existing_object
            takeover: orphaning_removes_owner_labels
            takeover: lost_ledger_is_rebuilt_from_owner_labels
            takeover: restart_does_not_reapply
            annotations: hook_runs_once_and_is_deleted
            annotations: keep_policy_orphans_the_object
            annotations: prune_confirm_waits_for_approval
            annotations: prune_first_deletes_before_applying
            annotations: create_only_object_is_never_updated
            annotations: replace_annotation_recreates_immutable_object
            annotations: reconcile_disabled_stops_updates_and_deletion
            annotations: an_ignored_field_is_set_once_and_left_to_others
            annotations: drift_only_tolerates_edits_and_applies_commits
            annotations: autoscaler_owns_replicas
            annotations: webhook_waits_for_its_service_endpoint
            spoke: drift_correction_records_an_event
            helm_hooks: hooks_run_in_the_phase_of_an_install_or_upgrade
            helm_hooks: hook_service_account_is_recreated_for_each_run
            helm_hooks: delete_hooks_run_around_a_removal
            helm_hooks: delete_hooks_do_not_run_for_an_orphaned_bundle
            helm_hooks: a_renamed_bundle_runs_neither_delete_nor_install_hooks
            helm_hooks: a_helm_release_is_taken_over_as_an_upgrade
            day_two: generated_password_in_use_is_kept
            day_two: flux_prune_label_prevents_deletion
            day_two: objects_of_a_central_argo_cd_need_adopt_always
            day_two: a_webhook_waits_only_for_a_limited_time
            workloads: a_deployment_becomes_available
            workloads: a_stateful_set_becomes_ready
            workloads: a_daemon_set_becomes_ready
            workloads: a_job_completes
            workloads: pods_are_listed_by_label_in_pages
            workloads: finished_job_is_deleted_after_its_ttl
            workloads: a_suspended_job_waits
            watch: watch_lists_objects_then_streams_changes
            watch: an_object_that_loses_its_label_is_gone
            watch: watch_depth_selects_metadata_or_full_object
            watch: a_foreign_change_shows_in_metadata
            watch: unchanged_watch_is_not_restarted
            watch: watch_fails_until_the_kind_exists
            watch: deleting_a_crd_reports_its_objects_gone
            storage: cluster_uid_is_the_kube_system_uid
            storage: records_are_kept_replaced_and_removed
            storage: large_record_is_stored_in_chunks
            storage: stale_ledger_write_is_rejected
            storage: lease_has_one_holder
            storage: status_is_published_and_events_reference_their_objects
        }
    };
    (@each $start:path; $($area:ident: $case:ident)*) => {
        $crate::conformance_cases! { @tests $start; $($area: $case)* }
    };
    (@each $start:path, ignore = $reason:literal; $($area:ident: $case:ident)*) => {
        $crate::conformance_cases! { @tests $start; $(#[ignore = $reason] $area: $case)* }
    };
    (@tests $start:path; $($(#[$attribute:meta])? $area:ident: $case:ident)*) => {
        $(
            #[tokio::test]
            $(#[$attribute])?
            async fn $case() {
                let world = $start(stringify!($case)).await;
                $crate::conformance::$area::$case(&world).await;
            }
        )*
    };
}
