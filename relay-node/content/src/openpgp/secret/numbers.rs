//! The numbers of private keys.
use super::{
    super::packet::{mpi, take},
    error,
};
use crate::{ber, oid, protect::ProtectError};
use num_bigint::BigUint;

/// Not encrypted.
const PLAIN: u8 = 0;
/// GnuPG writes this way to protect a key where it left the secret out.
const GNU: u8 = 101;

pub(super) enum Secret {
    /// `RSAPrivateKey` of RFC 8017.
    Rsa(Vec<u8>),
    /// Of a key on a curve.
    Number(Vec<u8>),
}

/// What a packet shows to everybody, and its secret. `None`: it was left out, or its algorithm is
/// not used here.
pub(super) fn split(body: &[u8]) -> Result<(&[u8], Option<Secret>), ProtectError> {
    const CUT: &str = "the OpenPGP key is cut off, or of a kind that is not known here";
    let Some(&[version, _, _, _, _, algorithm]) = body.get(..6) else {
        return error(CUT);
    };
    if version != 4 {
        return error("the OpenPGP key has not version 4, which all programs read");
    }
    let mut rest = &body[6..];
    let Some(numbers) = shown(algorithm, &mut rest) else {
        return error(CUT);
    };
    let public = &body[..body.len() - rest.len()];
    let secret = match rest {
        [PLAIN, secret @ ..] => secret,
        [254 | 255, _, GNU, ..] => return Ok((public, None)),
        [] => return error(CUT),
        _ => {
            return error(
                "the OpenPGP key has a passphrase: take it away with gpg --edit-key and passwd before the export",
            );
        }
    };
    Ok((public, read(algorithm, &numbers, secret)))
}

/// The public numbers.
fn shown<'a>(algorithm: u8, rest: &mut &'a [u8]) -> Option<Vec<&'a [u8]>> {
    let count = match algorithm {
        1..=3 => 2,
        16 => 3,
        17 => 4,
        18 | 19 | 22 => {
            let length = take(rest, 1)?[0];
            take(rest, usize::from(length))?;
            1
        }
        _ => return None,
    };
    let numbers = (0..count).map(|_| mpi(rest)).collect();
    if algorithm == 18 {
        let length = take(rest, 1)?[0];
        take(rest, usize::from(length))?;
    }
    numbers
}

fn read(algorithm: u8, public: &[&[u8]], mut secret: &[u8]) -> Option<Secret> {
    match (algorithm, public) {
        (1, [modulus, exponent]) => {
            let [d, p, q, inverse] = [
                mpi(&mut secret)?,
                mpi(&mut secret)?,
                mpi(&mut secret)?,
                mpi(&mut secret)?,
            ];
            let crt_exponent = |prime: &[u8]| {
                let prime = BigUint::from_bytes_be(prime);
                let one = BigUint::from(1u8);
                let less = (prime > one).then(|| prime - one)?;
                Some((BigUint::from_bytes_be(d) % less).to_bytes_be())
            };
            // The inverse is that of the first prime here, and of the second one there.
            let numbers: [&[u8]; 9] = [
                &[0],
                modulus,
                exponent,
                d,
                q,
                p,
                &crt_exponent(q)?,
                &crt_exponent(p)?,
                inverse,
            ];
            let numbers: Vec<_> = numbers.into_iter().flat_map(ber::encode_number).collect();
            Some(Secret::Rsa(ber::encode(ber::SEQUENCE, &numbers)))
        }
        (18 | 19 | 22, _) => Some(Secret::Number(mpi(&mut secret)?.to_vec())),
        _ => None,
    }
}

/// `PrivateKeyInfo` of RFC 5958 around `RSAPrivateKey`.
pub(crate) fn pkcs8(rsa: &[u8]) -> Vec<u8> {
    let id = ber::encode(ber::OBJECT_ID, oid::RSA);
    let algorithm = ber::encode(ber::SEQUENCE, &[&id[..], &[5, 0]].concat());
    let key = ber::encode(ber::OCTET_STRING, rsa);
    ber::encode(
        ber::SEQUENCE,
        &[&ber::encode(ber::INTEGER, &[0])[..], &algorithm, &key].concat(),
    )
}
