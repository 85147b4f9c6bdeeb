//! The messages of OAUTHBEARER (RFC 7628) and of XOAUTH2, which Google defined before it and mail
//! programs still use.
use crate::Fault::{self, Malformed};
use std::fmt;

/// A token, and whom the client says it is.
#[derive(Clone, PartialEq, Eq)]
pub struct Bearer {
    /// Empty: whoever the token names.
    pub name: String,
    /// Never printed.
    pub token: String,
}

impl fmt::Debug for Bearer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bearer")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// Between the fields.
const BREAK: char = '\u{1}';

/// The value of `auth=Bearer …`.
fn token(fields: &str) -> Option<String> {
    let auth = fields.split(BREAK).find_map(|f| f.strip_prefix("auth="))?;
    let (scheme, token) = auth.split_once(' ')?;
    let good = scheme.eq_ignore_ascii_case("bearer") && !token.trim().is_empty();
    good.then(|| token.trim().to_owned())
}

/// `n,a=user,^Ahost=…^Aport=…^Aauth=Bearer …^A^A`.
pub fn oauthbearer(message: &[u8]) -> Result<Bearer, Fault> {
    let form = Malformed("Malformed OAUTHBEARER message");
    let text = std::str::from_utf8(message).map_err(|_| form)?;
    let (header, fields) = text.split_once(BREAK).ok_or(form)?;
    let mut header = header.split(',');
    let flag = header.next().unwrap_or_default();
    let name = header.next().unwrap_or_default();
    if !matches!(flag, "n" | "y") || !matches!((header.next(), header.next()), (Some(""), None)) {
        return Err(form);
    }
    let name = match name {
        "" => "",
        name => name.strip_prefix("a=").ok_or(form)?,
    };
    Ok(Bearer {
        name: name.replace("=2C", ",").replace("=3D", "="),
        token: token(fields).ok_or(form)?,
    })
}

/// `user=…^Aauth=Bearer …^A^A`.
pub fn xoauth2(message: &[u8]) -> Result<Bearer, Fault> {
    let form = Malformed("Malformed XOAUTH2 message");
    let text = std::str::from_utf8(message).map_err(|_| form)?;
    let (name, fields) = text.split_once(BREAK).ok_or(form)?;
    Ok(Bearer {
        name: name.strip_prefix("user=").ok_or(form)?.to_owned(),
        token: token(fields).ok_or(form)?,
    })
}

/// What a client hears of a token that is not taken, before the exchange fails (RFC 7628 section
/// 3.2.2).
pub fn challenge() -> Vec<u8> {
    br#"{"status":"invalid_token","schemes":"bearer"}"#.to_vec()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use data_encoding::BASE64;

    #[test]
    fn the_examples_of_their_makers_are_read() {
        // RFC 7628 section 4.1.
        let message = b"bixhPXVzZXJAZXhhbXBsZS5jb20sAWhvc3Q9c2VydmVyLmV4YW1wbGUuY29tAXBvcnQ9MTQzAWF1dGg9QmVhcmVyIHZGOWRmdDRxbVRjMk52YjNSbGNrQmhiSFJoZG1semRHRXVZMjl0Q2c9PQEB";
        let read = oauthbearer(&BASE64.decode(message).unwrap()).unwrap();
        assert_eq!(read.name, "user@example.com");
        assert_eq!(read.token, "vF9dft4qmTc2Nvb3RlckBhbHRhdmlzdGEuY29tCg==");
        assert!(!format!("{read:?}").contains("vF9"));
        let read = xoauth2(b"user=a@b.example\x01auth=Bearer ya29.x\x01\x01").unwrap();
        assert_eq!(
            (read.name.as_str(), read.token.as_str()),
            ("a@b.example", "ya29.x")
        );
    }

    #[test]
    fn what_has_no_token_is_malformed() {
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
