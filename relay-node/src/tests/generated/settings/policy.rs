//! Generates policies that use every field of Protection and Flow documents and of routes.
use crate::tests::{Identity, judges::Judges};
use rand::{Rng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The partners. The first two can have S/MIME, the third OpenPGP, the fourth both, and the last no key.
pub(super) const PARTNERS: [&str; 5] = ["s0@a.example", "s1@a.example", "o2@a.example", "b3@b.example", "n4@b.example"];
/// A mailbox of ours, and an alias for the partners in a.example.
pub(super) const BOB: &str = "bob@law.example";
pub(super) const TEAM: &str = "team@law.example";
pub(super) const ANN: &str = "ann@law.example";
/// The one user with a key in the alias domain.
pub(super) const ANN_ELSEWHERE: &str = "ann@kanzlei.example";

/// All keys, by their owners.
pub(super) struct Keys {
    pub(super) smime: BTreeMap<&'static str, Identity>,
    /// The public and the secret key, armored.
    pub(super) openpgp: BTreeMap<&'static str, (String, String)>,
    /// A CRL that lists the certificate of the second partner.
    revocations: String,
}

impl Keys {
    pub(super) fn new() -> Self {
        let owners = [PARTNERS[0], PARTNERS[1], PARTNERS[3], BOB, ANN, ANN_ELSEWHERE];
        let smime = BTreeMap::from(owners.map(|owner| (owner, Identity::new(owner))));
        let judges = Judges::new();
        let openpgp = [PARTNERS[2], PARTNERS[3], ANN].map(|owner| {
            judges.openpgp_key(owner);
            let [public, secret] = ["", "-secret-keys"].map(|kind| judges.gpg(&format!("--export{kind} {owner}"), ""));
            (owner, (public, secret))
        });
        Self { revocations: revocation_of(&smime[PARTNERS[1]]), smime, openpgp: openpgp.into() }
    }

    fn entry(&self, owner: &str) -> Value {
        json!({ "certificate": self.smime[owner].certificate, "key": self.smime[owner].key })
    }
}

fn revocation_of(identity: &Identity) -> String {
    let der = sealane_runtime::pem::certificates(identity.certificate.as_bytes()).unwrap().remove(0);
    let serial = X509Certificate::from_der(&der).unwrap().1.raw_serial().to_vec();
    let issued = rcgen::date_time_ymd(2026, 1, 1);
    let list = rcgen::CertificateRevocationListParams {
        this_update: issued,
        next_update: rcgen::date_time_ymd(3000, 1, 1),
        crl_number: 1u64.into(),
        issuing_distribution_point: None,
        revoked_certs: vec![rcgen::RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: issued,
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let key = rcgen::KeyPair::from_pem(&identity.key).unwrap();
    list.signed_by(&rcgen::Issuer::new(rcgen::CertificateParams::default(), key)).unwrap().pem().unwrap()
}

pub(super) struct Generator<'a> {
    pub(super) random: &'a mut StdRng,
    pub(super) keys: &'a Keys,
}

/// Returns the fields of all these objects.
fn merged(objects: impl IntoIterator<Item = Value>) -> Value {
    let fields = objects.into_iter().flat_map(|object| object.as_object().cloned().unwrap_or_default());
    Map::from_iter(fields).into()
}

impl Generator<'_> {
    /// Keeps each field of `object` with this probability.
    fn some(&mut self, share: f64, mut object: Value) -> Value {
        object.as_object_mut().unwrap().retain(|_, _| self.random.random_bool(share));
        object
    }

    fn one(&mut self, all: &[Value]) -> Value {
        all.choose(self.random).unwrap().clone()
    }

    /// Returns a list of recipients. It is never empty, because a document has to ask for something.
    fn recipients(&mut self, share: f64) -> Vec<&'static str> {
        let all = PARTNERS.into_iter().chain([BOB, TEAM]);
        all.filter(|_| self.random.random_bool(share)).chain(["nobody@c.example"]).collect()
    }

    fn limits(&mut self) -> Value {
        let [a, b, c, d] = [(); 4].map(|()| self.random.random_range(1..40));
        self.some(
            0.7,
            json!({ "connections": a, "messagesPerConnection": b, "messagesPerMinute": c, "connectionsPerMinute": d }),
        )
    }

    fn route(&mut self) -> Value {
        let oauth = json!({
            "tokenUrl": "https://login.example/token", "clientId": "id", "clientSecret": "s", "scope": "mail",
            "grant": "refreshToken", "refreshToken": "r",
        });
        let kind = self.one(&[
            json!({ "host": "hub.example" }),
            json!({ "host": "hub.example", "tenant": true, "clientCertificate": true, "seal": "law.example" }),
            json!({ "host": "hub.example", "lmtp": true }),
            json!({ "host": "hub.example", "port": 2465, "smtpsRelay": true }),
            json!({ "host": "hub.example", "implicitTls": true, "login": { "username": "u", "password": "p" } }),
            json!({ "host": "hub.example", "port": 587, "login": { "username": "u", "oauth": oauth } }),
            json!({ "socket": "/run/lmtp" }),
        ]);
        let limits = json!({ "limits": self.limits() });
        merged([kind, self.some(0.6, limits)])
    }

    fn encrypt(&mut self) -> Value {
        let keys = self.keys;
        let certified =
            [PARTNERS[0], PARTNERS[1], PARTNERS[3], BOB].into_iter().filter(|_| self.random.random_bool(0.85));
        let certificates: String = certified.chain([ANN]).map(|owner| &*keys.smime[owner].certificate).collect();
        let openpgp = PARTNERS[2..4].iter().filter(|_| self.random.random_bool(0.85));
        let openpgp: String = openpgp.map(|owner| &*keys.openpgp[owner].0).collect();
        let prefer = [json!(self.recipients(0.5)), json!("*")];
        let learn = json!({
            "rootsPem": keys.smime[ANN].certificate, "refresh": "1h", "grace": "1d", "privateHosts": "crl.example",
        });
        let optional = json!({
            "except": self.recipients(0.3), "separately": true, "hideSubject": self.recipients(0.3), "lookUp": false,
            "revocationsPem": keys.revocations, "otherwise": "pickup", "learn": learn, "neverDowngrade": true,
        });
        let always = json!({
            "require": self.recipients(0.15), "prefer": self.one(&prefer), "certificates": certificates, "openpgpKeys": openpgp,
        });
        merged([always, self.some(0.45, optional)])
    }

    fn protection(&mut self) -> Value {
        let keys = self.keys;
        let smime = self.one(&[keys.entry(ANN), json!([merged([keys.entry(ANN), json!({ "default": true })])])]);
        let sign = self.some(0.5, json!({ "smime": smime, "openpgp": { "key": keys.openpgp[ANN].1 } }));
        let encrypt = self.encrypt();
        let [gcm, oaep, pss] = [(); 3].map(|()| self.recipients(0.15));
        let mut optional = vec![json!({
            "exempt": ["invitations", "automaticReplies"], "algorithms": { "aesGcm": gcm, "rsaOaep": oaep, "rsaPss": pss },
        })];
        let mut always = vec![json!({ "kind": "Protection", "name": "law.example" })];
        if sign != json!({}) {
            always.push(json!({ "sign": merged([sign, self.some(0.3, json!({ "when": "asked" }))]) }));
            always.push(self.one(&[json!({}), json!({ "decrypt": true, "decryptCopiesTo": "vault@c.example" })]));
        }
        if encrypt.get("otherwise").is_some() {
            optional.push(self.one(&[
                json!({ "pickup": { "lifetime": "2d", "answers": true, "readReceipts": true } }),
                json!({ "pickup": { "answers": true, "replyDomain": "secure.law.example", "above": "1MB" } }),
            ]));
        }
        merged(always.into_iter().chain([json!({ "encrypt": encrypt }), self.some(0.6, merged(optional))]))
    }

    /// Returns a rule whose conditions hold for all submissions, or for those to some recipients.
    fn office_rule(&mut self) -> Value {
        let conditions = json!({
            "via": "submission", "submitter": "alice", "client": "192.0.2.0/24", "helo": "client.example",
            "from": ["@law.example", "@kanzlei.example"], "to": self.recipients(0.5),
        });
        let copy = PARTNERS.choose(self.random);
        let actions = [
            json!({ "hideClient": true }),
            json!({ "removeHeaders": "Subject", "addHeaders": { "X-Office": "1" }, "followAliases": false }),
            json!({ "subjectPrefix": "[ext]" }),
            json!({ "rewriteFrom": ANN, "keepReplyTo": true }),
            json!({ "certified": true }),
            json!({ "copyTo": copy }),
            json!({ "redirectTo": copy }),
            json!({ "hold": "look first" }),
            json!({ "reject": "not today", "if": "subject.contains('[try]')" }),
            json!({ "route": self.route() }),
        ];
        merged([json!({ "name": "r", "listener": "submission" }), self.some(0.3, conditions), self.one(&actions)])
    }

    pub(super) fn documents(&mut self) -> Vec<Value> {
        let tag = |name: &str, action: &str, value: &str| json!({ "name": name, "if": format!("subject.contains('[{name}]')"), action: value });
        let asking =
            [tag("secure", "encrypt", "required"), tag("try", "encrypt", "preferred"), tag("sign", "sign", "required")];
        // These are for other mail, and must leave a submission alone.
        let others = json!([
            { "name": "own", "ownMail": true, "route": "bounces.example" },
            { "name": "incoming", "clientName": ".far.example", "fromDomain": "exists", "tls": "1.3", "certificate": "far.example",
              "lists": [{ "zone": "bl.example", "answers": "127.0.0.2", "weight": 2 }], "score": 2, "hold": "listed" },
        ]);
        let way = json!({ "route": self.route(), "limits": self.limits() });
        let user = |owner: &str| json!({ "kind": "UserKey", "name": owner, "smime": self.keys.entry(owner) });
        let [bob, ann] = [BOB, ANN_ELSEWHERE].map(user);
        let roots = &self.keys.smime[ANN].certificate;
        let all = [
            (1.0, json!({ "kind": "Submitter", "name": "alice", "networks": "192.0.2.1", "senders": "*" })),
            (1.0, json!({ "kind": "Domain", "name": "law.example", "aliases": { "team": PARTNERS[..3] } })),
            (1.0, json!({ "kind": "Domain", "name": "kanzlei.example", "aliasOf": "law.example" })),
            (1.0, json!({ "kind": "Flow", "name": "ask", "rules": asking })),
            (0.95, self.protection()),
            (0.4, bob),
            (0.4, ann),
            (0.7, json!({ "kind": "Flow", "name": "office", "order": 50, "rules": [self.office_rule()] })),
            (0.1, json!({ "kind": "Flow", "name": "others", "rules": others })),
            (
                0.5,
                merged([
                    json!({ "kind": "Destination", "name": "a.example", "tls": { "level": "encrypt" } }),
                    self.some(0.7, way),
                ]),
            ),
            (0.1, json!({ "kind": "Content", "name": "sealed", "to": PARTNERS[0], "encrypted": ["smime", "openpgp"] })),
            (
                0.1,
                json!({ "kind": "Content", "name": "look", "signed": "smime", "otherwise": "tag", "trust": { "rootsPem": roots } }),
            ),
        ];
        all.into_iter().filter(|(share, _)| self.random.random_bool(*share)).map(|(_, document)| document).collect()
    }
}

