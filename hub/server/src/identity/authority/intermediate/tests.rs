//! Tests the checks of an intermediate CA, and that it alone is trusted.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::time::Duration;

use hub_core::state::command::CaKeys;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, GeneralSubtree, IsCa, KeyUsagePurpose, NameConstraints,
    SignatureAlgorithm,
};

use super::*;
use crate::identity::{self, Identity, Mac, Role, rotated};
use crate::storage::data_dir::{DataDir, State};

const DAY: Duration = Duration::from_secs(24 * 3600);

type Ca = CertifiedIssuer<'static, KeyPair>;

/// A CA for 100 days that may have no CA below it.
fn params(name: &str) -> CertificateParams {
    let mut params = super::super::params(name, SystemTime::now(), 100 * DAY.as_secs());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn root(change: impl FnOnce(&mut CertificateParams)) -> Ca {
    let mut params = params("Acme Root");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue_for(key: &KeyPair, root: &Ca, change: impl FnOnce(&mut CertificateParams)) -> Intermediate {
    let mut params = params("Acme Drover");
    change(&mut params);
    let certificates = params.signed_by(key, root).unwrap().pem() + &root.pem();
    Intermediate { certificates: certificates.into(), key: key.serialize_pem().into() }
}

fn issue(root: &Ca, change: impl FnOnce(&mut CertificateParams)) -> Intermediate {
    issue_for(&KeyPair::generate().unwrap(), root, change)
}

fn adopt(intermediate: &Intermediate) -> Result<Authority, Error> {
    Authority::from_intermediate("ab12", intermediate, &["hub.example.com".into()], SystemTime::now())
}

fn refusal(intermediate: &Intermediate) -> Unfit {
    match adopt(intermediate).map(drop) {
        Err(Error::Unfit(unfit)) => unfit,
        other => panic!("{other:?}"),
    }
}

fn permit(names: &[&str]) -> impl FnOnce(&mut CertificateParams) + use<> {
    let permitted_subtrees = names.iter().map(|name| GeneralSubtree::DnsName((*name).into())).collect();
    |params| params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() })
}

fn chain(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect()
}

/// Whether a client that has only the CA of `client` accepts the hub `server`.
fn trusts(client: &Authority, server: &Authority) -> bool {
    let presented = server.server(&["hub.example.com".into()], SystemTime::now()).unwrap().key.cert.clone();
    let accepts = |root| verify_server(&anchor(root).unwrap(), &presented, SystemTime::now()).is_ok();
    chain(client.roots_pem()).iter().any(accepts)
}

/// Whether the hub's TLS accepts a client with this chain.
fn admits(hub: &Authority, pem: &str) -> bool {
    let roots = RootCertStore { roots: hub.roots().iter().map(|root| anchor(root).unwrap()).collect() };
    let verifier =
        WebPkiClientVerifier::builder_with_provider(roots.into(), default_provider().into()).build().unwrap();
    let chain = chain(pem);
    verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).is_ok()
}

fn spoke(ca: &Authority) -> String {
    ca.issue(&Name::Cluster("a".into()), SystemTime::now()).unwrap().0
}

fn sealing() -> hub_store::SealingKey {
    Mac::new(&vec![1; 32].into()).sealing_key().unwrap()
}

#[test]
fn every_type_of_key_issues_identities() {
    let algorithms: [&SignatureAlgorithm; 5] = [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA512,
        &rcgen::PKCS_RSA_SHA256,
        &rcgen::PKCS_ED25519,
    ];
    for algorithm in algorithms {
        let ca = adopt(&issue_for(&KeyPair::generate_for(algorithm).unwrap(), &root(|_| ()), |_| ())).unwrap();
        assert_eq!(ca.read(spoke(&ca).as_bytes()).unwrap().name, Name::Cluster("a".into()), "{algorithm:?}");
        assert!(trusts(&ca, &ca) && admits(&ca, &spoke(&ca)), "{algorithm:?}");
        assert_eq!(ca.parent(), Some("CN=Acme Root"));
    }
}

#[test]
fn only_the_intermediate_is_kept_from_an_untidy_file() {
    let root = root(|_| ());
    let tidy = issue(&root, |_| ());
    let all = format!("\u{feff}{}Bag Attributes\n{}text\n{}end", root.pem(), *tidy.key, *tidy.certificates);
    let all = Zeroizing::new(all.replace('\n', "\r\n"));
    let ca = adopt(&Intermediate { certificates: all.clone(), key: all }).unwrap();
    assert_eq!(ca.roots_pem(), tidy.certificates.strip_suffix(&root.pem()).unwrap());
    assert_eq!(ca.key_pem(), *tidy.key);
}

#[test]
fn other_certificates_under_the_root_are_no_identity() {
    let root = root(|_| ());
    let (own, sibling) = (issue(&root, |_| ()), issue(&root, |_| ()));
    let from_root = Authority::load("ab12", root.pem(), &root.key().serialize_pem()).unwrap();
    // Also with the whole chain in `ca.pem`.
    for hub in [adopt(&own).unwrap(), Authority::load("ab12", own.certificates.to_string(), &own.key).unwrap()] {
        for other in [&adopt(&sibling).unwrap(), &from_root] {
            assert!(!admits(&hub, &(spoke(other) + &sibling.certificates)));
            assert!(hub.read(spoke(other).as_bytes()).is_err());
            assert!(!trusts(&hub, other));
        }
    }
}

