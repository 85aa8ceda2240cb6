//! webpki's verdicts on the chains of `tests/data/etcd/certificates/`, against etcd's and AWS-LC's.

use rustls::pki_types::UnixTime;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;

use super::{CertificateDer, Trust};
use crate::profile::Purpose;
use crate::revocation::RevokedSerials;
use crate::validation::webpki;
use crate::{names, x509};

fn read(name: &str) -> String {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/etcd/certificates");
    std::fs::read_to_string(format!("{directory}/{name}")).expect(name)
}

/// webpki admits no chain that etcd refuses, nor one that AWS-LC refuses if that is linked.
#[test]
fn webpki_is_no_weaker() {
    let chains: Value = serde_json::from_str(&read("chains.json")).unwrap();
    let certificates = |names: &Value| -> Vec<CertificateDer<'static>> {
        let files =
            names.as_array().unwrap().iter().map(|name| &chains["files"][name.as_str().unwrap()]);
        files
            .flat_map(|pem| CertificateDer::pem_slice_iter(pem.as_str().unwrap().as_bytes()))
            .flatten()
            .collect()
    };
    let answers = read("answers.tsv");
    let answers = answers.lines().filter(|line| !line.starts_with('#'));
    let (revoked, now) = (RevokedSerials::default(), UnixTime::now());
    let (mut admitted, mut weaker) = (0, Vec::new());
    for (case, answer) in chains["cases"].as_array().unwrap().iter().zip(answers) {
        let answer: Vec<&str> = answer.split('\t').collect();
        // These cases are about settings or the handshake, not about the path.
        if ["crl", "allowed_hostname", "allowed_cn", "tls"].iter().any(|key| !case[key].is_null()) {
            continue;
        }
        let (chain, mut trusted) = (certificates(&case["chain"]), certificates(&case["trusted"]));
        trusted.retain(|der| x509::parse(der).is_ok());
        let subjects =
            trusted.iter().map(|der| x509::parse(der).unwrap().subject().as_raw().to_vec().into());
        let trust = Trust { subjects: subjects.collect(), certificates: trusted };
        let Some((leaf, others)) = chain.split_first() else { continue };
        for (purpose, etcd) in [(Purpose::Client, answer[1]), (Purpose::Server, answer[3])] {
            if matches!(purpose, Purpose::Server) && names::check_host(leaf, "127.0.0.1").is_err() {
                continue;
            }
            let is_valid =
                etcd == "admitted" && trust.verify(leaf, others, purpose, &revoked, now).is_ok();
            match trust
                .verify_with::<webpki::ParsedCertificate<'_>>(leaf, others, purpose, &revoked, now)
            {
                Ok(()) if is_valid => admitted += 1,
                Ok(()) => weaker.push((answer[0], purpose)),
                Err(why) if etcd == "admitted" => {
                    println!("stricter: {}, {purpose:?}: {why:?}", answer[0])
                }
                Err(_) => {}
            }
        }
    }
    assert!(weaker.is_empty(), "{weaker:?}");
    assert!(admitted >= 100, "only {admitted} were admitted");
}
