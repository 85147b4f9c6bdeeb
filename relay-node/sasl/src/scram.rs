//! The server's side of SCRAM-SHA-256, with and without channel binding.
//!
//! Variables are named after the definitions in RFC 5802 section 3 and the grammar in section 7.
use crate::Fault::{self, Malformed, Rejected};
use aws_lc_rs::{constant_time, digest, hmac};
use data_encoding::BASE64;
use sealane_policy::ScramVerifier;

/// The channel binding that ties an authentication exchange to its TLS session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Binding {
    /// SCRAM-SHA-256, without channel binding. The flag is true if the server also offered
    /// SCRAM-SHA-256-PLUS.
    Absent(bool),
    /// SCRAM-SHA-256-PLUS, with the session's `tls-exporter` channel binding data (RFC 9266).
    Exporter(Vec<u8>),
}

/// A parsed client-first-message (RFC 5802 section 7).
#[derive(Debug)]
pub struct ClientFirst {
    username: String,
    c_nonce: String,
    /// The client-first-message-bare: the message without its GS2 header.
    client_first_message_bare: String,
    /// The GS2 header and the channel binding data, which the client-final-message must repeat in
    /// its `c=` attribute.
    cbind_input: Vec<u8>,
}

/// A SCRAM exchange that is waiting for the client-final-message.
#[derive(Debug)]
pub struct Exchange {
    verifier: ScramVerifier,
    /// The verifier of a second password, with the same salt and iteration count.
    alternative: Option<Box<ScramVerifier>>,
    nonce: String,
    cbind_input: Vec<u8>,
    /// The start of the AuthMessage: client-first-message-bare and server-first-message, each
    /// followed by a comma.
    auth_message_prefix: String,
}

/// Decodes a saslname, in which "=2C" stands for a comma and "=3D" for "=" (RFC 5802 section 5.1).
fn decode_saslname(escaped: &str) -> Result<String, Fault> {
    let mut out = String::new();
    for (n, part) in escaped.split('=').enumerate() {
        let rest = match n {
            0 => part,
            _ => {
                let (char, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
                    (Some(rest), _) => (',', rest),
                    (_, Some(rest)) => ('=', rest),
                    _ => return Err(Malformed("SCRAM: bad user name")),
                };
                out.push(char);
                rest
            }
        };
        out.push_str(rest);
    }
    if out.is_empty() || out.chars().any(char::is_control) { Err(Malformed("SCRAM: bad user name")) } else { Ok(out) }
}

impl ClientFirst {
    /// Parses a client-first-message, and checks that its channel binding flag agrees with
    /// `binding`.
    pub fn parse(client_first_message: &[u8], binding: &Binding) -> Result<Self, Fault> {
        let malformed = Malformed("Malformed SCRAM message");
        let text = std::str::from_utf8(client_first_message).map_err(|_| malformed)?;
        let (gs2_cbind_flag, rest) = text.split_once(',').ok_or(malformed)?;
        let (authzid, client_first_message_bare) = rest.split_once(',').ok_or(malformed)?;
        let mut cbind_input = text.as_bytes()[..text.len() - client_first_message_bare.len()].to_vec();
        match (gs2_cbind_flag, binding) {
            ("n", Binding::Absent(_)) | ("y", Binding::Absent(false)) => {}
            // The client supports channel binding but believes that we do not. We offered it, so
            // this is a downgrade (RFC 5802 section 6).
            ("y", Binding::Absent(true)) => return Err(Rejected),
            ("p=tls-exporter", Binding::Exporter(cbind_data)) => cbind_input.extend_from_slice(cbind_data),
            (other, Binding::Exporter(_)) if other.starts_with("p=") => {
                return Err(Malformed("SCRAM: only the channel binding tls-exporter is known"));
            }
            _ => {
                return Err(Malformed("SCRAM: channel binding does not go with the mechanism"));
            }
        }
        let mut attributes = client_first_message_bare.split(',');
        // A mandatory extension ("m=") would precede the user name. None is defined, so such a
        // message fails here.
        let username = attributes.next().and_then(|f| f.strip_prefix("n="));
        let username = decode_saslname(username.ok_or(malformed)?)?;
        let c_nonce = attributes.next().and_then(|f| f.strip_prefix("r="));
        let c_nonce = c_nonce.filter(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_graphic()));
        // A user may not act as someone else: an authorization identity must equal the user name.
        match authzid {
            "" => {}
            authzid => {
                if decode_saslname(authzid.strip_prefix("a=").ok_or(malformed)?)? != username {
                    return Err(Rejected);
                }
            }
        }
        Ok(Self {
            username,
            c_nonce: c_nonce.ok_or(malformed)?.to_owned(),
            client_first_message_bare: client_first_message_bare.to_owned(),
            cbind_input,
        })
    }

    /// Returns the name of the user who is authenticating.
    pub fn name(&self) -> &str {
        &self.username
    }

    /// Returns the exchange and the server-first-message. `s_nonce`, the server's part of the
    /// nonce, must be random, printable and without commas.
    pub fn challenge(self, verifier: ScramVerifier, s_nonce: &str) -> (Exchange, String) {
        let nonce = format!("{}{s_nonce}", self.c_nonce);
        let salt = BASE64.encode(&verifier.salt);
        let server_first_message = format!("r={nonce},s={salt},i={}", verifier.iterations);
        let exchange = Exchange {
            verifier,
            alternative: None,
            nonce,
            cbind_input: self.cbind_input,
            auth_message_prefix: format!("{},{server_first_message},", self.client_first_message_bare),
        };
        (exchange, server_first_message)
    }
}

