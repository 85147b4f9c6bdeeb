//! Measures how many RSA-2048 signatures the machine can make, which bounds the rate of signed mail.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use serde::Serialize;

/// The input of each signature, about as long as the signed header fields of a message.
const INPUT: [u8; 512] = [b'x'; 512];

/// The machine's limit for signed mail, and how close a run came to it.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Limit {
    /// Signatures per second on all cores together, when they do nothing else.
    pub(crate) signatures_per_second: f64,
    /// The run's delivery rate as a fraction of that.
    pub(crate) share: f64,
}

/// Signs on every core for `period`, with the library and the call that relay nodes use. Returns
/// the signatures per second.
///
/// # Errors
/// When the library fails.
pub(crate) fn signatures_per_second(period: Duration) -> Result<f64> {
    let der: Pkcs8V1Der<'_> = RsaKeyPair::generate(KeySize::Rsa2048)?.as_der()?;
    // Each thread has its own copy of the key, so that they share no lock.
    let keys = (0..thread::available_parallelism()?.get())
        .map(|_| RsaKeyPair::from_pkcs8(der.as_ref()))
        .collect::<Result<Vec<_>, _>>()?;
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for key in &keys {
            threads.push(scope.spawn(move || rate_of_one_thread(key, period)));
        }
        let mut total = 0.0;
        for thread in threads {
            total += thread.join().map_err(|_| anyhow!("a signer panicked"))??;
        }
        Ok(total)
    })
}

fn rate_of_one_thread(key: &RsaKeyPair, period: Duration) -> Result<f64> {
    let random = SystemRandom::new();
    let mut signature = vec![0; key.public_modulus_len()];
    let began = Instant::now();
    let mut count = 0_u32;
    while began.elapsed() < period {
        key.sign(&RSA_PKCS1_SHA256, &random, &INPUT, &mut signature)?;
        count += 1;
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}
