//! Names the intended replica in every call to a peer, because another one may have taken over its address.
//!
//! That one would otherwise count twice: as a voter that is up, and towards the majority that must store a body.

use tonic::metadata::MetadataMap;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// The replica's id, in decimal.
const HEADER: &str = "drover-replica";

#[derive(Clone, Copy, Debug)]
pub(crate) struct Addressee(pub(crate) u64);

impl Interceptor for Addressee {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(HEADER, self.0.into());
        Ok(request)
    }
}

impl Addressee {
    /// Refuses a call that does not name this replica.
    pub(crate) fn check(self, metadata: &MetadataMap) -> Result<(), Status> {
        match metadata.get(HEADER) {
            Some(named) if *named == self.0.to_string() => Ok(()),
            _ => Err(Status::unavailable("this address belongs to a different replica")),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn accepts_only_calls_that_name_this_replica() {
        let named = Addressee(u64::MAX).call(Request::new(())).unwrap();
        assert!(Addressee(u64::MAX).check(named.metadata()).is_ok());
        assert_eq!(Addressee(7).check(named.metadata()).unwrap_err().code(), tonic::Code::Unavailable);
        assert!(Addressee(7).check(&MetadataMap::new()).is_err());
    }
}