/// Adds the path of every field in a document to `paths`.
fn add_set_fields(value: &Value, path: &str, paths: &mut BTreeSet<String>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        paths.insert(format!("{path}.{name}"));
        add_set_fields(value, &format!("{path}.{name}"), paths);
    }
    value.as_array().into_iter().flatten().for_each(|item| add_set_fields(item, path, paths));
}

/// Adds the path of every field that a `schema` inside `whole` allows.
fn add_known_fields(whole: &Value, schema: &Value, path: &str, paths: &mut BTreeSet<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        paths.insert(format!("{path}.{name}"));
        add_known_fields(whole, field, &format!("{path}.{name}"), paths);
    }
    let referred = schema["$ref"].as_str().and_then(|target| whole.pointer(&target[1..]));
    let choices = ["anyOf", "oneOf", "allOf"].into_iter().flat_map(|list| schema[list].as_array()).flatten();
    for inner in referred.into_iter().chain(choices).chain(schema.get("items")) {
        add_known_fields(whole, inner, path, paths);
    }
}

#[test]
fn every_field_of_protection_and_flow_is_generated() {
    let keys = Keys::new();
    let mut generator = Generator { random: &mut rand::SeedableRng::seed_from_u64(0), keys: &keys };
    let mut set = BTreeSet::new();
    for document in (0..2000).flat_map(|_| generator.documents()) {
        add_set_fields(&document, document["kind"].as_str().unwrap(), &mut set);
    }
    let schema = sealane_policy::schema();
    let mut known = BTreeSet::new();
    for kind in ["Protection", "Flow"] {
        let mut kinds = schema["oneOf"].as_array().unwrap().iter();
        add_known_fields(
            &schema,
            kinds.find(|one| one["properties"]["kind"]["const"] == kind).unwrap(),
            kind,
            &mut known,
        );
    }
    assert!(known.contains("Flow.rules.route.login.oauth.scope") && known.contains("Protection.encrypt.learn.grace"));
    assert_eq!(Vec::from_iter(known.difference(&set)), [""; 0]);
}
