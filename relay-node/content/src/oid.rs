//! Object identifiers, as they stand in DER.

// 1.2.840.113549.1.7 and 1.2.840.113549.1.9.16.1: what a CMS object is (RFC 5652, RFC 5083, RFC
// 3274).
pub(crate) const DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
pub(crate) const SIGNED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
pub(crate) const ENVELOPED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x03";
pub(crate) const AUTH_ENVELOPED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x01\x17";
pub(crate) const COMPRESSED_DATA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x01\x09";

// Signed attributes (RFC 5652 section 11).
pub(crate) const CONTENT_TYPE: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x03";
pub(crate) const SIGNING_TIME: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x05";
pub(crate) const MESSAGE_DIGEST: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04";

// Digests.
pub(crate) const MD2: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x02";
pub(crate) const MD5: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x02\x05";
pub(crate) const SHA1: &[u8] = b"\x2b\x0e\x03\x02\x1a";
pub(crate) const SHA256: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x01";
pub(crate) const SHA384: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x02";
pub(crate) const SHA512: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02\x03";

// Keys and signatures.
pub(crate) const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01";
/// RFC 4055 section 4.
pub(crate) const RSA_OAEP: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x07";
pub(crate) const RSA_PSS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";
/// 2.5.8.1.1, the name of RSA in X.509 of 1988. PEM has it (RFC 1423 section 4.1.1).
pub(crate) const RSA_OF_X509: &[u8] = b"\x55\x08\x01\x01";
pub(crate) const EC: &[u8] = b"\x2a\x86\x48\xce\x3d\x02\x01";
pub(crate) const ECDSA_SHA256: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03\x02";
pub(crate) const ECDSA_SHA384: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03\x03";
pub(crate) const ED25519: &[u8] = b"\x2b\x65\x70";
pub(crate) const P256: &[u8] = b"\x2a\x86\x48\xce\x3d\x03\x01\x07";
pub(crate) const P384: &[u8] = b"\x2b\x81\x04\x00\x22";
pub(crate) const P521: &[u8] = b"\x2b\x81\x04\x00\x23";

/// 1.3.132.1.11: key agreement with SHA-2, of which the next octet says the length (RFC 5753
/// section 7.1.4).
pub(crate) const ECDH: &[u8] = b"\x2b\x81\x04\x01\x0b";
/// 1.3.133.16.840.63.0.2: the same with SHA-1, the default of many programs.
pub(crate) const ECDH_SHA1: &[u8] = b"\x2b\x81\x05\x10\x86\x48\x3f\x00\x02";

/// 2.16.840.1.101.3.4.1: AES, of which the last octet says mode and length of the key.
pub(crate) const AES: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01";
pub(crate) const AES_256_CBC: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x01\x2a";
pub(crate) const CHACHA20_POLY1305: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x10\x03\x12";

/// 1.3.6.1.5.5.7.8.9: a mailbox beyond ASCII in a certificate (RFC 9598 section 3).
pub(crate) const SMTP_UTF8_MAILBOX: &str = "1.3.6.1.5.5.7.8.9";
