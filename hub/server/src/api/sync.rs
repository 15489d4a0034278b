//! Implements the gRPC service that spokes connect to.
//!
//! It does not use the generated server, whose codec gives each stream two 8 KiB buffers and lets one of them grow to
//! 32 KiB. A hub has thousands of these streams, and most of their messages have a few hundred bytes.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use hyper::header::{CONTENT_TYPE, HeaderValue};
use proto_model::limits;
use proto_model::time::clock_skew_secs;
use proto_wire::sync::{SpokeMessage, sync_server};
use tonic::body::Body;
use tonic::codec::BufferSettings;
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstDecoder;

use super::auth;
use crate::runtime::unix_millis;
use crate::spokes::SpokeServer;

const CONNECT_PATH: &str = "/drover.sync.v1.Sync/Connect";

/// The initial size of the decoder's buffer. It grows to the largest message.
const BUFFER_BYTES: usize = 512;

#[derive(Clone)]
pub(crate) struct SyncService(Arc<SpokeServer>);

impl SyncService {
    pub(crate) fn new(server: Arc<SpokeServer>) -> Self {
        Self(server)
    }

    fn connect(&self, request: hyper::Request<Body>) -> Result<hyper::Response<Body>, Status> {
        if request.uri().path() != CONNECT_PATH {
            return Err(Status::unimplemented(""));
        }
        if request.headers().get("grpc-encoding").is_some_and(|encoding| encoding != "identity") {
            return Err(Status::unimplemented("a sync stream cannot be compressed; turn off gRPC compression"));
        }
        let request = Request::from_http(request);
        let (peer, origin) = (auth::require_cluster(&request)?, auth::origin(&request));
        let now_secs = unix_millis() / 1_000;
        let skew_secs = proto_wire::clock_secs(request.metadata()).map_or(0, |secs| clock_skew_secs(secs, now_secs));
        let decoder =
            ProstDecoder::<SpokeMessage>::new(BufferSettings::new(BUFFER_BYTES, limits::SYNC_CHUNK_BYTES_MAX));
        let inbound = Streaming::new_request(decoder, request.into_inner(), None, Some(limits::SYNC_MESSAGE_BYTES_MAX));
        let mut response = hyper::Response::new(Body::new(self.0.accept(peer, origin, skew_secs, inbound)));
        response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        for key in proto_wire::WANTED_MESSAGES {
            response.headers_mut().insert(key, HeaderValue::from_static("1"));
        }
        response.headers_mut().insert(proto_wire::CLOCK, HeaderValue::from(now_secs));
        Ok(response)
    }
}

impl NamedService for SyncService {
    const NAME: &'static str = sync_server::SERVICE_NAME;
}

impl tower::Service<hyper::Request<Body>> for SyncService {
    type Response = hyper::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: hyper::Request<Body>) -> Self::Future {
        ready(Ok(self.connect(request).unwrap_or_else(Status::into_http)))
    }
}
