//! Cuts received bytes into records, and acts on those that are not the application's.

use std::mem;

use super::{
    ALERT, APPLICATION_DATA, CLOSE_NOTIFY, HANDSHAKE, HEADER_SIZE, KEY_UPDATE, Keys,
    MAX_CONTENT_BYTES, MAX_RECORD_BYTES, NEW_SESSION_TICKET, USER_CANCELED, find_size,
};

/// Of a session ticket, by the sizes of its fields.
const MAX_MESSAGE_BYTES: usize = (1 << 17) + 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// From the other end; `close_notify` is one, too.
    Alert(u8),
    /// With OpenSSL's name for the reason.
    Invalid(&'static str),
}

const UNEXPECTED: End = End::Invalid("UNEXPECTED_RECORD");

pub struct Receiver {
    keys: Keys,
    is_server: bool,
    /// The begin of a record.
    pub partial: Vec<u8>,
    /// The begin of a handshake message.
    message: Vec<u8>,
    pub is_update_requested: bool,
    pub end: Option<End>,
}

impl Receiver {
    pub fn new(keys: Keys, is_server: bool) -> Self {
        Self {
            keys,
            is_server,
            partial: Vec::new(),
            message: Vec::new(),
            is_update_requested: false,
            end: None,
        }
    }

    pub fn receive(&mut self, ciphertext: &mut [u8], mut take: impl FnMut(&[u8])) {
        if self.end.is_none() {
            self.end = self.cut_records(ciphertext, &mut take).err();
        }
    }

    fn cut_records(
        &mut self,
        mut rest: &mut [u8],
        take: &mut impl FnMut(&[u8]),
    ) -> Result<(), End> {
        while !rest.is_empty() {
            let is_begun = !self.partial.is_empty();
            let size = check_size(if is_begun { &self.partial } else { rest })?;
            let missing = size.unwrap_or(HEADER_SIZE) - self.partial.len();
            let (part, behind) = rest.split_at_mut(missing.min(rest.len()));
            rest = behind;
            if !is_begun && size == Some(part.len()) {
                self.handle_record(part, take)?;
                continue;
            }
            self.partial.extend_from_slice(part);
            if check_size(&self.partial)? == Some(self.partial.len()) {
                let mut record = mem::take(&mut self.partial);
                self.handle_record(&mut record, take)?;
            }
        }
        Ok(())
    }

    fn handle_record(
        &mut self,
        record: &mut [u8],
        take: &mut impl FnMut(&[u8]),
    ) -> Result<(), End> {
        let inner = self.keys.open(record);
        let inner = inner.ok_or(End::Invalid("DECRYPTION_FAILED_OR_BAD_RECORD_MAC"))?;
        if inner.len() > MAX_CONTENT_BYTES + 1 {
            return Err(End::Invalid("DATA_LENGTH_TOO_LONG"));
        }
        // Zeros behind the content type are padding.
        let size = inner.iter().rposition(|&it| it != 0).ok_or(UNEXPECTED)?;
        match (inner[size], &inner[..size]) {
            (HANDSHAKE, content @ [_, ..]) => self.handle_handshake(content),
            _ if !self.message.is_empty() => Err(UNEXPECTED),
            (APPLICATION_DATA, content) => {
                take(content);
                Ok(())
            }
            (ALERT, [_, USER_CANCELED]) => Ok(()),
            (ALERT, &[_, description]) => Err(End::Alert(description)),
            _ => Err(UNEXPECTED),
        }
    }

    fn handle_handshake(&mut self, content: &[u8]) -> Result<(), End> {
        self.message.extend_from_slice(content);
        let mut handled = 0;
        while let [kind, a, b, c, ref body @ ..] = self.message[handled..] {
            let size = u32::from_be_bytes([0, a, b, c]) as usize;
            match (kind, size, body) {
                (KEY_UPDATE, 1, []) => break,
                // It has to end its record, since the next one has other keys.
                (KEY_UPDATE, 1, &[request @ (0 | 1)]) => {
                    self.is_update_requested |= request == 1;
                    self.keys.update();
                }
                // Brokers resume no sessions with each other.
                (NEW_SESSION_TICKET, ..=MAX_MESSAGE_BYTES, _) if !self.is_server => {
                    if body.len() < size {
                        break;
                    }
                }
                _ => return Err(UNEXPECTED),
            }
            handled += 4 + size;
        }
        self.message.drain(..handled);
        if self.message.is_empty() {
            self.message = Vec::new();
        }
        Ok(())
    }
}

impl End {
    pub fn is_orderly(self) -> bool {
        self == Self::Alert(CLOSE_NOTIFY)
    }
}

/// Of the record that begins here; None until its header is there.
fn check_size(bytes: &[u8]) -> Result<Option<usize>, End> {
    match find_size(bytes) {
        Some(_) if bytes[0] != APPLICATION_DATA => Err(UNEXPECTED),
        Some(size) if size > MAX_RECORD_BYTES => Err(End::Invalid("ENCRYPTED_LENGTH_TOO_LONG")),
        size => Ok(size),
    }
}
