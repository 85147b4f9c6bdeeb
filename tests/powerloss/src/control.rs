//! The control socket. Each command is one line, and each reply is one line of JSON.
//!
//! | line | does |
//! |---|---|
//! | `stats` | nothing |
//! | `cut`, `cut torn SEED`, `cut reordered SEED` | power loss; the power stays off |
//! | `on` | restores the power |
//! | `lie on`, `lie off` | syncs succeed and do nothing |
//! | `eio sync N`, `eio write N` | the next N of them fail |
//! | `space N`, `space unlimited` | leaves N bytes free, or removes the limit |
//! | `slow MS` | every sync takes MS milliseconds |
//! | `flip PATH OFFSET BIT` | flips one bit |
//! | `sync` | makes everything durable |
//!
//! The reply is `{"error": "…"}`, or the [`Statistics`](crate::Statistics) after the command.

use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::faults::{PowerCut, Statistics};
use crate::fuse::Shared;

/// Serves until the process ends.
pub fn serve(listener: &UnixListener, volume: &Shared) {
    for stream in listener.incoming() {
        let volume = volume.clone();
        match stream {
            Ok(stream) => {
                std::thread::spawn(move || {
                    if let Err(error) = serve_connection(&stream, &volume) {
                        eprintln!("control: {error}");
                    }
                });
            }
            Err(error) => eprintln!("control: {error}"),
        }
    }
}

fn serve_connection(mut stream: &UnixStream, volume: &Shared) -> io::Result<()> {
    for line in BufReader::new(stream).lines() {
        let answer = match execute(&line?, volume) {
            Ok(statistics) => serde_json::to_string(&statistics)?,
            Err(error) => serde_json::json!({ "error": format!("{error:#}") }).to_string(),
        };
        writeln!(stream, "{answer}")?;
    }
    Ok(())
}

/// Executes one command.
///
/// # Errors
/// When the command is unknown, or names a file that does not exist.
pub fn execute(line: &str, volume: &Shared) -> Result<Statistics> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let mut volume = volume.lock();
    match words.as_slice() {
        ["stats"] => {}
        ["cut"] => volume.cut(PowerCut::Lose),
        ["cut", "torn", seed] => volume.cut(PowerCut::Torn(seed.parse().context("seed")?)),
        ["cut", "reordered", seed] => volume.cut(PowerCut::Reordered(seed.parse().context("seed")?)),
        ["on"] => volume.power_on(),
        ["lie", "on"] => volume.lie(true),
        ["lie", "off"] => volume.lie(false),
        ["eio", "sync", count] => volume.fail_syncs(count.parse().context("count")?),
        ["eio", "write", count] => volume.fail_writes(count.parse().context("count")?),
        ["space", "unlimited"] => volume.limit(None),
        ["space", free] => volume.limit(Some(free.parse().context("bytes")?)),
        ["slow", time] => volume.slow(Duration::from_millis(time.parse().context("time")?)),
        ["flip", path, offset, bit] => {
            let offset = offset.parse().context("offset")?;
            let bit = bit.parse().context("bit")?;
            volume.flip(Path::new(path), offset, bit).with_context(|| format!("{path} at {offset}"))?;
        }
        ["sync"] => volume.sync_all().context("sync")?,
        _ => bail!("{line:?} is not known"),
    }
    Ok(volume.statistics())
}
