//! Runs the conformance suite against the in-memory cluster and a real API server.

mod memory {
    tests_cluster::conformance_cases!(tests_cluster::conformance::World::memory);
}

mod kube {
    tests_cluster::conformance_cases!(tests_cluster::conformance::World::kube, ignore = "needs an API server");

    // These depend on kubectl, the scheduler, or validation that the in-memory cluster does not have.
    tests_cluster::conformance_cases! { @each tests_cluster::conformance::World::kube, ignore = "needs an API server";
        helm_hooks: hooks_of_equal_weight_run_in_sequence
        crds: dropped_versions_block_no_apply
        day_two: replicas_survive_the_move_to_an_autoscaler
        day_two: a_port_that_was_renumbered_by_hand_is_corrected
        day_two: mutually_exclusive_fields_are_removed
        day_two: nulls_in_a_custom_resource_count_as_absent
        day_two: injected_ca_bundles_survive_updates
        day_two: a_value_that_the_server_would_keep_is_immutable
        day_two: added_fields_are_drift_and_strict_removes_them
    }
}
