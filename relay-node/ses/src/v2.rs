//! The JSON bodies of version 2. An unknown member is refused, so that neither a misspelt
//! `BccAddresses` nor a later feature of SES is silently ignored.
use crate::{
    Error, Label, Reason, SuppressionCall,
    request::{self, MAX_ITEMS, SendRequest, base64},
    suppression,
};
use serde::{
    Deserialize, Deserializer,
    de::{self, IgnoredAny, SeqAccess, Visitor},
};
use std::{borrow::Cow, fmt, marker::PhantomData};

pub(crate) fn send_email(body: &[u8]) -> Result<SendRequest, Error> {
    let request: SendEmail<'_> = parse(body)?;
    refuse("Content.Template", request.content.template)?;
    refuse("ListManagementOptions", request.list_management_options)?;
    refuse("ConfigurationOverrides", request.configuration_overrides)?;
    refuse("TenantName", request.tenant_name)?;
    refuse("EndpointId", request.endpoint_id)?;
    let content = match (request.content.raw, request.content.simple) {
        (Some(raw), None) => request::Content::Raw(base64("Content.Raw.Data", &raw.data)?),
        (None, Some(simple)) => request::Content::Simple(simple.decode()?),
        _ => return Err(Error::invalid("Content", "needs either Raw or Simple")),
    };
    let destination = request.destination.unwrap_or_default();
    Ok(SendRequest {
        from: request.from_email_address,
        bounces_to: request.feedback_forwarding_email_address,
        to: items(destination.to),
        cc: items(destination.cc),
        bcc: items(destination.bcc),
        reply_to: items(request.reply_to_addresses),
        tags: items(request.email_tags),
        configuration_set: request.configuration_set_name,
        content,
    })
}

pub(crate) fn put_suppressed_destination(body: &[u8]) -> Result<SuppressionCall, Error> {
    let request: PutSuppressedDestination = parse(body)?;
    refuse("TenantName", request.tenant_name)?;
    let address = suppression::address(&request.email_address)?;
    let reason = Reason::parse(&request.reason)?;
    Ok(SuppressionCall::Put(address, reason))
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Error> {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    let parsed = serde_json::from_slice(body);
    parsed.map_err(|e| Error::invalid("The JSON body is invalid:", &e.to_string()))
}

fn refuse(name: &str, value: Option<IgnoredAny>) -> Result<(), Error> {
    value.map_or(Ok(()), |_| Err(Error::unsupported(name)))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct SendEmail<'a> {
    from_email_address: Option<String>,
    feedback_forwarding_email_address: Option<String>,
    destination: Option<Destination>,
    reply_to_addresses: Option<List<String>>,
    #[serde(borrow)]
    content: Content<'a>,
    email_tags: Option<List<Label>>,
    configuration_set_name: Option<String>,
    list_management_options: Option<IgnoredAny>,
    configuration_overrides: Option<IgnoredAny>,
    tenant_name: Option<IgnoredAny>,
    endpoint_id: Option<IgnoredAny>,
    // These two have no effect, because the policy decides who may send as whom.
    #[serde(rename = "FromEmailAddressIdentityArn")]
    _from_identity: Option<IgnoredAny>,
    #[serde(rename = "FeedbackForwardingEmailAddressIdentityArn")]
    _feedback_identity: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Destination {
    #[serde(rename = "ToAddresses")]
    to: Option<List<String>>,
    #[serde(rename = "CcAddresses")]
    cc: Option<List<String>>,
    #[serde(rename = "BccAddresses")]
    bcc: Option<List<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Content<'a> {
    #[serde(borrow)]
    raw: Option<Raw<'a>>,
    #[serde(borrow)]
    simple: Option<Simple<'a>>,
    template: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Raw<'a> {
    #[serde(borrow)]
    data: Cow<'a, str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Simple<'a> {
    subject: Text,
    body: Body,
    headers: Option<List<Label>>,
    #[serde(borrow)]
    attachments: Option<List<Attachment<'a>>>,
}

impl Simple<'_> {
    fn decode(self) -> Result<request::Simple, Error> {
        let attachments = items(self.attachments).into_iter().map(Attachment::decode);
        Ok(request::Simple {
            subject: self.subject.data,
            text: self.body.text.map(|text| text.data),
            html: self.body.html.map(|html| html.data),
            headers: items(self.headers),
            attachments: attachments.collect::<Result<_, _>>()?,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Body {
    text: Option<Text>,
    html: Option<Text>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Text {
    data: String,
    /// JSON text is Unicode, and is always sent as UTF-8.
    #[serde(rename = "Charset")]
    _charset: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Attachment<'a> {
    #[serde(borrow)]
    raw_content: Cow<'a, str>,
    file_name: String,
    content_disposition: Option<String>,
    content_type: Option<String>,
    content_id: Option<String>,
    content_description: Option<String>,
    /// Only Base64 preserves every file, so the client's choice has no effect.
    #[serde(rename = "ContentTransferEncoding")]
    _encoding: Option<IgnoredAny>,
}

impl Attachment<'_> {
    fn decode(self) -> Result<request::Attachment, Error> {
        let disposition = self.content_disposition.as_deref().unwrap_or("ATTACHMENT");
        let is_inline = disposition.eq_ignore_ascii_case("INLINE");
        if !is_inline && !disposition.eq_ignore_ascii_case("ATTACHMENT") {
            let problem = "must be ATTACHMENT or INLINE";
            return Err(Error::invalid("ContentDisposition", problem));
        }
        Ok(request::Attachment {
            content: base64("RawContent", &self.raw_content)?,
            file_name: self.file_name,
            is_inline,
            content_type: self.content_type,
            content_id: self.content_id,
            description: self.content_description,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct PutSuppressedDestination {
    email_address: String,
    reason: String,
    tenant_name: Option<IgnoredAny>,
}

/// An array of at most [`MAX_ITEMS`]. Without a limit, empty items would take many times the memory
/// that was reserved for their JSON.
struct List<T>(Vec<T>);

fn items<T>(list: Option<List<T>>) -> Vec<T> {
    list.map(|list| list.0).unwrap_or_default()
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = List<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array of at most {MAX_ITEMS} items")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<List<T>, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = array.next_element::<T>()? {
            if list.len() == MAX_ITEMS {
                return Err(de::Error::invalid_length(MAX_ITEMS + 1, &self));
            }
            list.push(item);
        }
        Ok(List(list))
    }
}
