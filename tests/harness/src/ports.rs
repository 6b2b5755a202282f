//! Gives out free ports on loopback.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::ops::Range;
use std::os::fd::OwnedFd;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;

/// The loopback ports that tests may use. The ports that the kernel chooses for outgoing connections are
/// above this range.
const PORTS: Range<u16> = 23_000..32_000;
/// Number of ports for one run of a test program. [`PORTS`] has 72 such blocks, so 72 runs can use ports at the same time.
const BLOCK_SIZE: u16 = 125;

/// The ports of one run. To reserve the block, the run keeps listening on the first port of the block. So other
/// runs cannot take the block. The kernel releases the reservation when the run exits, even after a crash.
///
/// A run that starts many clusters at the same time reserves a block for each of them.
#[derive(Debug)]
pub struct Block {
    first: u16,
    /// The last port that was given out, as an offset from `first`. After the end of the block, the next
    /// offset is 1 again.
    last_offset: u16,
    _reservation: TcpListener,
}

impl Block {
    pub fn reserve() -> Result<Block> {
        let mut first_ports = PORTS.step_by(usize::from(BLOCK_SIZE));
        let reserve = |first: u16| Some((first, bind(first)?));
        let (first, reservation) = first_ports.find_map(reserve).with_context(|| {
            format!("all blocks of ports in {PORTS:?} are in use by other runs")
        })?;
        Ok(Block {
            first,
            last_offset: 0,
            _reservation: reservation,
        })
    }

    /// The next free port.
    pub fn free_port(&mut self) -> Result<u16> {
        for _ in 1..BLOCK_SIZE {
            self.last_offset = self.last_offset % (BLOCK_SIZE - 1) + 1;
            let port = self.first + self.last_offset;
            if is_free(port) {
                return Ok(port);
            }
        }
        bail!("no free port after {}", self.first)
    }
}

fn bind(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}

/// A process that another thread is just starting has a copy of the test socket. So closing the socket
/// is not enough to free the port: it must be shut down.
fn is_free(port: u16) -> bool {
    let socket = bind(port).map(|listener| TcpStream::from(OwnedFd::from(listener)));
    socket.is_some_and(|socket| socket.shutdown(Shutdown::Both).is_ok())
}

/// A free port that no other run uses.
pub fn free_port() -> Result<u16> {
    static OWN_BLOCK: Mutex<Option<Block>> = Mutex::new(None);
    let mut own_block = OWN_BLOCK.lock();
    match own_block.as_mut() {
        Some(block) => block.free_port(),
        None => own_block.insert(Block::reserve()?).free_port(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_runs_use_different_ports() {
        let (mut one, mut other) = (Block::reserve().unwrap(), Block::reserve().unwrap());
        let ports = |block: &mut Block| -> Vec<u16> {
            (1..BLOCK_SIZE)
                .filter_map(|_| block.free_port().ok())
                .collect()
        };
        let (one, other) = (ports(&mut one), ports(&mut other));
        assert!(one.len() > 10 && other.len() > 10);
        assert!(one.iter().all(|port| !other.contains(port)));
    }

    #[test]
    fn a_port_in_use_is_skipped() {
        let mut block = Block::reserve().unwrap();
        let first = block.free_port().unwrap();
        let listener = bind(first + 1);
        let next = block.free_port().unwrap();
        assert!(listener.is_none() || next != first + 1);
        assert_ne!(next, first);
    }
}
