//! Tests the rollout guarantees where features meet. Each test is judged by the objects that the clusters hold.

mod causes;
mod configs;
mod cover;
mod gates;
mod isolation;
mod kept_objects;
mod late_values;
mod newcomers;
mod rerendering;
mod rollbacks;
mod shop;
mod transfers;
mod withdrawals;
