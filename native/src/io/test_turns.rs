//! When a network thread sends to another broker, and with how many system calls.

use std::io::{Read, Write};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{Buf, Bytes};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

use super::connection::Kind;
use super::engine::Engine;
use super::network::Command;
use super::test_socket::make_stream;
use crate::lending::shard::Shard;
use crate::lending::spec::{LoanId, Role, SocketId};
use crate::lending::test_loans::{lead, make_append, make_batch, make_spec};
use crate::wire::rpc::{self, Frame};

const LOGS: usize = 500;

/// Gives each log one input, and returns the frames of the first system call that follows.
fn run_turn(give_input: impl Fn(&mut Shard, LoanId, SocketId)) -> Vec<Bytes> {
    // This type of socket delivers the bytes of each system call as a separate message.
    let (family, kind) = (AddressFamily::UNIX, SocketType::SEQPACKET);
    let (handle, peer) = socketpair(family, kind, SocketFlags::CLOEXEC, None).unwrap();
    let (engine, peer) = (Engine::new(1, 1, 1).unwrap(), UnixDatagram::from(peer));
    let stream = make_stream(handle);
    let link = engine
        .adopt(stream, Kind::Link(Default::default()), Vec::new())
        .unwrap();
    let mut shard = engine.shared.borrower.lock_owner(0);
    shard.renew(60_000);
    (0..LOGS as u64).for_each(|loan| give_input(&mut shard, loan, link));
    drop(shard);
    engine.shared.post(link, |_| Command::EndTurn);

    peer.set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let (mut buffer, mut frames) = (vec![0; 1 << 20], Vec::new());
    let heartbeat = rpc::encode_replies(&[]).concat();
    while frames.is_empty() {
        let size = peer.recv(&mut buffer).unwrap();
        let mut sent = Bytes::copy_from_slice(&buffer[..size]);
        while !sent.is_empty() {
            frames.push(sent.split_to(4 + sent.clone().get_u32() as usize));
        }
        frames.retain(|frame| *frame != heartbeat);
    }
    frames
}

#[test]
fn the_appends_of_a_turn_leave_in_one_system_call() {
    let frames = run_turn(|shard, loan, link| {
        let mut spec = make_spec(lead());
        spec.synced_index -= 1; // Python's write is still running, so the loan needs no file
        if let Role::Leader(leader) = &mut spec.role {
            leader.followers[0].link = link;
        }
        shard.lend(loan, spec);
        shard.append(loan, make_batch(-1, -1), None).unwrap();
    });
    let appends = frames
        .iter()
        .filter_map(|it| Frame::parse(it)?.read_append());
    assert_eq!(appends.count(), LOGS);
}

#[test]
fn the_replies_of_a_turn_leave_in_one_frame() {
    let frames = run_turn(|shard, loan, link| {
        let spec = make_spec(Role::Follower(link));
        let append = make_append(spec.last_index, spec.commit_index, Vec::new());
        shard.lend(loan, spec);
        assert!(shard.accept_append(loan, link, append));
    });
    let replies = Frame::parse(&frames[0]).unwrap().read_replies().unwrap();
    assert_eq!((frames.len(), replies.len()), (1, LOGS));
}

#[test]
fn a_thread_answers_other_brokers_while_it_pauses() {
    let (handle, mut peer) = UnixStream::pair().unwrap();
    handle.set_nonblocking(true).unwrap();
    peer.set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let engine = Engine::new(1, 1, 1).unwrap();
    let link = engine
        .adopt(
            make_stream(handle.into()),
            Kind::Link(Default::default()),
            Vec::new(),
        )
        .unwrap();
    let (borrower, spec) = (&engine.shared.borrower, make_spec(Role::Follower(link)));
    borrower.renew(600_000);
    (0..LOGS as u64).for_each(|loan| borrower.lend(loan, make_spec(Role::Follower(link))));
    borrower.run_round(0);
    engine.shared.linger_us.store(1 << 50, Relaxed);
    let head = make_append(spec.last_index, spec.commit_index, Vec::new()).head;
    for _ in 0..3 {
        peer.write_all(&rpc::encode_append(&spec.group, head, Vec::new()).concat())
            .unwrap();
        assert!(peer.read(&mut [0; 1_000]).unwrap() > 0);
    }
}