#[test]
fn no_certificate_outlives_the_intermediate() {
    let (root, now) = (root(|_| ()), SystemTime::now());
    let ca = adopt(&issue(&root, |params| params.not_after = (now + DAY).into())).unwrap();
    assert!(ca.is_expiring(now) && !adopt(&issue(&root, |_| ())).unwrap().is_expiring(now));
    let admin = Name::Operator { role: Role::Admin, name: "ann".into() };
    let cross = ca.successor(&sealing(), now).unwrap().previous.unwrap().cross_certificate;
    let mut issued = chain(&[spoke(&ca), ca.issue(&admin, now).unwrap().0, cross].concat());
    issued.push(ca.server(&[], now).unwrap().key.cert[0].clone());
    issued.extend(chain(&ca.issue(&admin, now + 9 * DAY).unwrap().0));
    for certificate in issued {
        assert_eq!(SystemTime::from(parse(&certificate).unwrap().validity().not_after.to_datetime()), ca.expiry());
    }
}

#[test]
fn an_unfit_intermediate_is_refused_with_its_cause() {
    let (good_root, now, name) = (root(|_| ()), SystemTime::now(), || "CN=Acme Drover".to_owned());
    let refused = |change: &dyn Fn(&mut CertificateParams)| refusal(&issue(&good_root, change));
    assert_eq!(refused(&|params| params.is_ca = IsCa::ExplicitNoCa), Unfit::NotACa(name()));
    assert_eq!(refused(&|params| params.key_usages = vec![KeyUsagePurpose::CrlSign]), Unfit::NoCertSign(name()));
    assert!(matches!(refused(&|params| params.not_after = now.into()), Unfit::Expired { .. }));
    assert!(matches!(refused(&|params| params.not_before = (now + DAY).into()), Unfit::NotYetValid { .. }));
    for usage in [ServerAuth, ClientAuth] {
        let unfit = refused(&|params| params.extended_key_usages = vec![usage.clone()]);
        assert_eq!(unfit, Unfit::ExtendedKeyUsage(name()));
    }
    assert_eq!(refusal(&issue(&good_root, permit(&["example.com"]))), Unfit::NameConstraints(name()));

    let limited = root(permit(&["example.com"]));
    assert_eq!(refusal(&issue(&limited, |_| ())), Unfit::NameConstraints("CN=Acme Root".into()));
    let expired = root(|params| params.not_after = now.into());
    assert!(matches!(refusal(&issue(&expired, |_| ())), Unfit::Expired { ca, .. } if ca == "CN=Acme Root"));
}

#[test]
fn an_intermediate_beyond_a_path_length_is_refused() {
    let below = |root_length: u8, issuing_length: u8| {
        let root = root(|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(root_length)));
        let mut issuing = params("Acme Issuing");
        issuing.is_ca = IsCa::Ca(BasicConstraints::Constrained(issuing_length));
        let issuing = CertifiedIssuer::signed_by(issuing, KeyPair::generate().unwrap(), &root).unwrap();
        let mut intermediate = issue(&issuing, |_| ());
        intermediate.certificates.push_str(&root.pem());
        intermediate
    };
    adopt(&below(2, 1)).unwrap();
    assert_eq!(refusal(&below(2, 0)), Unfit::PathLength { ca: "CN=Acme Issuing".into(), allowed: 0, needed: 1 });
    assert_eq!(refusal(&below(1, 1)), Unfit::PathLength { ca: "CN=Acme Root".into(), allowed: 1, needed: 2 });
}

#[test]
fn an_unknown_extension_is_refused_only_if_it_is_critical() {
    let with_extension = |is_critical| {
        let mut extension = rcgen::CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 32473, 1], vec![5, 0]);
        extension.set_criticality(is_critical);
        issue(&root(|_| ()), |params| params.custom_extensions.push(extension))
    };
    assert!(adopt(&with_extension(false)).is_ok());
    let unfit = Unfit::CriticalExtension { ca: "CN=Acme Drover".into(), oid: "1.3.6.1.4.1.32473.1".into() };
    assert_eq!(refusal(&with_extension(true)), unfit);
}

#[test]
fn wrong_files_are_refused_without_quoting_them() {
    let root = root(|_| ());
    let Intermediate { certificates, key } = issue(&root, |_| ());
    let refused = |certificates: &str, key: &str| {
        refusal(&Intermediate { certificates: certificates.to_owned().into(), key: key.to_owned().into() })
    };
    assert_eq!(refused(&key, &certificates), Unfit::NoCertificate);
    assert_eq!(refused(&certificates, &certificates), Unfit::NoKey);
    assert_eq!(refused(&certificates, &key.replace('\n', " ")), Unfit::NoKey);
    assert_eq!(refused(&certificates, &key.replace("PRIVATE", "ENCRYPTED PRIVATE")), Unfit::EncryptedKey);
    assert_eq!(refused(&certificates, &private_key_pem("PRIVATE KEY", b"not a key")), Unfit::UnsupportedKey);
    assert_eq!(refused(&certificates, &KeyPair::generate().unwrap().serialize_pem()), Unfit::KeyMismatch);
    assert_eq!(refused(&certificates, &root.key().serialize_pem()), Unfit::Root("CN=Acme Root".into()));
}

