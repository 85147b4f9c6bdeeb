//! Verification of signed tokens (JWT, RFC 7519) against the keys (JWK, RFC 7517) of configured
//! issuers.
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use data_encoding::BASE64URL_NOPAD;
use sealane_config::relay::Algorithm;
use sealane_types::Mailbox;
use serde_json::{Map, Value};

/// The tolerated clock skew when checking `exp` and `nbf`, in seconds.
const LEEWAY_SECONDS: u64 = 60;

/// Claims with the names that people log in with: those of OpenID Connect Core section 5.1, and
/// Microsoft's user principal name.
const LOGIN_NAME_CLAIMS: [&str; 3] = ["email", "preferred_username", "upn"];

/// A trusted token issuer, and the requirements on its tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuer {
    /// The value that the token's `iss` claim must have.
    pub issuer: String,
    /// A value that the token's `aud` claim must contain.
    pub audience: String,
    /// The algorithms with which the token may be signed.
    pub algorithms: Vec<Algorithm>,
    /// The claim that names the user.
    pub claim: String,
    /// Whether its subjects are the ServiceAccounts of the Kubernetes cluster.
    pub service_accounts: bool,
}

#[derive(Debug, Clone)]
enum PublicKey {
    Rsa(Vec<u8>, Vec<u8>),
    /// An ECDSA key: its algorithm and its curve point in uncompressed form.
    Ec(Algorithm, Vec<u8>),
    Ed25519(Vec<u8>),
}

/// A JSON Web Key (RFC 7517 section 4).
#[derive(Debug, Clone)]
struct Jwk {
    /// The key id.
    kid: Option<String>,
    /// The only algorithm with which the key may be used, if the issuer names one.
    alg: Option<Algorithm>,
    key: PublicKey,
}

impl Jwk {
    /// Whether this key may verify a token with these header parameters. Key ids are compared only
    /// if both have one.
    fn matches(&self, kid: Option<&str>, alg: Algorithm) -> bool {
        let kid_matches = match (kid, &self.kid) {
            (Some(kid), Some(own)) => kid == own,
            _ => true,
        };
        kid_matches && self.alg.is_none_or(|own| own == alg)
    }
}

/// The public keys of an issuer: a JWK Set (RFC 7517 section 5).
#[derive(Debug, Clone, Default)]
pub struct KeySet(Vec<Jwk>);

fn string_member<'a>(members: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    members.get(name)?.as_str()
}

fn base64url_member(members: &Map<String, Value>, name: &str) -> Option<Vec<u8>> {
    let text = string_member(members, name)?.trim_end_matches('=');
    BASE64URL_NOPAD.decode(text.as_bytes()).ok()
}

fn algorithm(name: &str) -> Option<Algorithm> {
    serde_json::from_value(Value::String(name.to_owned())).ok()
}

fn public_key(jwk: &Map<String, Value>) -> Option<PublicKey> {
    match (string_member(jwk, "kty")?, string_member(jwk, "crv")) {
        ("RSA", _) => {
            // Some issuers pad the modulus with a leading zero byte, which the verifier would
            // reject.
            let n = base64url_member(jwk, "n")?;
            let zeros = n.iter().take_while(|byte| **byte == 0).count();
            Some(PublicKey::Rsa(n[zeros..].to_vec(), base64url_member(jwk, "e")?))
        }
        ("EC", Some(curve)) => {
            let (algorithm, length) = match curve {
                "P-256" => (Algorithm::Es256, 32),
                "P-384" => (Algorithm::Es384, 48),
                _ => return None,
            };
            let x = base64url_member(jwk, "x")?;
            let y = base64url_member(jwk, "y")?;
            let whole = x.len() == length && y.len() == length;
            whole.then(|| PublicKey::Ec(algorithm, [vec![4], x, y].concat()))
        }
        ("OKP", Some("Ed25519")) => Some(PublicKey::Ed25519(base64url_member(jwk, "x")?)),
        _ => None,
    }
}

