//! RSASSA-PSS with any salt length and mask digest (RFC 8017 section 8.1, RFC 4055 section 3).
//!
//! aws-lc-rs verifies only signatures whose salt is as long as the digest and whose mask uses the
//! same digest, but OpenSSL's default is the longest salt that fits. Verification handles public
//! values only, so it need not run in constant time.
use crate::{
    ber::{self, Malformed, Reader, Value},
    digest, oid,
};
use aws_lc_rs::digest::{Algorithm, digest};
use num_bigint::BigUint;

/// Bits of the largest public exponent, as in AWS-LC. It bounds the cost of a verification.
const MAX_EXPONENT_BITS: u64 = 33;

/// The parameters of a signature, other than the digest of the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pss {
    mask_digest: &'static Algorithm,
    salt_bytes: usize,
}

/// Reads the two fields with which the parameters of both PSS and OAEP begin. Returns the object
/// identifiers of the digest and of the digest in MGF1. The default for both is SHA-1.
pub(crate) fn digests<'a>(fields: &mut Reader<'a>) -> Result<(&'a [u8], &'a [u8]), Malformed> {
    let mut message = oid::SHA1;
    let mut mask = oid::SHA1;
    if let Some(field) = fields.optional(ber::context(0))? {
        let mut algorithm = field.inside().expect(ber::SEQUENCE)?.inside();
        message = algorithm.expect(ber::OBJECT_ID)?.content;
    }
    if let Some(field) = fields.optional(ber::context(1))? {
        let mut function = field.inside().expect(ber::SEQUENCE)?.inside();
        if function.expect(ber::OBJECT_ID)?.content != oid::MGF1 {
            return Err(Malformed);
        }
        let mut algorithm = function.expect(ber::SEQUENCE)?.inside();
        mask = algorithm.expect(ber::OBJECT_ID)?.content;
    }
    Ok((message, mask))
}

impl Pss {
    /// Reads `RSASSA-PSS-params`. Returns the object identifier of the message digest, and the
    /// other parameters or a description of the one that is not supported.
    pub(crate) fn parse(value: Value<'_>) -> Result<(&[u8], Result<Self, String>), Malformed> {
        let mut fields = value.inside();
        let (message, mask) = digests(&mut fields)?;
        let mut number = |tag, default| match fields.optional(ber::context(tag))? {
            Some(field) => field.inside().expect(ber::INTEGER)?.unsigned(),
            None => Ok(default),
        };
        let salt_bytes = number(2, 20)?;
        let trailer = number(3, 1)?;
        if trailer != 1 {
            return Err(Malformed);
        }
        let parameters = digest::for_mask(mask).map(|mask_digest| Self { mask_digest, salt_bytes });
        let unsupported = || format!("RSA-PSS with {} in MGF1", digest::name(mask));
        Ok((message, parameters.ok_or_else(unsupported)))
    }

    /// Whether these are the parameters that aws-lc-rs assumes for `hash`.
    pub(super) fn is_usual_for(self, hash: &'static Algorithm) -> bool {
        self.mask_digest == hash && self.salt_bytes == hash.output_len()
    }

    /// Verifies a signature. The caller limits the size of the modulus.
    pub(super) fn verify(
        self,
        modulus: &[u8],
        exponent: &[u8],
        hash: &'static Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Option<()> {
        let modulus = BigUint::from_bytes_be(modulus);
        let exponent = BigUint::from_bytes_be(exponent);
        let bits = usize::try_from(modulus.bits()).ok()?;
        let is_key = modulus.bit(0) && exponent.bit(0);
        (is_key && (2..=MAX_EXPONENT_BITS).contains(&exponent.bits())).then_some(())?;
        (signature.len() == bits.div_ceil(8)).then_some(())?;
        let signature = Some(BigUint::from_bytes_be(signature)).filter(|s| *s < modulus)?;
        let number = signature.modpow(&exponent, &modulus);
        // The encoded message has one bit less than the modulus.
        (number.bits() < modulus.bits()).then_some(())?;
        let bytes = number.to_bytes_be();
        let mut encoded = vec![0; (bits - 1).div_ceil(8).checked_sub(bytes.len())?];
        encoded.extend(bytes);
        self.verify_encoding(&encoded, bits - 1, hash, message)
    }

    /// EMSA-PSS-VERIFY (RFC 8017 section 9.1.2). `encoded` is known to have at most `bits` bits.
    fn verify_encoding(self, encoded: &[u8], bits: usize, hash: &'static Algorithm, message: &[u8]) -> Option<()> {
        let rest = encoded.strip_suffix(&[0xbc])?;
        let (masked, expected) = rest.split_at(rest.len().checked_sub(hash.output_len())?);
        let mask = (0u32..).flat_map(|counter| {
            let input = [expected, &counter.to_be_bytes()].concat();
            digest(self.mask_digest, &input).as_ref().to_vec()
        });
        let mut block: Vec<u8> = masked.iter().zip(mask).map(|(a, b)| a ^ b).collect();
        *block.first_mut()? &= 0xff >> (8 * encoded.len() - bits);
        let (padding, salt) = block.split_at(block.len().checked_sub(self.salt_bytes)?);
        let zeros = padding.strip_suffix(&[1])?;
        let salted = [&[0; 8], digest(hash, message).as_ref(), salt].concat();
        (zeros.iter().all(|b| *b == 0) && digest(hash, &salted).as_ref() == expected).then_some(())
    }
}