#[test]
fn the_server_certificate_leaves_out_hosts_that_are_not_permitted() {
    let ca = adopt(&issue(&root(|_| ()), permit(&[SERVER_NAME, "example.com"]))).unwrap();
    let server = ca.server(&["hub.example.com".into(), "hub.example.org".into()], SystemTime::now()).unwrap();
    let leaf = parse(&server.key.cert[0]).unwrap();
    let names = &leaf.subject_alternative_name().unwrap().unwrap().value.general_names;
    assert_eq!(names, &[SERVER_NAME, "hub.example.com"].map(x509_parser::extensions::GeneralName::DNSName));
}

#[test]
fn rotates_to_between_and_from_intermediates() {
    let (root, now) = (root(|_| ()), SystemTime::now());
    let mut old = Authority::create("ab12", now).unwrap().0;
    // The intermediates have the same name, as renewed ones do.
    for next in [Some(issue(&root, permit(&[SERVER_NAME]))), Some(issue(&root, |_| ())), None] {
        let keys = match &next {
            Some(next) => old.succeeded_by(&adopt(next).unwrap(), &sealing(), now).unwrap(),
            None => old.successor(&sealing(), now).unwrap(),
        };
        let during = Authority::unseal("ab12", &keys, &sealing()).unwrap();
        let after = Authority::unseal("ab12", &CaKeys { previous: None, ..keys }, &sealing()).unwrap();
        assert!(trusts(&old, &during) && trusts(&after, &during) && !trusts(&old, &after));
        assert!(admits(&during, &spoke(&old)) && admits(&during, &spoke(&after)) && !admits(&after, &spoke(&old)));
        assert!(admits(&old, &during.issue(&Name::Replica(1), now).unwrap().0), "a replica that is behind");
        let serial = |ca: &Authority| during.read(spoke(ca).as_bytes()).unwrap().ca_serial;
        assert_eq!((serial(&old), serial(&after)), (old.stage().serial, old.stage().serial + 1));
        assert_eq!(during.trusted_pem(), [after.roots_pem(), old.roots_pem()].concat());
        assert_eq!(after.parent().is_some(), next.is_some());
        old = after;
    }
}

#[test]
fn a_rotation_needs_a_new_key() {
    let (root, key) = (root(|_| ()), KeyPair::generate().unwrap());
    let [current, renewed] = [(); 2].map(|()| adopt(&issue_for(&key, &root, |_| ())).unwrap());
    let refused = current.succeeded_by(&renewed, &sealing(), SystemTime::now());
    assert!(matches!(refused, Err(Error::Unfit(Unfit::SameKey))));
}

#[tokio::test]
async fn a_refused_init_leaves_no_files() {
    let (temp, unfit) = (tempfile::tempdir().unwrap(), issue(&root(|_| ()), |params| params.is_ca = IsCa::NoCa));
    let dir = DataDir::new(temp.path());
    let created = identity::init(&dir, &["hub:1".into()], None, Some(&unfit), SystemTime::now()).await;
    assert!(matches!(created, Err(Error::Unfit(_))));
    assert_eq!(dir.state().unwrap(), State::Empty);
}

#[tokio::test]
async fn a_renewed_certificate_in_the_directory_revives_an_expired_ca() {
    let (root, key, now) = (root(|_| ()), KeyPair::generate().unwrap(), SystemTime::now());
    let short = issue_for(&key, &root, |params| params.not_after = (now + DAY).into());
    for is_rotated in [false, true] {
        let temp = tempfile::tempdir().unwrap();
        let (dir, context) = (DataDir::new(temp.path().join("hub")), temp.path().join("ann.json"));
        identity::init(&dir, &["hub:1".into()], None, (!is_rotated).then_some(&short), now).await.unwrap();
        let load = || Identity::load(&dir, &hub_store::SealingKey::load(&dir.sealing_key()).unwrap()).unwrap();
        if is_rotated {
            let sealing = load().mac.sealing_key().unwrap();
            let keys = load().authority().succeeded_by(&adopt(&short).unwrap(), &sealing, now).unwrap();
            rotated::store(&dir, &CaKeys { previous: None, ..keys }).unwrap();
        }
        let (before, operator) =
            (load().authority(), || identity::operator(&dir, "ann", Role::Admin, &context, now + 2 * DAY));
        assert!(matches!(operator(), Err(Error::Expired(_))));
        std::fs::write(dir.authority_certificate(), issue_for(&key, &root, |_| ()).certificates.as_bytes()).unwrap();
        operator().unwrap();
        let after = load().authority();
        assert!(trusts(&before, &after) && after.read(spoke(&before).as_bytes()).is_ok());
        assert_eq!(chain(after.roots_pem()).len(), 1);
    }
}