impl KeySet {
    /// Parses the JWK Set that an issuer publishes at its `jwks_uri`. Keys that are not for
    /// signatures, or have an unsupported type or algorithm, are skipped.
    pub fn parse(json: &[u8]) -> Result<Self, String> {
        let json = json.strip_prefix(b"\xef\xbb\xbf").unwrap_or(json);
        let read: Value = serde_json::from_slice(json).map_err(|e| format!("is not valid JSON: {e}"))?;
        let keys = read.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or("has no \"keys\" array: save the JWK Set that the issuer publishes at its jwks_uri")?;
        let usable: Vec<_> = keys
            .iter()
            .filter_map(|key| {
                let jwk = key.as_object()?;
                let signs = string_member(jwk, "use").is_none_or(|used| used == "sig");
                let alg = match string_member(jwk, "alg") {
                    None => None,
                    Some(name) => Some(algorithm(name)?),
                };
                let kid = string_member(jwk, "kid").map(str::to_owned);
                let key = public_key(jwk)?;
                signs.then_some(Jwk { kid, alg, key })
            })
            .collect();
        if usable.is_empty() {
            return Err("has no public key that signs with RS, PS, ES or EdDSA".to_owned());
        }
        Ok(Self(usable))
    }

    fn verifies(&self, kid: Option<&str>, alg: Algorithm, signing_input: &[u8], signature: &[u8]) -> bool {
        self.0.iter().any(|jwk| jwk.matches(kid, alg) && jwk.key.verifies(alg, signing_input, signature))
    }
}

impl PublicKey {
    fn verifies(&self, alg: Algorithm, signing_input: &[u8], signature: &[u8]) -> bool {
        let rsa = |parameters: &'static RsaParameters| match self {
            PublicKey::Rsa(n, e) => {
                RsaPublicKeyComponents { n, e }.verify(parameters, signing_input, signature).is_ok()
            }
            _ => false,
        };
        let plain = |algorithm: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(signing_input, signature).is_ok()
        };
        match (alg, self) {
            (Algorithm::Rs256, _) => rsa(&RSA_PKCS1_2048_8192_SHA256),
            (Algorithm::Rs384, _) => rsa(&RSA_PKCS1_2048_8192_SHA384),
            (Algorithm::Rs512, _) => rsa(&RSA_PKCS1_2048_8192_SHA512),
            (Algorithm::Ps256, _) => rsa(&RSA_PSS_2048_8192_SHA256),
            (Algorithm::Ps384, _) => rsa(&RSA_PSS_2048_8192_SHA384),
            (Algorithm::Ps512, _) => rsa(&RSA_PSS_2048_8192_SHA512),
            (Algorithm::Es256, PublicKey::Ec(Algorithm::Es256, k)) => plain(&ECDSA_P256_SHA256_FIXED, k),
            (Algorithm::Es384, PublicKey::Ec(Algorithm::Es384, k)) => plain(&ECDSA_P384_SHA384_FIXED, k),
            (Algorithm::EdDsa, PublicKey::Ed25519(k)) => plain(&ED25519, k),
            _ => false,
        }
    }
}

fn decode_segment(part: &str) -> Option<Map<String, Value>> {
    let json = BASE64URL_NOPAD.decode(part.as_bytes()).ok()?;
    match serde_json::from_slice(&json).ok()? {
        Value::Object(fields) => Some(fields),
        _ => None,
    }
}

/// The user that a valid token names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subject {
    /// The value of the issuer's configured claim. Only this decides who logs in.
    pub name: String,
    /// Whether the token is from the issuer of the ServiceAccounts.
    pub is_service_account: bool,
    /// The values of [`LOGIN_NAME_CLAIMS`].
    login_names: Vec<String>,
}

impl Subject {
    /// Returns whether `user`, the name that the client sent beside the token, is one of the
    /// token's own names for its user. Mail programs send the address as it was typed into them.
    pub fn has_name(&self, user: &str) -> bool {
        let user = fold_name(user);
        let mut names = self.login_names.iter().chain([&self.name]);
        names.any(|name| fold_name(name) == user)
    }
}

