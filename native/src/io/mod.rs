//! Threads, sockets and files. Nothing here decides, and no thread takes Python's interpreter lock.

mod aligned;
pub mod buffers;
pub mod connection;
pub mod consumer;
pub mod engine;
pub mod journal;
mod lent_file;
mod loader;
mod mailbox;
mod memory;
mod network;
mod pacing;
mod piece;
pub mod read_file;
pub mod segment_file;
pub mod socket;
#[cfg(test)]
mod test_reads;
#[cfg(test)]
mod test_socket;
#[cfg(test)]
mod test_turns;
mod time_slice;
mod writeback;
mod writers;
