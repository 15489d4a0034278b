//! DESCRIBE

pub(crate) mod batch;
pub(crate) mod instances;
pub(crate) mod jobs;
pub(crate) mod results;
pub(crate) mod retry;
pub(crate) mod scheduler;
pub(crate) mod worker;
