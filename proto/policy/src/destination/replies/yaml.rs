//! The YAML form of a rule for replies.
use crate::yaml::words::Words;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use sealane_records::v1;
use sealane_types::classifier::{Bounce, Cause, Scope};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct YamlReplyRule {
    /// What the reply answers: `connect` (the greeting, EHLO, STARTTLS or AUTH), `mail`, `rcpt`,
    /// `data` or `end-of-data`. A late bounce has the stage `unknown`. See
    /// docs/suppression.md#late-bounces-and-complaints.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    stage: Words,
    /// The reply code, such as `550`, `55x` or `4xx`. `none` matches a late bounce that quotes no
    /// reply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<Codes>,
    /// The enhanced status, such as `5.1.1` or `4.7.x`, or `none`.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    status: Words,
    /// Phrases of up to 100 ASCII characters, in any letter case. They match whole words, unless
    /// `*` at the start or end allows further letters. One of them must occur.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    words: Words,
    /// Phrases of which none may occur.
    #[serde(default, skip_serializing_if = "Words::is_empty")]
    unless: Words,
    /// Why the attempt failed. See docs/replies.md#causes.
    #[schemars(schema_with = "causes")]
    cause: String,
    /// Which mail is paused. `recipient` pauses nothing. Default: `recipient`. See
    /// docs/replies.md#scopes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "scopes")]
    scope: Option<String>,
    /// `transient`, `permanent`, or `suppress`, which is permanent and also suppresses the address.
    /// The last two need the scope `recipient`. The default is `permanent` for `unknown-recipient`
    /// with that scope, and otherwise `transient`. See docs/suppression.md.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bounces")]
    bounce: Option<String>,
}

fn causes(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "enum": Cause::NAMES })
}

fn scopes(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "enum": Scope::NAMES })
}

fn bounces(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "enum": Bounce::NAMES })
}

/// One code or a list of codes. Unlike [`Words`], a single value may be a number.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a reply code such as 550 or 4xx, or a list of them")]
enum Codes {
    One(Code),
    List(Vec<Code>),
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Code {
    Number(u32),
    Pattern(String),
}

impl YamlReplyRule {
    pub(crate) fn into_wire(self) -> v1::ReplyRule {
        let codes = match self.code {
            None => Vec::new(),
            Some(Codes::One(code)) => vec![code],
            Some(Codes::List(codes)) => codes,
        };
        let codes = codes.into_iter().map(|code| match code {
            Code::Number(number) => number.to_string(),
            Code::Pattern(pattern) => pattern,
        });
        let scope = self.scope.unwrap_or_else(|| Scope::Recipient.name().into());
        let is_unknown = self.cause == Cause::UnknownRecipient.name();
        let default_bounce =
            if is_unknown && scope == Scope::Recipient.name() { Bounce::Permanent } else { Bounce::Transient };
        v1::ReplyRule {
            stages: stored(self.stage),
            codes: stored(codes.collect()),
            statuses: stored(self.status),
            words: stored(self.words),
            unless: stored(self.unless),
            cause: self.cause,
            scope,
            bounce: self.bounce.unwrap_or_else(|| default_bounce.name().into()),
        }
    }

    pub(crate) fn readable(rule: &v1::ReplyRule) -> Self {
        let code = |text: &String| match text.parse() {
            Ok(number) => Code::Number(number),
            Err(_) => Code::Pattern(text.clone()),
        };
        let codes: Vec<Code> = rule.codes.iter().map(code).collect();
        Self {
            stage: Words::of(&rule.stages),
            code: (!codes.is_empty()).then_some(Codes::List(codes)),
            status: Words::of(&rule.statuses),
            words: Words::of(&rule.words),
            unless: Words::of(&rule.unless),
            cause: rule.cause.clone(),
            scope: Some(rule.scope.clone()),
            bounce: Some(rule.bounce.clone()),
        }
    }
}

/// Converts a list to its stored form: lower case, with single spaces.
fn stored(given: Words) -> Vec<String> {
    let one = |text: String| {
        let words: Vec<&str> = text.split_whitespace().collect();
        words.join(" ").to_ascii_lowercase()
    };
    given.into_texts().into_iter().map(one).collect()
}
