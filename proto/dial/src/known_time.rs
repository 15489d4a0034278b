//! Verifies certificates on a machine whose clock is wrong.
//!
//! The machine's clock is tried first, so that a time from a hub whose own clock was wrong never locks a client out.
//! Only the time of the check changes: the issuer, the name and the expiry are always checked.

use std::fmt::Debug;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

/// The present time, as far as the hub has vouched for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownTime {
    Unknown,
    /// A time that has passed, such as the start of a stored certificate.
    AtLeast(UnixTime),
    /// The hub's last time, plus the time that has elapsed since.
    Exact(UnixTime),
}

pub trait TimeSource: Debug + Send + Sync {
    fn known_time(&self) -> KnownTime;
}

/// Repeats a failed verification at the known time.
#[derive(Debug)]
pub(crate) struct KnownTimeVerifier {
    pub(crate) inner: Arc<dyn ServerCertVerifier>,
    pub(crate) source: Arc<dyn TimeSource>,
}

fn verify<T>(own: UnixTime, known: KnownTime, verify_at: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    verify_at(own).or_else(|error| match known {
        KnownTime::Exact(time) => verify_at(time),
        KnownTime::AtLeast(floor) if own < floor => verify_from(floor, verify_at),
        // A floor is no evidence against a later clock: the machine may have been switched off for that long.
        KnownTime::AtLeast(_) | KnownTime::Unknown => Err(error),
    })
}

/// Accepts a chain that is valid at `time` or later, because it may have been issued while the machine was off.
fn verify_from<T>(mut time: UnixTime, verify_at: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    loop {
        match verify_at(time) {
            Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }))
                if not_before > time =>
            {
                time = not_before;
            }
            result => return result,
        }
    }
}

impl ServerCertVerifier for KnownTimeVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify_at = |time| self.inner.verify_server_cert(leaf, intermediates, name, ocsp, time);
        verify(now, self.source.known_time(), verify_at)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

    use super::KnownTime::{AtLeast, Exact, Unknown};
    use super::*;
    use crate::tls::HubVerifier;
    use crate::{SERVER_NAME, Trust};

    impl TimeSource for KnownTime {
        fn known_time(&self) -> KnownTime {
            *self
        }
    }

    fn year(year: i32) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(date_time_ymd(year, 1, 1).unix_timestamp().unsigned_abs()))
    }

    fn ca() -> CertifiedIssuer<'static, KeyPair> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    #[test]
    fn known_time_admits_a_valid_certificate_and_no_expired_or_foreign_one() {
        let (ours, other) = (ca(), ca());
        let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).unwrap();
        (params.not_before, params.not_after) = (date_time_ymd(2030, 1, 1), date_time_ymd(2032, 1, 1));
        let [good, foreign] = [&ours, &other].map(|ca| params.signed_by(&KeyPair::generate().unwrap(), ca).unwrap());
        for (case, own, known, is_accepted) in [
            ("no clock and nothing stored", 1970, Unknown, false),
            ("no clock", 1970, AtLeast(year(2031)), true),
            ("issued while the machine was off", 1970, AtLeast(year(2029)), true),
            ("expired before the floor", 1970, AtLeast(year(2033)), false),
            ("expired while the machine was off", 2033, AtLeast(year(2031)), false),
            ("not valid yet by a plausible clock", 2029, AtLeast(year(2028)), false),
            ("a floor from a hub whose clock was ahead", 2031, AtLeast(year(2040)), true),
            ("a time from a hub whose clock was ahead", 2031, Exact(year(2040)), true),
            ("a clock that has jumped ahead", 2040, Exact(year(2031)), true),
            ("expired by the hub's time", 1970, Exact(year(2033)), false),
        ] {
            let inner = Arc::new(HubVerifier::new(Trust::Roots(&ours.pem())).unwrap());
            let verifier = KnownTimeVerifier { inner, source: Arc::new(known) };
            let name = ServerName::try_from(SERVER_NAME).unwrap();
            let accepts = |leaf| verifier.verify_server_cert(leaf, &[], &name, &[], year(own)).is_ok();
            assert_eq!((accepts(good.der()), accepts(foreign.der())), (is_accepted, false), "{case}");
        }
    }
}
