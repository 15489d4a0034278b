//! The configuration that all handlers share.

use std::sync::Arc;

use crate::cookies::Cookies;
use crate::hub::Hub;
use crate::json::JsonApi;
use crate::oidc::Provider;
use crate::seal::Sealer;
use crate::site::Site;

pub(crate) struct Web {
    pub(crate) hub: Box<dyn Hub>,
    pub(crate) site: Site,
    pub(crate) cookies: Cookies,
    pub(crate) sealer: Sealer,
    /// `None` without single sign-on.
    pub(crate) provider: Option<Provider>,
    pub(crate) json: JsonApi,
}

pub(crate) type Shared = axum::extract::State<Arc<Web>>;
