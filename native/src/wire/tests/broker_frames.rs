//! The frames that carry appends and their replies between brokers.

use bytes::Bytes;

use super::{RECORDS, assert_needs_exactly, make_batch};
use crate::wire::rpc::{self, Append, AppendHead, Frame, Reply};

fn encode_append(entry: Vec<u8>) -> Vec<u8> {
    let head = AppendHead {
        term: 3,
        prev_index: 1 << 40,
        prev_term: 2,
        commit: -1,
    };
    rpc::encode_append(b"group", head, vec![entry.into(); 2]).concat()
}

fn read_append(frame: &[u8]) -> Option<Append> {
    Frame::parse(&Bytes::copy_from_slice(frame))?.read_append()
}

#[test]
fn an_append_keeps_its_fields_and_entries() {
    let batch = make_batch(0, RECORDS);
    let Append { head, entries } = read_append(&encode_append(batch.clone())).unwrap();
    let fields = [head.term, head.prev_index, head.prev_term, head.commit];
    assert_eq!(fields, [3, 1 << 40, 2, -1]);
    assert!(entries.iter().map(|it| &it.1).eq([&batch, &batch]));
}

#[test]
fn a_damaged_append_is_refused() {
    let frame = encode_append(make_batch(0, RECORDS));
    assert_needs_exactly(&frame, |it| read_append(it).is_some());
    for at in rpc::HEADER_SIZE..frame.len() {
        let mut damaged = frame.clone();
        damaged[at] ^= 1;
        assert!(read_append(&damaged).is_none(), "{at}");
    }
}

#[test]
fn a_damaged_batch_in_an_intact_frame_is_refused() {
    let mut batch = make_batch(0, RECORDS);
    *batch.last_mut().unwrap() ^= 1;
    assert!(read_append(&encode_append(batch)).is_none());
}

#[test]
fn one_frame_carries_the_replies_of_several_groups() {
    let reply = |matched| Reply {
        awaited: -1,
        term: 3,
        received: 9,
        matched,
    };
    let pieces = rpc::encode_replies(&[("a".into(), reply(7)), ("b".into(), reply(8))]);
    let whole = Bytes::from(pieces.concat());
    let replies = Frame::parse(&whole).unwrap().read_replies().unwrap();
    let fields = (replies.iter()).map(|(group, it)| (group[0], it.term, it.received, it.matched));
    assert!(fields.eq([(b'a', 3, 9, 7), (b'b', 3, 9, 8)]));
    assert!(read_append(&whole).is_none());
}