/// Returns a name in ASCII lower case, with the domain of an address in A-labels.
fn fold_name(name: &str) -> String {
    let mailbox = Mailbox::parse(name);
    let name = mailbox.as_ref().map_or(name, Mailbox::as_given);
    name.to_ascii_lowercase()
}

/// A token whose signature and claims are not verified yet.
struct Jwt<'a> {
    /// The JOSE Header (RFC 7515 section 4).
    header: Map<String, Value>,
    /// The JWT Claims Set (RFC 7519 section 4).
    claims: Map<String, Value>,
    /// The `alg` header parameter.
    alg: Algorithm,
    /// The JWS Signing Input: the encoded header and payload, joined by a dot (RFC 7515 section 2).
    signing_input: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    fn parse(token: &'a str) -> Result<Self, &'static str> {
        let (signing_input, signature) = token.rsplit_once('.').ok_or("the token is not a JWT")?;
        let (header, claims) = signing_input.split_once('.').ok_or("the token is not a JWT")?;
        let header = decode_segment(header);
        let claims = decode_segment(claims);
        let (header, claims) = header.zip(claims).ok_or("the token is not a signed JWT")?;
        let signature = BASE64URL_NOPAD.decode(signature.as_bytes());
        let signature = signature.map_err(|_| "the token is not a signed JWT")?;
        let alg = string_member(&header, "alg").and_then(algorithm);
        let alg = alg.ok_or("the token's algorithm (alg) is not supported")?;
        // We support no header extensions, so a token with critical ones is invalid (RFC 7515
        // section 4.1.11).
        if header.contains_key("crit") {
            return Err("the token requires header extensions (crit)");
        }
        Ok(Self { header, claims, alg, signing_input, signature })
    }

    fn has_audience(&self, audience: &str) -> bool {
        match self.claims.get("aud") {
            Some(Value::String(one)) => one == audience,
            Some(Value::Array(all)) => all.iter().any(|a| a.as_str() == Some(audience)),
            _ => false,
        }
    }

    /// Verifies everything but `iss` and `aud`, by which `issuer` was chosen.
    fn verify(&self, issuer: &Issuer, keys: &KeySet, now: u64) -> Result<Subject, &'static str> {
        let claims = &self.claims;
        if !issuer.algorithms.contains(&self.alg) {
            return Err("its algorithm is not in the configured list");
        }
        let kid = string_member(&self.header, "kid");
        let signing_input = self.signing_input.as_bytes();
        if !keys.verifies(kid, self.alg, signing_input, &self.signature) {
            return Err("no key of its issuer signed it");
        }
        // A NumericDate may have a fractional part (RFC 7519 section 2).
        let numeric_date = |claim: &str| claims.get(claim).and_then(Value::as_f64);
        let earliest = now.saturating_sub(LEEWAY_SECONDS) as f64;
        let latest = (now + LEEWAY_SECONDS) as f64;
        if numeric_date("exp").is_none_or(|exp| exp <= earliest) {
            return Err("the token has expired, or has no expiry time (exp)");
        }
        if claims.contains_key("nbf") && numeric_date("nbf").is_none_or(|nbf| nbf > latest) {
            return Err("the token is not valid yet (nbf)");
        }
        // Some issuers write this boolean as a string.
        let verified = claims.get("email_verified");
        if issuer.claim == "email" && verified.is_some_and(|v| v == false || v == "false") {
            return Err("its issuer did not verify the address");
        }
        let name = string_member(claims, &issuer.claim).filter(|name| !name.is_empty());
        let name = name.ok_or("the token lacks the claim that names the user")?;
        let login_names = LOGIN_NAME_CLAIMS.iter().filter_map(|c| string_member(claims, c));
        Ok(Subject {
            name: name.to_owned(),
            is_service_account: issuer.service_accounts,
            login_names: login_names.map(str::to_owned).collect(),
        })
    }
}

