//! Read access to the body store, for the code that looks into variants and their objects.

pub use hub_delivery::Bodies;
