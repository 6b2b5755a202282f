//! Lets `tests/simulation` replace the sockets of a member.

use std::io;

use futures::future::BoxFuture;
use mainstay_transport::{BoxedReader, BoxedWriter};

pub trait SimulatedNetwork: Send + Sync {
    fn connect(&self, url: &str) -> BoxFuture<'static, io::Result<(BoxedReader, BoxedWriter)>>;

    /// Waits for the next connection to this member.
    fn accept(&self) -> BoxFuture<'_, (BoxedReader, BoxedWriter)>;
}
