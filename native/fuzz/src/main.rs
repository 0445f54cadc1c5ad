//! Any bytes as records: the walk stays inside them, and may be interrupted anywhere.

#![no_main]

#[path = "../../src/records.rs"]
mod records;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some((&count, chunk)) = data.split_first() else {
        return;
    };
    let count = i64::from(count);
    let whole = records::skip(chunk, 0, 0, count);
    assert!(whole.at <= chunk.len() && whole.index <= count);
    assert_eq!(records::skip(&chunk[..whole.at], 0, 0, count), whole);
    let first = records::skip(chunk, 0, 0, count / 2);
    let second = records::skip(chunk, first.at, first.index, count);
    assert_eq!((second.at, second.index), (whole.at, whole.index));
});
