//! Parsers for the client messages of OAUTHBEARER (RFC 7628) and of XOAUTH2, its predecessor from
//! Google, which mail clients still use.
use crate::Fault::{self, Malformed};
use std::fmt;

/// A bearer token, and the user name that the client sent with it.
#[derive(Clone, PartialEq, Eq)]
pub struct Bearer {
    /// The user name that the client claims. If it is empty, the token alone identifies the user.
    pub name: String,
    /// The token. `Debug` omits it.
    pub token: String,
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bearer").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The field separator, Control-A (`kvsep` in RFC 7628).
const KVSEP: char = '\u{1}';

/// Extracts the token from the `auth=Bearer …` field.
fn token(kvpairs: &str) -> Option<String> {
    let auth = kvpairs.split(KVSEP).find_map(|f| f.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    let good = scheme.eq_ignore_ascii_case("bearer") && !token.trim().is_empty();
    good.then(|| token.trim().to_owned())
}

/// Parses an OAUTHBEARER message: `n,a=user,^Ahost=…^Aport=…^Aauth=Bearer …^A^A`.
pub fn oauthbearer(message: &[u8]) -> Result<Bearer, Fault> {
    let malformed = Malformed("Malformed OAUTHBEARER message");
    let text = std::str::from_utf8(message).map_err(|_| malformed)?;
    let (gs2_header, kvpairs) = text.split_once(KVSEP).ok_or(malformed)?;
    let mut gs2_header = gs2_header.split(',');
    let gs2_cb_flag = gs2_header.next().unwrap_or_default();
    let name = gs2_header.next().unwrap_or_default();
    if !matches!(gs2_cb_flag, "n" | "y") || !matches!((gs2_header.next(), gs2_header.next()), (Some(""), None)) {
        return Err(malformed);
    }
    let name = match name {
        "" => "",
        name => name.strip_prefix("a=").ok_or(malformed)?,
    };
    Ok(Bearer { name: name.replace("=2C", ",").replace("=3D", "="), token: token(kvpairs).ok_or(malformed)? })
}

/// Parses an XOAUTH2 message: `user=…^Aauth=Bearer …^A^A`.
pub fn xoauth2(message: &[u8]) -> Result<Bearer, Fault> {
    let malformed = Malformed("Malformed XOAUTH2 message");
    let text = std::str::from_utf8(message).map_err(|_| malformed)?;
    let (name, kvpairs) = text.split_once(KVSEP).ok_or(malformed)?;
    Ok(Bearer {
        name: name.strip_prefix("user=").ok_or(malformed)?.to_owned(),
        token: token(kvpairs).ok_or(malformed)?,
    })
}

/// Returns the error challenge that the server sends for a rejected token before it fails the
/// exchange (RFC 7628 section 3.2.2).
pub fn challenge() -> Vec<u8> {
    br#"{"status":"invalid_token","schemes":"bearer"}"#.to_vec()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use data_encoding::BASE64;

    #[test]
    fn oauthbearer_and_xoauth2_examples_are_parsed() {
        // The example from RFC 7628 section 4.1.
        let message = b"bixhPXVzZXJAZXhhbXBsZS5jb20sAWhvc3Q9c2VydmVyLmV4YW1wbGUuY29tAXBvcnQ9MTQzAWF1dGg9QmVhcmVyIHZGOWRmdDRxbVRjMk52YjNSbGNrQmhiSFJoZG1semRHRXVZMjl0Q2c9PQEB";
        let read = oauthbearer(&BASE64.decode(message).unwrap()).unwrap();
        assert_eq!(read.name, "user@example.com");
        assert_eq!(read.token, "vF9dft4qmTc2Nvb3RlckBhbHRhdmlzdGEuY29tCg==");
        assert!(!format!("{read:?}").contains("vF9"));
        let read = xoauth2(b"user=a@b.example\x01auth=Bearer ya29.x\x01\x01").unwrap();
        assert_eq!((read.name.as_str(), read.token.as_str()), ("a@b.example", "ya29.x"));
    }

    #[test]
    fn a_message_without_a_bearer_token_is_malformed() {
        for bad in [
            "",
            "n,,",
            "n,,\u{1}auth=Basic x\u{1}\u{1}",
            "n,,\u{1}auth=Bearer \u{1}\u{1}",
            "p=tls-exporter,,\u{1}auth=Bearer x\u{1}\u{1}",
            "n,b=x,\u{1}auth=Bearer x\u{1}\u{1}",
        ] {
            assert!(oauthbearer(bad.as_bytes()).is_err(), "{bad:?}");
            assert!(xoauth2(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