/// Verifies a token at `now`, in seconds since the epoch, and returns its user. The error is the
/// reason, for the log.
///
/// Several entries may have the same issuer; the first one that accepts the token counts. `iss` and
/// `aud` are compared exactly (RFC 7519 sections 4.1.1 and 4.1.3).
pub fn subject<'a>(
    token: &str,
    issuers: impl IntoIterator<Item = (&'a Issuer, &'a KeySet)>,
    now: u64,
) -> Result<Subject, &'static str> {
    let token = Jwt::parse(token)?;
    let iss = string_member(&token.claims, "iss").unwrap_or_default();
    // The candidate error messages, from the most to the least specific.
    let mut invalid = None;
    let mut other_audience = None;
    let mut misspelt = None;
    for (issuer, keys) in issuers {
        if issuer.issuer != iss {
            let [ours, theirs] = [&issuer.issuer, iss].map(|url| url.trim_end_matches('/'));
            if ours.eq_ignore_ascii_case(theirs) {
                misspelt = Some("its issuer differs from a configured one in case or a final slash");
            }
        } else if !token.has_audience(&issuer.audience) {
            other_audience = Some("it is for another audience");
        } else {
            match token.verify(issuer, keys, now) {
                Ok(subject) => return Ok(subject),
                Err(reason) => invalid = invalid.or(Some(reason)),
            }
        }
    }
    let reason = invalid.or(other_audience).or(misspelt);
    Err(reason.unwrap_or("its issuer is not configured"))
}

