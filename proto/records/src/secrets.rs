//! The secrets in a policy document: the fields that have the option `secret_kind`.
use crate::v1;
use std::fmt;

/// A kind of secret. `options.proto` says who may read each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secret {
    Verifier,
    Password,
    PrivateKey,
    ControlPlaneKey,
}

impl Secret {
    /// The kinds that only relays or nobody may read.
    pub const KEYS: &[Self] = &[Self::PrivateKey, Self::ControlPlaneKey];
    /// The kinds that hold the secret itself, and not a hash of it.
    pub const UNHASHED: &[Self] = &[Self::Password, Self::PrivateKey, Self::ControlPlaneKey];
}

/// A field that holds a secret, or could hold one.
pub struct SecretField<'a> {
    pub kind: Secret,
    slot: Slot<'a>,
}

enum Slot<'a> {
    Plain(&'a mut String),
    Optional(&'a mut Option<String>),
}

impl fmt::Debug for SecretField<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind.fmt(f)
    }
}

impl SecretField<'_> {
    /// Returns the field's text, or `None` if it is optional and absent.
    pub fn value(&mut self) -> Option<&mut String> {
        match &mut self.slot {
            Slot::Plain(value) => Some(value),
            Slot::Optional(value) => value.as_mut(),
        }
    }

    /// Removes the secret, and returns whether there was one. An optional key stays as an empty text,
    /// which tells the reader that it exists. An optional password does not, because there an empty
    /// text means that it was erased.
    fn hide(mut self) -> bool {
        let had_secret = self.value().is_some_and(|v| !std::mem::take(v).is_empty());
        if let (Slot::Optional(value), Secret::Password) = (self.slot, self.kind) {
            *value = None;
        }
        had_secret
    }
}

/// A policy document, or a part of one, that can hold secrets.
pub trait Secrets {
    /// Calls `visit` with every secret field in and below this message, including empty ones.
    fn visit_secrets(&mut self, visit: &mut dyn FnMut(SecretField<'_>));

    /// Removes the secrets of these kinds, and returns whether there were any.
    fn hide(&mut self, kinds: &[Secret]) -> bool {
        let mut had_any = false;
        self.visit_secrets(&mut |field| had_any |= kinds.contains(&field.kind) && field.hide());
        had_any
    }
}

include!(concat!(env!("OUT_DIR"), "/secrets.rs"));
