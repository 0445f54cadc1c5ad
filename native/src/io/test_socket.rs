//! Races that no client can bring about at will.

use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

use super::network::Inbox;
use super::socket::{Socket, Stream};
use crate::tls::{Keys, Session, Suite};

/// The descriptor is never closed, because a stream only borrows it.
pub fn make_stream(owned: OwnedFd) -> Stream {
    let handle = OwnedFd::as_fd(Box::leak(Box::new(owned)));
    Stream { handle, tls: None }
}

#[test]
fn a_socket_that_goes_back_during_a_flush_has_all_its_responses() {
    let (family, kind) = (AddressFamily::UNIX, SocketType::STREAM);
    let (handle, _other) = socketpair(family, kind, SocketFlags::CLOEXEC, None).unwrap();
    let socket = Arc::new(Socket::new(
        1,
        make_stream(handle),
        Arc::new(Inbox::new().unwrap()),
    ));
    let flushed = Arc::downgrade(&socket);
    let flusher = thread::spawn(move || while flushed.upgrade().map(|it| it.flush()).is_some() {});
    for _ in 0..200_000 {
        socket.queue(vec![Bytes::from_static(b"response")]);
        assert_eq!(socket.take_unsent().pieces.len(), 1);
    }
    drop(socket);
    flusher.join().unwrap();
}

#[test]
fn a_flush_after_a_damaged_tls_record_drops_the_responses() {
    let keys = || Keys::new(Suite::find("TLS_AES_128_GCM_SHA256").unwrap(), &[7; 32]).unwrap();
    let session = Session::new(keys(), keys(), true, &mut []);
    session.decrypt(&mut [&[23, 3, 3, 0, 32][..], &[0; 32]].concat(), |_| {});
    assert!(session.end().is_some());
    let (family, kind) = (AddressFamily::UNIX, SocketType::STREAM);
    let (handle, _other) = socketpair(family, kind, SocketFlags::CLOEXEC, None).unwrap();
    let mut stream = make_stream(handle);
    stream.tls = Some(Arc::new(session));
    let socket = Socket::new(1, stream, Arc::new(Inbox::new().unwrap()));
    socket.start_polling().unwrap();
    socket.queue(vec![Bytes::from_static(b"response")]);
    let (done, unsent) = mpsc::channel();
    thread::spawn(move || {
        socket.flush();
        done.send(socket.unsent_bytes())
    });
    assert_eq!(unsent.recv_timeout(Duration::from_secs(60)), Ok(0));
}

#[test]
fn a_stalled_reader_holds_the_records_that_are_encrypted_already() {
    let keys = || Keys::new(Suite::find("TLS_AES_128_GCM_SHA256").unwrap(), &[7; 32]).unwrap();
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let (handle, _other) =
        socketpair(AddressFamily::UNIX, SocketType::STREAM, flags, None).unwrap();
    rustix::net::sockopt::set_socket_send_buffer_size(&handle, 8 << 10).unwrap();
    let mut stream = make_stream(handle);
    stream.tls = Some(Arc::new(Session::new(keys(), keys(), true, &mut [])));
    let socket = Socket::new(1, stream, Arc::new(Inbox::new().unwrap()));
    socket.start_polling().unwrap();
    socket.queue(vec![vec![0; 200 << 10].into()]);
    socket.flush();
    assert_eq!(socket.unsent_bytes(), 0);
    assert!(socket.count_held_bytes() > 100 << 10);
}
