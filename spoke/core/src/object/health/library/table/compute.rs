//! Rules for KubeRay.

use super::super::custom;
use super::super::rule::Rule;
use super::{Row, with_rule};

pub(super) const KUBERAY: &[Row] =
    &[with_rule("ray.io", &["RayCluster"], &Rule { custom: Some(custom::ray_cluster), ..Rule::NONE })];