impl Exchange {
    /// Also accepts the password of `alternative`, which must have the salt and iteration count that were sent.
    #[must_use]
    pub fn or(self, alternative: Option<ScramVerifier>) -> Self {
        Self { alternative: alternative.map(Box::new), ..self }
    }

    /// Verifies the ClientProof in the client-final-message (RFC 5802 section 3). Returns the
    /// server-final-message, whose ServerSignature proves that the server knows the ServerKey.
    pub fn finish(self, client_final_message: &[u8]) -> Result<String, Fault> {
        let malformed = Malformed("Malformed SCRAM message");
        let text = std::str::from_utf8(client_final_message).map_err(|_| malformed)?;
        let (client_final_message_without_proof, proof) = text.rsplit_once(",p=").ok_or(malformed)?;
        let mut attributes = client_final_message_without_proof.split(',');
        let channel_binding = attributes.next().and_then(|f| f.strip_prefix("c=")).ok_or(malformed)?;
        let cbind_input = BASE64.decode(channel_binding.as_bytes()).map_err(|_| malformed)?;
        let nonce = attributes.next().and_then(|f| f.strip_prefix("r=")).ok_or(malformed)?;
        let client_proof = BASE64.decode(proof.as_bytes()).map_err(|_| malformed)?;

        let auth_message = format!("{}{client_final_message_without_proof}", self.auth_message_prefix);
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), auth_message.as_bytes());
        if client_proof.len() != self.verifier.stored_key.len() {
            return Err(malformed);
        }
        let same = constant_time::verify_slices_are_equal;
        let is_proven = |verifier: &&ScramVerifier| {
            // ClientSignature := HMAC(StoredKey, AuthMessage)
            let client_signature = sign(&verifier.stored_key);
            // ClientProof := ClientKey XOR ClientSignature, so a second XOR recovers the ClientKey.
            let client_key: Vec<u8> = client_proof.iter().zip(client_signature.as_ref()).map(|(a, b)| a ^ b).collect();
            // StoredKey := H(ClientKey)
            let computed_stored_key = digest::digest(&digest::SHA256, &client_key);
            same(computed_stored_key.as_ref(), &verifier.stored_key).is_ok()
        };
        let mut verifiers = std::iter::once(&self.verifier).chain(self.alternative.as_deref());
        let is_this_exchange = same(&cbind_input, &self.cbind_input).is_ok() && nonce == self.nonce;
        let verifier = verifiers.find(is_proven).filter(|_| is_this_exchange).ok_or(Rejected)?;
        // ServerSignature := HMAC(ServerKey, AuthMessage)
        let server_signature = sign(&verifier.server_key);
        Ok(format!("v={}", BASE64.encode(server_signature.as_ref())))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use aws_lc_rs::pbkdf2;
    use std::num::NonZeroU32;

    fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text).as_ref().to_vec()
    }

    /// Returns the ClientKey and the verifier for the example in RFC 7677 section 3, whose password
    /// is "pencil".
    fn pencil() -> (Vec<u8>, ScramVerifier) {
        let salt = BASE64.decode(b"W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let mut salted_password = [0; 32];
        let times = NonZeroU32::new(4096).unwrap();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, times, &salt, b"pencil", &mut salted_password);
        let client_key = mac(&salted_password, b"Client Key");
        let stored_key = digest::digest(&digest::SHA256, &client_key);
        let verifier = ScramVerifier {
            iterations: 4096,
            salt,
            stored_key: stored_key.as_ref().try_into().unwrap(),
            server_key: mac(&salted_password, b"Server Key").try_into().unwrap(),
        };
        (client_key, verifier)
    }

    const CLIENT_FIRST_MESSAGE: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const S_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    #[test]
    fn rfc7677_3_the_example_exchange_succeeds() {
        let first = ClientFirst::parse(CLIENT_FIRST_MESSAGE, &Binding::Absent(true)).unwrap();
        assert_eq!(first.name(), "user");
        let (exchange, challenge) = first.challenge(pencil().1, S_NONCE);
        assert_eq!(challenge, "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let last = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(exchange.finish(last).unwrap(), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    }

    /// Builds the client-final-message of a client with the ClientKey `key` and the channel binding
    /// input `cbind_input`.
    fn client_final_message(key: &[u8], exchange: &Exchange, cbind_input: &[u8], nonce: &str) -> Vec<u8> {
        let client_final_message_without_proof = format!("c={},r={nonce}", BASE64.encode(cbind_input));
        let auth_message = format!("{}{client_final_message_without_proof}", exchange.auth_message_prefix);
        let client_signature = mac(&exchange.verifier.stored_key, auth_message.as_bytes());
        let proof: Vec<u8> = key.iter().zip(&client_signature).map(|(a, b)| a ^ b).collect();
        format!("{client_final_message_without_proof},p={}", BASE64.encode(&proof)).into_bytes()
    }

    #[test]
    fn a_login_is_bound_to_its_tls_session() {
        let (key, verifier) = pencil();
        let binding = Binding::Exporter(vec![7; 32]);
        for (seen, good) in [([7; 32], true), ([8; 32], false)] {
            let first = b"p=tls-exporter,,n=user,r=abc";
            let first = ClientFirst::parse(first, &binding).unwrap();
            let (exchange, _) = first.challenge(verifier.clone(), "def");
            let cbind_input = [&b"p=tls-exporter,,"[..], &seen].concat();
            let last = client_final_message(&key, &exchange, &cbind_input, "abcdef");
            assert_eq!(exchange.finish(&last).is_ok(), good);
        }
    }

    #[test]
    fn either_of_two_passwords_logs_in_and_no_third() {
        let (key, verifier) = pencil();
        let other = ScramVerifier { stored_key: [1; 32], server_key: [2; 32], ..verifier.clone() };
        for (first, second, good) in [(&verifier, &other, true), (&other, &verifier, true), (&other, &other, false)] {
            let challenge = |verifier: &ScramVerifier| {
                let first = ClientFirst::parse(b"n,,n=user,r=abc", &Binding::Absent(false));
                first.unwrap().challenge(verifier.clone(), "def").0
            };
            let alone = challenge(&verifier);
            let last = client_final_message(&key, &alone, b"n,,", "abcdef");
            let expected = alone.finish(&last).ok().filter(|_| good);
            let both = challenge(first).or(Some(second.clone()));
            assert_eq!(both.finish(&last).ok(), expected);
        }
    }

    #[test]
    fn a_wrong_client_key_or_nonce_is_rejected() {
        let (key, verifier) = pencil();
        for (key, nonce, good) in
            [(key.clone(), "abcdef", true), (vec![1; 32], "abcdef", false), (key, "abcxyz", false)]
        {
            let first = ClientFirst::parse(b"n,,n=user,r=abc", &Binding::Absent(false)).unwrap();
            let (exchange, _) = first.challenge(verifier.clone(), "def");
            let last = client_final_message(&key, &exchange, b"n,,", nonce);
            assert_eq!(exchange.finish(&last).is_ok(), good);
        }
    }

    #[test]
    fn a_channel_binding_downgrade_is_rejected() {
        let first = |gs2_cbind_flag: &str, binding: &Binding| {
            let message = format!("{gs2_cbind_flag},,n=user,r=abc");
            ClientFirst::parse(message.as_bytes(), binding).map(|f| f.username)
        };
        assert_eq!(first("y", &Binding::Absent(true)), Err(Rejected));
        assert!(first("y", &Binding::Absent(false)).is_ok());
        let plus = Binding::Exporter(vec![7; 32]);
        for (gs2_cbind_flag, binding) in
            [("p=tls-unique", &plus), ("n", &plus), ("y", &plus), ("p=tls-exporter", &Binding::Absent(true))]
        {
            assert!(matches!(first(gs2_cbind_flag, binding), Err(Malformed(_))), "{gs2_cbind_flag}");
        }
    }

    #[test]
    fn saslnames_are_decoded_and_the_authzid_must_equal_the_username() {
        let name = |message: &str| ClientFirst::parse(message.as_bytes(), &Binding::Absent(false)).map(|f| f.username);
        assert_eq!(name("n,,n=a=2Cb=3Dc,r=x").unwrap(), "a,b=c");
        assert_eq!(name("n,a=user,n=user,r=x").unwrap(), "user");
        assert_eq!(name("n,a=boss,n=user,r=x"), Err(Rejected));
        for bad in [
            "",
            "n",
            "n,,",
            "n,,n=,r=x",
            "n,,n=a=2c,r=x",
            "n,,n=a=,r=x",
            "n,,n=a",
            "n,,n=a,r=",
            "n,,m=x,n=a,r=x",
            "n,b=a,n=a,r=x",
        ] {
            assert!(matches!(name(bad), Err(Malformed(_))), "{bad}");
        }
    }
}
