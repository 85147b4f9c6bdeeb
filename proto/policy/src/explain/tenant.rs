//! Explains the two steps in which a relay accepts the mail of a tenant.
use super::{Client, Explanation, Given, Question, Refusal, access, admission};
use crate::{PolicySnapshot, ProviderClient, TenantFields, TenantOrigin};

/// Returns the tenant that the client and the header prove.
pub(super) fn identify<'a>(policy: &'a PolicySnapshot, question: &Question, given: &Given<'_>) -> Option<&'a str> {
    let client = ProviderClient {
        names: given.certificate.as_ref().map_or(&[], |shown| &shown.names),
        address: question.client,
    };
    policy.tenants().identify(client, &TenantFields::of(&given.message))
}

/// Returns who has written the message of `tenant`. If the question names the submitter, the provider's stamps go
/// without saying.
pub(super) fn origin(
    policy: &PolicySnapshot,
    tenant: &str,
    question: &Question,
    given: &Given<'_>,
) -> Option<TenantOrigin> {
    let mut fields = TenantFields::of(&given.message);
    if question.user.is_some() {
        fields.assume_written_there();
    }
    fields.assume_author(question.author.as_ref().or(question.from.mailbox()));
    policy.tenant_origin(tenant, &question.from, &fields)
}

/// Explains RCPT TO, at which the tenant is not known yet.
pub(super) fn before_header(
    policy: &PolicySnapshot,
    question: &Question,
    tenant: Client<'_>,
    given: &Given<'_>,
    out: &mut Explanation,
) -> Result<(), Refusal> {
    if policy.is_provisional(&question.to) {
        return Ok(());
    }
    let client = Client { submitter: None, ..tenant };
    let named = admission::recipient(policy, question, None, client, out)?.named;
    let behind = policy.domains().addresses_behind(&named);
    let facts = access::facts(question, client, given, &named, &behind);
    access::at_rcpt(policy, question, given, &facts, out)?;
    admission::verification(policy, client, given, &named, out)
}
