//! The fields of Kafka's messages that differ between classic and flexible versions.

use bytes::BufMut;

use super::reader::Reader;

pub const PREFIX_SIZE: usize = 4;
pub type TopicId = [u8; 16];

#[derive(Clone)]
pub struct TopicName {
    pub name: Vec<u8>,
    pub id: TopicId,
}

/// The supported versions of an API, and the first versions with tagged fields and topic ids.
pub struct Api {
    pub key: i16,
    pub versions: std::ops::RangeInclusive<i16>,
    pub flexible_since: i16,
    pub topic_ids_since: i16,
}

/// The fields of a request header that determine how the response is encoded.
#[derive(Clone, Copy)]
pub struct Call {
    pub version: i16,
    correlation_id: i32,
    is_flexible: bool,
    has_topic_ids: bool,
}

impl Api {
    /// Whether a frame that begins with these bytes may be a request of this API.
    pub fn may_have(&self, begin: &[u8]) -> bool {
        let mut fields = Reader(begin.get(PREFIX_SIZE..).unwrap_or_default());
        fields.read_i16().is_none_or(|key| key == self.key)
    }

    /// Reads the header of a request of this client. `frame` includes its length.
    pub fn open<'a>(&self, frame: &'a [u8], client_id: Option<&[u8]>) -> Option<Decoder<'a>> {
        let mut rest = Reader(frame);
        rest.take(PREFIX_SIZE)?;
        let (key, version) = (rest.read_i16()?, rest.read_i16()?);
        let call = Call {
            version,
            correlation_id: rest.read_i32()?,
            is_flexible: version >= self.flexible_since,
            has_topic_ids: version >= self.topic_ids_since,
        };
        let found_id = match rest.read_i16()? {
            -1 => None,
            size => Some(rest.take(size.try_into().ok()?)?),
        };
        require(key == self.key && self.versions.contains(&version) && found_id == client_id)?;
        let mut decoder = Decoder { rest, call };
        decoder.read_no_tags()?;
        Some(decoder)
    }
}

pub fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

pub struct Decoder<'a> {
    pub rest: Reader<'a>,
    pub call: Call,
}

impl<'a> Decoder<'a> {
    pub fn read_no_tags(&mut self) -> Option<()> {
        require(!self.call.is_flexible || self.rest.read_u8()? == 0)
    }

    pub fn read_nullable_string(&mut self) -> Option<Option<&'a [u8]>> {
        let null: &[u8] = if self.call.is_flexible {
            &[0]
        } else {
            &[0xFF, 0xFF]
        };
        match self.rest.0.starts_with(null) {
            true => self.rest.take(null.len()).map(|_| None),
            false => self.read_string().map(Some),
        }
    }

    pub fn read_string(&mut self) -> Option<&'a [u8]> {
        let size = match self.call.is_flexible {
            true => self.read_size()?,
            false => self.rest.read_i16()?.try_into().ok()?,
        };
        self.rest.take(size)
    }

    /// Reads the length of an array or of a byte string. Returns None for null.
    pub fn read_size(&mut self) -> Option<usize> {
        match self.call.is_flexible {
            true => self.rest.read_varint()?.checked_sub(1),
            false => self.rest.read_i32()?.try_into().ok(),
        }
    }

    /// Reads a topic name or id, and returns the topic's index in `topics`.
    pub fn read_topic<'t>(
        &mut self,
        mut topics: impl Iterator<Item = &'t TopicName>,
    ) -> Option<usize> {
        if self.call.has_topic_ids {
            let id: TopicId = self.rest.read_array()?;
            return topics.position(|topic| topic.id == id);
        }
        let name = self.read_string()?;
        topics.position(|topic| topic.name == name)
    }

    pub fn read_end(&mut self) -> Option<()> {
        self.read_no_tags()?;
        require(self.rest.0.is_empty())
    }
}

pub fn put_varint(target: &mut Vec<u8>, mut left: usize) {
    while left >= 0x80 {
        target.put_u8(left as u8 | 0x80);
        left >>= 7;
    }
    target.put_u8(left as u8);
}

pub struct Encoder {
    pub bytes: Vec<u8>,
    call: Call,
}

impl Encoder {
    /// Starts a response with its header. `finish` fills in the length.
    pub fn new(call: Call, capacity: usize) -> Self {
        let bytes = Vec::with_capacity(capacity);
        let mut encoder = Self { bytes, call };
        encoder.bytes.put_i32(0);
        encoder.bytes.put_i32(call.correlation_id);
        encoder.put_no_tags();
        encoder
    }

    /// Completes the frame. `elsewhere` is the size of its parts that are in other buffers.
    pub fn finish(mut self, elsewhere: usize) -> Vec<u8> {
        self.put_no_tags();
        let size = (self.bytes.len() + elsewhere - PREFIX_SIZE) as u32;
        self.bytes[..PREFIX_SIZE].copy_from_slice(&size.to_be_bytes());
        self.bytes
    }

    pub fn put_topic(&mut self, topic: &TopicName) {
        if self.call.has_topic_ids {
            return self.bytes.put_slice(&topic.id);
        }
        self.put_string(&topic.name);
    }

    pub fn put_string(&mut self, text: &[u8]) {
        match self.call.is_flexible {
            true => self.put_size(text.len()),
            false => self.bytes.put_i16(text.len() as i16),
        }
        self.bytes.put_slice(text);
    }

    pub fn put_null_string(&mut self) {
        match self.call.is_flexible {
            true => self.bytes.put_u8(0),
            false => self.bytes.put_i16(-1),
        }
    }

    pub fn put_size(&mut self, size: usize) {
        if !self.call.is_flexible {
            return self.bytes.put_i32(size as i32);
        }
        put_varint(&mut self.bytes, size + 1);
    }

    /// Encodes a section of tagged fields that has only tag 0, whose value `put_value` writes.
    pub fn encode_first_tag(call: Call, put_value: impl FnOnce(&mut Self)) -> Vec<u8> {
        let [mut section, mut value] = [vec![1, 0], Vec::new()].map(|bytes| Self { bytes, call });
        put_value(&mut value);
        put_varint(&mut section.bytes, value.bytes.len());
        [section.bytes, value.bytes].concat()
    }

    pub fn put_no_tags(&mut self) {
        if self.call.is_flexible {
            self.bytes.put_u8(0);
        }
    }
}
