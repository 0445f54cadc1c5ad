//! Protects the records of one direction (RFC 8446, 5.2, 5.3 and 7), with the ciphers of `ring`.

use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{self, KeyType, Prk};

use super::{APPLICATION_DATA, HEADER_SIZE};

#[derive(Clone, Copy)]
pub struct Suite(&'static aead::Algorithm, hkdf::Algorithm);

impl Suite {
    pub fn find(name: &str) -> Option<Self> {
        match name {
            "TLS_AES_128_GCM_SHA256" => Some(Self(&aead::AES_128_GCM, hkdf::HKDF_SHA256)),
            "TLS_AES_256_GCM_SHA384" => Some(Self(&aead::AES_256_GCM, hkdf::HKDF_SHA384)),
            "TLS_CHACHA20_POLY1305_SHA256" => {
                Some(Self(&aead::CHACHA20_POLY1305, hkdf::HKDF_SHA256))
            }
            _ => None,
        }
    }
}

/// Not `Clone`: two with the same sequence number would use a nonce twice.
pub struct Keys {
    suite: Suite,
    secret: Prk,
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    sequence: u64,
}

impl Keys {
    /// None: the secret is not one of this suite.
    pub fn new(suite: Suite, secret: &[u8]) -> Option<Self> {
        let has_size = secret.len() == suite.1.len();
        has_size.then(|| Self::derive(suite, Prk::new_less_safe(suite.1, secret)))
    }

    fn derive(suite: Suite, secret: Prk) -> Self {
        let key = expand(&secret, b"key", suite.0, |it| UnboundKey::from(it));
        let mut iv = [0; NONCE_LEN];
        expand(&secret, b"iv", IvSize, |it| it.fill(&mut iv)).expect("the sizes are equal");
        Self {
            suite,
            secret,
            key: LessSafeKey::new(key),
            iv,
            sequence: 0,
        }
    }

    /// Goes on to those that follow a KeyUpdate.
    pub fn update(&mut self) {
        let next = expand(&self.secret, b"traffic upd", self.suite.1, |it| {
            Prk::from(it)
        });
        *self = Self::derive(self.suite, next);
    }

    /// Decrypts a whole record in place. None: it is not the next one under these keys.
    pub fn open<'a>(&mut self, record: &'a mut [u8]) -> Option<&'a [u8]> {
        let (header, body) = record.split_at_mut(HEADER_SIZE);
        let inner = (self
            .key
            .open_in_place(self.make_nonce(), Aad::from(header), body))
        .ok()?;
        self.sequence += 1;
        Some(inner)
    }

    /// Makes a record of all from `begin` on: room for a header, and content of this type.
    pub fn seal(&mut self, records: &mut Vec<u8>, begin: usize, content_type: u8) {
        records.push(content_type);
        let (header, body) = records[begin..].split_at_mut(HEADER_SIZE);
        let size = u16::try_from(body.len() + self.suite.0.tag_len()).expect("content is limited");
        let [high, low] = size.to_be_bytes();
        header.copy_from_slice(&[APPLICATION_DATA, 3, 3, high, low]);
        let tag = (self.key).seal_in_place_separate_tag(self.make_nonce(), Aad::from(header), body);
        self.sequence += 1;
        records.extend_from_slice(tag.expect("content is limited").as_ref());
    }

    fn make_nonce(&self) -> Nonce {
        let mut nonce = self.iv;
        for (byte, number) in nonce[NONCE_LEN - 8..]
            .iter_mut()
            .zip(self.sequence.to_be_bytes())
        {
            *byte ^= number;
        }
        Nonce::assume_unique_for_key(nonce)
    }
}

struct IvSize;

impl KeyType for IvSize {
    fn len(&self) -> usize {
        NONCE_LEN
    }
}

/// HKDF-Expand-Label with an empty context.
fn expand<K: KeyType, T>(
    secret: &Prk,
    label: &[u8],
    size: K,
    take: impl FnOnce(hkdf::Okm<K>) -> T,
) -> T {
    const PREFIX: &[u8] = b"tls13 ";
    let sizes = [0, size.len() as u8, (PREFIX.len() + label.len()) as u8];
    let info = [&sizes[..], PREFIX, label, &[0]];
    take(secret.expand(&info, size).expect("keys are short"))
}
