//! The cipher suite TLS_AES_128_GCM_SHA256: its hash, its HMAC, and record protection (RFC 8446,
//! section 5.2).

use aws_lc_rs::aead::{self, AES_128_GCM, Aad, LessSafeKey, UnboundKey};
use aws_lc_rs::digest::{self, SHA256, SHA256_OUTPUT_LEN};
use aws_lc_rs::hmac;
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter,
    Nonce, OutboundOpaqueMessage, OutboundPlainMessage, PrefixedPayload, Tls13AeadAlgorithm,
    UnsupportedOperationError, make_tls13_aad,
};
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::hmac::{Hmac, Key, Tag};
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::{
    CipherSuite, CipherSuiteCommon, ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion,
    Tls13CipherSuite,
};

pub(super) static AES_128_GCM_SHA256: Tls13CipherSuite = Tls13CipherSuite {
    common: CipherSuiteCommon {
        suite: CipherSuite::TLS13_AES_128_GCM_SHA256,
        hash_provider: &Sha256,
        // rustls changes the key after this many records; RFC 8446, section 5.5, allows 2^24.5.
        confidentiality_limit: 1 << 24,
    },
    hkdf_provider: &HkdfUsingHmac(&Sha256),
    aead_alg: &Aes128Gcm,
    quic: None,
};

struct Sha256;

impl Hash for Sha256 {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Transcript(digest::Context::new(&SHA256)))
    }

    fn hash(&self, bytes: &[u8]) -> Output {
        Output::new(digest::digest(&SHA256, bytes).as_ref())
    }

    fn output_len(&self) -> usize {
        SHA256_OUTPUT_LEN
    }

    fn algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }
}

#[derive(Clone)]
struct Transcript(digest::Context);

impl Context for Transcript {
    fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(self.clone())
    }

    fn fork_finish(&self) -> Output {
        self.fork().finish()
    }

    fn finish(self: Box<Self>) -> Output {
        Output::new(self.0.finish().as_ref())
    }
}

impl Hmac for Sha256 {
    fn with_key(&self, key: &[u8]) -> Box<dyn Key> {
        Box::new(HmacKey(hmac::Key::new(hmac::HMAC_SHA256, key)))
    }

    fn hash_output_len(&self) -> usize {
        SHA256_OUTPUT_LEN
    }
}

struct HmacKey(hmac::Key);

impl Key for HmacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> Tag {
        let mut context = hmac::Context::with_key(&self.0);
        context.update(first);
        for part in middle {
            context.update(part);
        }
        context.update(last);
        Tag::new(context.sign().as_ref())
    }

    fn tag_len(&self) -> usize {
        SHA256_OUTPUT_LEN
    }
}

struct Aes128Gcm;

impl Tls13AeadAlgorithm for Aes128Gcm {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(TrafficKey::new(&key, iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(TrafficKey::new(&key, iv))
    }

    fn key_len(&self) -> usize {
        AES_128_GCM.key_len()
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

/// The key of one direction of a connection.
struct TrafficKey {
    key: LessSafeKey,
    iv: Iv,
}

impl TrafficKey {
    fn new(key: &AeadKey, iv: Iv) -> TrafficKey {
        let key =
            UnboundKey::new(&AES_128_GCM, key.as_ref()).expect("rustls derives `key_len` bytes");
        TrafficKey { key: LessSafeKey::new(key), iv }
    }

    /// The nonce of a record. It is unique because rustls never repeats a sequence number under one
    /// key.
    fn nonce(&self, sequence: u64) -> aead::Nonce {
        aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, sequence).0)
    }
}

impl MessageEncrypter for TrafficKey {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        sequence: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = self.encrypted_payload_len(plain.payload.len());
        let mut body = PrefixedPayload::with_capacity(length);
        body.extend_from_chunks(&plain.payload);
        body.extend_from_slice(&[plain.typ.into()]);
        let header = Aad::from(make_tls13_aad(length));
        let tag = self.key.seal_in_place_separate_tag(self.nonce(sequence), header, body.as_mut());
        body.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
        // Every encrypted record of TLS 1.3 has this type and version in its header.
        Ok(OutboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, body))
    }

    fn encrypted_payload_len(&self, length: usize) -> usize {
        // One byte is the real content type.
        length + 1 + AES_128_GCM.tag_len()
    }
}

impl MessageDecrypter for TrafficKey {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        sequence: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        // `make_tls13_aad` assumes this type and version, so the tag would not reveal a header in
        // which they were modified.
        if (record.typ, record.version) != (ContentType::ApplicationData, ProtocolVersion::TLSv1_2)
        {
            return Err(Error::DecryptError);
        }
        let header = Aad::from(make_tls13_aad(record.payload.len()));
        let plain = self.key.open_in_place(self.nonce(sequence), header, &mut record.payload);
        let length = plain.map_err(|_| Error::DecryptError)?.len();
        record.payload.truncate(length);
        record.into_tls13_unpadded_message()
    }
}
