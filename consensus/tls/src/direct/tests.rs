//! The adapters against rustls' own provider, over connections in memory.

use std::io::{Read, Write};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::{
    ClientConfig, ClientConnection, Connection, Error, NamedGroup, RootCertStore, ServerConfig,
    ServerConnection,
};
use x509_parser::der_parser::parse_der;

use super::provider;

fn output(side: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while side.wants_write() {
        side.write_tls(&mut bytes).unwrap();
    }
    bytes
}

fn input(side: &mut Connection, mut bytes: &[u8]) -> Result<(), Error> {
    while !bytes.is_empty() {
        side.read_tls(&mut bytes).unwrap();
        side.process_new_packets()?;
    }
    Ok(())
}

/// A client and a server after their handshake.
fn connect([client, server]: [CryptoProvider; 2], key: &rcgen::KeyPair) -> [Connection; 2] {
    let certificate =
        rcgen::CertificateParams::new(["node".to_owned()]).unwrap().self_signed(key).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone()).unwrap();
    let client =
        ClientConfig::builder_with_provider(client.into()).with_safe_default_protocol_versions();
    let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    let server =
        ServerConfig::builder_with_provider(server.into()).with_safe_default_protocol_versions();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let server =
        server.unwrap().with_no_client_auth().with_single_cert(vec![certificate.into()], key);
    let mut client =
        ClientConnection::new(Arc::new(client), "node".try_into().unwrap()).unwrap().into();
    let mut server = ServerConnection::new(Arc::new(server.unwrap())).unwrap().into();
    for _ in 0..3 {
        input(&mut server, &output(&mut client)).unwrap();
        input(&mut client, &output(&mut server)).unwrap();
    }
    [client, server]
}

fn send(side: &mut Connection) -> Vec<u8> {
    side.writer().write_all(b"hello").unwrap();
    output(side)
}

/// Every kind of key and both key exchanges work in both roles, also across a key update.
#[test]
fn it_interoperates_with_rustls() {
    for kind in [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA512,
        &rcgen::PKCS_ED25519,
        &rcgen::PKCS_RSA_SHA256,
    ] {
        let key = rcgen::KeyPair::generate_for(kind).unwrap();
        // As ring.
        let mut classical = default_provider();
        classical.kx_groups.retain(|group| group.name() != NamedGroup::X25519MLKEM768);
        for (other, group) in
            [(default_provider(), NamedGroup::X25519MLKEM768), (classical, NamedGroup::X25519)]
        {
            for providers in [[provider(), other.clone()], [other, provider()]] {
                let [mut from, mut to] = connect(providers, &key);
                assert_eq!(from.negotiated_key_exchange_group().unwrap().name(), group);
                for _ in 0..4 {
                    input(&mut to, &send(&mut from)).unwrap();
                    let mut received = [0; 5];
                    to.reader().read_exact(&mut received).unwrap();
                    assert_eq!(&received, b"hello");
                    from.refresh_traffic_keys().unwrap();
                    std::mem::swap(&mut from, &mut to);
                }
            }
        }
    }
}

/// Keys in SEC 1 and PKCS #1 are read too.
#[test]
fn older_key_formats_are_read() {
    for kind in
        [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_RSA_SHA256]
    {
        let pkcs8 = rcgen::KeyPair::generate_for(kind).unwrap().serialize_der();
        // PKCS #8 has the older format as its third field.
        let older =
            parse_der(&pkcs8).unwrap().1.as_sequence().unwrap()[2].as_slice().unwrap().to_vec();
        let [a, b] = [pkcs8, older]
            .map(|der| provider().key_provider.load_private_key(der.try_into().unwrap()).unwrap());
        assert_eq!(a.public_key().unwrap(), b.public_key().unwrap());
    }
}

/// A changed, shortened or repeated record is an error.
#[test]
fn damaged_records_are_refused() {
    let key = rcgen::KeyPair::generate().unwrap();
    let damages: [fn(&mut Vec<u8>); 5] = [
        |record| record[0] ^= 1,
        |record| record[5] ^= 1,
        |record| *record.last_mut().unwrap() ^= 1,
        |record| record[4] = 3,
        |record| record.extend_from_within(..),
    ];
    for damage in damages {
        let [mut client, mut server] = connect([provider(), provider()], &key);
        let mut record = send(&mut client);
        damage(&mut record);
        assert!(input(&mut server, &record).is_err());
    }
}

/// A key share of the wrong length, or one that forces a secret of zeros, is an error on both
/// sides.
#[test]
fn bad_key_shares_are_refused() {
    for group in provider().kx_groups {
        let wrong_lengths = [0, 31, 33, 1119, 1121, 1215, 1217].map(|length| vec![9; length]);
        for share in wrong_lengths.into_iter().chain([32, 1120, 1216].map(|length| vec![0; length]))
        {
            assert!(group.start_and_complete(&share).is_err(), "{}", share.len());
            assert!(group.start().unwrap().complete(&share).is_err(), "{}", share.len());
        }
    }
}