/// Returns whether a token claims to be from `issuer`, but none of `keys` has signed it, so that newer keys might.
pub fn lacks_key(token: &str, issuer: &Issuer, keys: &KeySet) -> bool {
    Jwt::parse(token).is_ok_and(|token| {
        let kid = string_member(&token.header, "kid");
        string_member(&token.claims, "iss") == Some(&issuer.issuer)
            && token.has_audience(&issuer.audience)
            && issuer.algorithms.contains(&token.alg)
            && !keys.verifies(kid, token.alg, token.signing_input.as_bytes(), &token.signature)
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use aws_lc_rs::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
    };
    use serde_json::json;

    struct Signer(EcdsaKeyPair);

    impl Signer {
        fn new() -> Self {
            Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
        }

        fn keys(&self) -> KeySet {
            let point = self.0.public_key().as_ref();
            let [x, y] = [&point[1..33], &point[33..]].map(|c| BASE64URL_NOPAD.encode(c));
            let keys = json!({ "keys": [
                { "kty": "oct", "k": "c2VjcmV0" },
                { "kty": "EC", "crv": "P-256", "kid": "1", "use": "sig", "x": x, "y": y },
            ] });
            KeySet::parse(keys.to_string().as_bytes()).unwrap()
        }

        fn sign(&self, header: &Value, claims: &Value) -> String {
            let [header, claims] = [header, claims].map(|v| BASE64URL_NOPAD.encode(v.to_string().as_bytes()));
            let signing_input = format!("{header}.{claims}");
            let signature = self.0.sign(&SystemRandom::new(), signing_input.as_bytes()).unwrap();
            format!("{signing_input}.{}", BASE64URL_NOPAD.encode(signature.as_ref()))
        }
    }

    fn issuer() -> Issuer {
        Issuer {
            issuer: "https://login.example".into(),
            audience: "sealane".into(),
            algorithms: vec![Algorithm::Es256],
            claim: "email".into(),
            service_accounts: false,
        }
    }

    const NOW: u64 = 1_000_000;

    #[test]
    fn a_token_needs_a_valid_signature_header_and_claims() {
        let signer = Signer::new();
        let other_signer = Signer::new();
        let issuer = issuer();
        let keys = signer.keys();
        let judge = |token: &str| subject(token, [(&issuer, &keys)], NOW);
        let header = json!({ "alg": "ES256", "kid": "1" });
        let good = json!({
            "iss": "https://login.example", "aud": ["x", "sealane"], "exp": NOW + 10, "email": "a@b.example",
        });
        let token = signer.sign(&header, &good);
        assert_eq!(judge(&token).unwrap().name, "a@b.example");
        assert!(judge(&other_signer.sign(&header, &good)).is_err());
        for (field, value) in [
            ("iss", json!("https://other.example")),
            ("aud", json!("x")),
            ("exp", json!(NOW - 61)),
            ("exp", json!(null)),
            ("nbf", json!(NOW + 61)),
            ("email", json!("")),
            ("email_verified", json!(false)),
            ("email_verified", json!("false")),
        ] {
            let mut bad = good.clone();
            bad[field] = value;
            assert!(judge(&signer.sign(&header, &bad)).is_err(), "{field}");
        }
        for bad in [
            json!({ "alg": "none" }),
            json!({ "alg": "HS256" }),
            json!({ "alg": "RS256" }),
            json!({ "alg": "ES256", "kid": "2" }),
            json!({ "alg": "ES256", "crit": ["x"] }),
        ] {
            assert!(judge(&signer.sign(&bad, &good)).is_err(), "{bad}");
        }
        for bad in ["", "a.b", "a.b.c", &token[..token.len() - 8]] {
            assert!(judge(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn every_entry_of_an_issuer_is_tried_with_its_own_audience_keys_and_claim() {
        let first = Signer::new();
        let second = Signer::new();
        let entry = |audience: &str, claim: &str, signer: &Signer| {
            let issuer = Issuer { audience: audience.into(), claim: claim.into(), ..issuer() };
            (issuer, signer.keys())
        };
        let entries =
            [entry("desktop", "email", &first), entry("phone", "sub", &first), entry("phone", "email", &second)];
        let url = "https://login.example";
        let misspelt = Err("its issuer differs from a configured one in case or a final slash");
        for (signer, iss, aud, expected) in [
            (&first, url, json!("desktop"), Ok("a@b.example")),
            (&first, url, json!("phone"), Ok("42")),
            (&first, url, json!(["x", "phone"]), Ok("42")),
            (&second, url, json!("phone"), Ok("a@b.example")),
            (&second, url, json!("desktop"), Err("no key of its issuer signed it")),
            (&first, url, json!("Phone"), Err("it is for another audience")),
            (&first, "https://login.example/", json!("phone"), misspelt),
            (&first, "https://Login.example", json!("phone"), misspelt),
        ] {
            let claims = json!({
                "iss": iss, "aud": aud, "exp": NOW + 10, "sub": "42", "email": "a@b.example",
            });
            let token = signer.sign(&json!({ "alg": "ES256" }), &claims);
            let found = subject(&token, entries.iter().map(|(i, k)| (i, k)), NOW);
            let name = found.map(|subject| subject.name);
            assert_eq!(name, expected.map(str::to_owned), "{claims}");
        }
    }

    #[test]
    fn a_client_may_send_any_login_name_of_the_token_in_any_letter_case() {
        let signer = Signer::new();
        let claims = json!({
            "iss": "https://login.example", "aud": "sealane", "exp": NOW + 10,
            "email": "Ann@B\u{fc}cher.example", "preferred_username": "ann.lee",
            "upn": "ALee@corp.example", "name": "bob",
        });
        let token = signer.sign(&json!({ "alg": "ES256" }), &claims);
        let subject = subject(&token, [(&issuer(), &signer.keys())], NOW).unwrap();
        for (user, expected) in [
            ("ann@b\u{fc}cher.example", true),
            ("ANN@xn--bcher-kva.example", true),
            ("Ann.Lee", true),
            ("alee@corp.example", true),
            ("ann@corp.example", false),
            ("bob", false),
        ] {
            assert_eq!(subject.has_name(user), expected, "{user}");
        }
    }

    #[test]
    fn a_jwk_set_without_usable_keys_is_refused_with_a_reason() {
        for (bad, signing_input) in [
            ("", "is not valid JSON"),
            ("{}", "jwks_uri"),
            (r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#, "no public key"),
        ] {
            assert!(KeySet::parse(bad.as_bytes()).unwrap_err().contains(signing_input));
        }
    }
}
