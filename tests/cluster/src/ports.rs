//! Ports for processes that are killed and started again on the same address.
//!
//! They lie below the kernel's ephemeral range, so that no outgoing connection takes the port of a
//! process while it is down. Nor does another test: each test process reserves blocks of ports
//! until it exits.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixDatagram};
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail};

const LOWEST: u16 = 18_000;
const HIGHEST: u16 = 31_900;
const BLOCK_LENGTH: u16 = 50;

static BLOCKS: Mutex<Vec<Block>> = Mutex::new(Vec::new());

/// Consecutive ports that no other test process hands out.
struct Block {
    unused: Range<u16>,
    /// An abstract socket that is named after the block. Like a port, its name belongs to the
    /// network namespace, and is released even if the process is killed.
    _reservation: UnixDatagram,
}

impl Block {
    fn reserve(first: u16) -> std::io::Result<Self> {
        let name = unix::SocketAddr::from_abstract_name(format!("sealane-test-ports-{first}"))?;
        Ok(Self { unused: first..first + BLOCK_LENGTH, _reservation: UnixDatagram::bind_addr(&name)? })
    }

    fn take(&mut self, length: u16) -> Option<u16> {
        let last = self.unused.end.checked_sub(length)?;
        let first = (self.unused.start..=last).find(|&port| (port..port + length).all(is_free))?;
        self.unused.start = first + length;
        Some(first)
    }
}

/// Returns a loopback address with a free port that no running test has been given.
///
/// # Errors
/// As [`free_range`].
pub fn free() -> Result<SocketAddr> {
    Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, free_range(1)?)))
}

/// Returns the first of `length` consecutive free ports that no running test has been given.
///
/// # Errors
/// When a thousand random blocks were all reserved or had no such range.
pub fn free_range(length: u16) -> Result<u16> {
    let mut blocks = BLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(first) = blocks.last_mut().and_then(|block| block.take(length)) {
        return Ok(first);
    }
    for _ in 0..1000 {
        let index = rand::random_range(0..(HIGHEST - LOWEST) / BLOCK_LENGTH);
        if let Ok(mut block) = Block::reserve(LOWEST + index * BLOCK_LENGTH)
            && let Some(first) = block.take(length)
        {
            blocks.push(block);
            return Ok(first);
        }
    }
    bail!("no {length} free ports in a row between {LOWEST} and {HIGHEST}")
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_port_is_handed_out_once_and_its_block_stays_reserved() -> Result<()> {
        let mut given = BTreeSet::new();
        for length in 1..20 {
            let first = free_range(length)?;
            assert!((first..first + length).all(|port| given.insert(port)));
        }
        for port in given {
            assert!(Block::reserve(port - (port - LOWEST) % BLOCK_LENGTH).is_err());
        }
        Ok(())
    }
}
