//! Checks the examples that need no Helm.

use anyhow::Result;
use hub_render::Renderer;
use tests_golden::example::check_example;

#[test]
fn edge_waves_example_has_no_defects() -> Result<()> {
    check_example("edge-waves", 1, &Renderer::default())
}

#[test]
fn hybrid_site_example_has_no_defects() -> Result<()> {
    check_example("hybrid-site", 2, &Renderer::default())
}

#[test]
fn smoke_test_example_has_no_defects() -> Result<()> {
    check_example("smoke-test", 1, &Renderer::default())
}
