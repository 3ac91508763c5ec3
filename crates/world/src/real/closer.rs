//! Lets another thread shut a socket down, without a second descriptor for each connection.

use std::io;
use std::ops::Deref;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use rustix::net::{Shutdown, shutdown};

use crate::net::Closer;
use crate::sync::lock;

/// A socket that shares its descriptor with its closers.
///
/// Invariant: the shared descriptor is that of `socket`, and is withdrawn before that is closed.
pub(super) struct ClosableSocket<S> {
    // Fields are dropped in order, so this one must be first.
    published: Published,
    socket: S,
}

#[derive(Clone)]
struct SharedDescriptor(Arc<Mutex<Option<RawFd>>>);

/// Withdraws the descriptor when it is dropped.
struct Published(SharedDescriptor);

impl Published {
    fn set(&self, descriptor: Option<RawFd>) {
        *lock(&self.0.0) = descriptor;
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        self.set(None);
    }
}

impl<S: AsRawFd + Unpin> ClosableSocket<S> {
    pub(super) fn new(socket: S) -> Self {
        let descriptor = SharedDescriptor(Arc::new(Mutex::new(Some(socket.as_raw_fd()))));
        Self { published: Published(descriptor), socket }
    }

    pub(super) fn closer(&self) -> Box<dyn Closer> {
        Box::new(self.published.0.clone())
    }

    /// Turns the socket into another type for the same connection.
    pub(super) fn convert<T: AsRawFd>(
        self,
        convert: impl FnOnce(S) -> io::Result<T>,
    ) -> io::Result<ClosableSocket<T>> {
        let Self { published, socket } = self;
        published.set(None);
        let socket = convert(socket)?;
        published.set(Some(socket.as_raw_fd()));
        Ok(ClosableSocket { published, socket })
    }

    /// Continues with another descriptor of the same connection.
    pub(super) fn replace(&mut self, socket: S) {
        self.published.set(Some(socket.as_raw_fd()));
        self.socket = socket;
    }

    /// Returns the socket for reading and writing.
    pub(super) fn pinned(&mut self) -> Pin<&mut S> {
        Pin::new(&mut self.socket)
    }
}

impl<S> Deref for ClosableSocket<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.socket
    }
}

impl Closer for SharedDescriptor {
    fn close(&self) {
        let guard = lock(&self.0);
        let Some(descriptor) = *guard else { return };
        #[expect(unsafe_code, reason = "tokio's sockets cannot share their descriptor")]
        // SAFETY: the socket withdraws its descriptor under this lock before it closes it.
        let descriptor = unsafe { BorrowedFd::borrow_raw(descriptor) };
        // This fails only if the connection has ended already.
        let _ = shutdown(descriptor, Shutdown::Both);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn closer_follows_the_connection() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let socket = ClosableSocket::new(ours);
        let closer = socket.closer();
        let mut socket = socket.convert(|it| it.try_clone()).unwrap();
        socket.replace(socket.try_clone().unwrap());
        closer.close();
        assert_eq!(theirs.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn closer_of_a_dropped_socket_leaves_other_sockets_open() {
        let closer = ClosableSocket::new(UnixStream::pair().unwrap().0).closer();
        let (mut first, mut second) = UnixStream::pair().unwrap();
        closer.close();
        first.write_all(&[7]).unwrap();
        assert_eq!(second.read(&mut [0]).unwrap(), 1);
    }
}
