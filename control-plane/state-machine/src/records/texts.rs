//! The free texts of stored records, in which a sender or a remote host may have named anybody.
//!
//! `message forget` names a text by its place in one of these lists. Replicas must agree on them, so a
//! change needs a new cluster version.
use sealane_records::v1;

/// What stands in place of a removed text. It has to contain an address, as the text did. The logged
/// outcomes of a message with several recipients omit such a reply, and so can still be written
/// again. A bounce with such a reply also does not suppress the other recipients.
pub(crate) const REMOVED: &str = "(removed, because it named somebody@forgotten.invalid)";

fn of_labels(labels: Option<&mut v1::MessageLabels>) -> impl Iterator<Item = &mut String> {
    labels.into_iter().flat_map(|labels| {
        let named = labels.tags.iter_mut().chain(&mut labels.fields);
        let addresses = labels.from.iter_mut().chain(&mut labels.to);
        named.map(|label| &mut label.value).chain(addresses)
    })
}

pub(crate) fn of_reply(reply: Option<&mut v1::Reply>) -> impl Iterator<Item = &mut String> {
    let reply = reply.into_iter();
    reply.flat_map(|reply| {
        let steps = reply.letter.iter_mut().flat_map(|letter| &mut letter.steps);
        let quoted = steps.filter_map(|step| Some(&mut step.reply.as_mut()?.text));
        let of_handling = reply.handling.iter_mut().flat_map(|handling| {
            let decryption = handling.decryption.iter_mut().flat_map(|decryption| of_decryption(decryption));
            decryption.chain([&mut handling.learning])
        });
        [&mut reply.text, &mut reply.quarantine].into_iter().chain(quoted).chain(of_handling)
    })
}

fn of_decryption(decryption: &mut v1::Decryption) -> impl Iterator<Item = &mut String> {
    let verdicts = decryption.verdicts.iter_mut().flat_map(|c| [&mut c.about, &mut c.reason]);
    let content = decryption.content.iter_mut().flat_map(|c| [&mut c.signer, &mut c.reason]);
    verdicts.chain(content).chain([&mut decryption.overruled])
}

/// Returns the texts of a message or a refusal, apart from its replies.
pub(crate) fn of_mail<'a>(
    envelope: Option<&'a mut v1::Envelope>,
    entry: Option<&'a mut v1::EntryRecord>,
) -> Vec<&'a mut String> {
    let mut texts = Vec::new();
    if let Some(envelope) = envelope {
        texts.push(&mut envelope.envid);
        texts.extend(envelope.flow.as_deref_mut().map(|flow| &mut flow.author));
    }
    let Some(entry) = entry else {
        return texts;
    };
    texts.extend([&mut entry.subject, &mut entry.hold]);
    for check in &mut entry.checks {
        texts.extend([&mut check.about, &mut check.reason]);
    }
    for check in &mut entry.content {
        texts.extend([&mut check.signer, &mut check.reason]);
    }
    if let Some(manifest) = entry.manifest.as_deref_mut() {
        texts.push(&mut manifest.subject);
        texts.extend(manifest.attachments.iter_mut().map(|file| &mut file.name));
    }
    texts.extend(of_labels(entry.labels.as_deref_mut()));
    // Anybody can write any From field, so it is a mention, and gives no claim to the record.
    texts.extend(Some(&mut entry.author).filter(|author| !author.is_empty()));
    texts
}

pub(crate) fn of_event(event: &mut v1::Event) -> Vec<&mut String> {
    let labels = event.mail.as_mut().and_then(|mail| mail.labels.as_deref_mut());
    let reply = of_reply(event.reply.as_mut());
    reply.chain(of_labels(labels)).collect()
}

/// Returns the numbers of the texts for which `is_wanted` holds.
pub(crate) fn numbers(texts: Vec<&mut String>, is_wanted: impl Fn(&str) -> bool) -> Vec<u32> {
    let wanted = (0..).zip(texts).filter(|(_, text)| is_wanted(text));
    wanted.map(|(number, _)| number).collect()
}

/// Replaces the texts with these numbers by [`REMOVED`].
pub(crate) fn remove(mut texts: Vec<&mut String>, numbers: &[u32]) {
    for number in numbers {
        if let Some(text) = texts.get_mut(*number as usize) {
            REMOVED.clone_into(text);
        }
    }
}
