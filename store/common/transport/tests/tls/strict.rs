//! `--tls-strict-cas`: the fallback verifier is off for some CAs or for all.

use mainstay_transport::{HandshakeError, MemberTlsFiles, TlsPolicy};
use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use crate::authority::{handshake, open};

type Issued = CertifiedIssuer<'static, KeyPair>;

/// A CA that allows this number of intermediates.
fn ca(name: &str, intermediates: Option<u8>, issuer: Option<&Issued>) -> Issued {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let limit = intermediates.map(BasicConstraints::Constrained);
    params.is_ca = IsCa::Ca(limit.unwrap_or(BasicConstraints::Unconstrained));
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => CertifiedIssuer::signed_by(params, key, issuer).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// webpki refuses the extended key usage `any`.
fn leaf(issuer: &Issued, needs_fallback: bool) -> Issued {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.extended_key_usages = if needs_fallback {
        vec![Any]
    } else {
        vec![ClientAuth, ServerAuth]
    };
    CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), issuer).unwrap()
}

/// The error of a member with `strict_cas` when a peer presents `chain`; `None` if it accepts the chain.
/// The member must give the same result as a server and as a client.
async fn error_for(
    strict_cas: &[&str],
    roots: &[&Issued],
    chain: &[&Issued],
) -> Option<HandshakeError> {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let pem = |list: &[&Issued]| list.iter().map(|one| one.pem()).collect();
    let files = MemberTlsFiles {
        cert: write("cert", pem(chain)),
        key: write("key", chain[0].key().serialize_pem()),
        ..MemberTlsFiles::default()
    };
    let trusting = TlsPolicy {
        trust_any_server: true,
        ..TlsPolicy::default()
    };
    let peer = open(files.clone(), trusting);
    let trusted_ca = Some(write("ca", pem(roots)));
    let policy = TlsPolicy {
        strict_cas: strict_cas.iter().map(ToString::to_string).collect(),
        ..TlsPolicy::default()
    };
    let member = open(
        MemberTlsFiles {
            trusted_ca,
            ..files
        },
        policy,
    );
    let as_server = handshake(&member, &peer, "127.0.0.1").await.0.err();
    let as_client = handshake(&peer, &member, "127.0.0.1").await.1.err();
    assert_eq!(as_server.is_none(), as_client.is_none());
    as_server
}

#[tokio::test]
async fn the_fallback_verifier_is_off_only_for_the_named_cas() {
    let (ours, theirs) = (ca("ours 17", Some(0), None), ca("theirs", None, None));
    let roots = [&ours, &theirs];
    for (strict_cas, is_on) in [
        (&[][..], [true, true]),
        (&["ours"], [true, true]),
        (&["ours *"], [false, true]),
        (&["other", "theirs"], [true, false]),
        (&["*"], [false, false]),
    ] {
        for (root, is_on) in roots.into_iter().zip(is_on) {
            let usual = error_for(strict_cas, &roots, &[&leaf(root, false)]).await;
            assert!(usual.is_none(), "{strict_cas:?}: {usual:?}");
            match error_for(strict_cas, &roots, &[&leaf(root, true)]).await {
                None => assert!(is_on, "{strict_cas:?}"),
                Some(HandshakeError::WrongPurpose) => assert!(!is_on, "{strict_cas:?}"),
                Some(other) => panic!("{strict_cas:?}: {other}"),
            }
            // The CA's own certificate as a leaf.
            let own = error_for(strict_cas, &roots, &[root]).await;
            assert_eq!(own.is_none(), is_on, "{strict_cas:?}");
        }
    }
}

/// webpki alone ignores the limit of a root.
#[tokio::test]
async fn a_strict_ca_keeps_its_limit_for_intermediates() {
    for limit in [Some(0), Some(1), None] {
        let (root, unrelated) = (ca("root", limit, None), ca("unrelated", None, None));
        let first = ca("first", None, Some(&root));
        let second = ca("second", None, Some(&first));
        let chains: [&[&Issued]; 3] = [
            &[&leaf(&root, false), &root],
            &[&leaf(&first, false), &first, &root],
            &[&leaf(&second, false), &second, &first],
        ];
        for (intermediates, chain) in (0..).zip(chains) {
            for strict_cas in [&[][..], &["*"]] {
                let error = error_for(strict_cas, &[&root, &unrelated], chain).await;
                let is_allowed = limit.is_none_or(|limit| intermediates <= limit);
                assert_eq!(error.is_none(), is_allowed, "{limit:?}, {intermediates}");
            }
        }
    }
}
