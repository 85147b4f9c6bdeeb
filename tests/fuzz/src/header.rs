//! Targets for the header reader and the address parser of `sealane-message`.
use sealane_message::{Edits, Event, Header, HeaderBuffer, Limits, Scanner, address};

pub(crate) const ADDRESS_LISTS: &[&[u8]] = &[
    b"Ann (the (first)) <ann@a.example>, \"b \\\" c\"@b.example., Lee, Bob <bob@[192.0.2.1]>",
    b"Team: <@route.example,@other.example:a.b@c.example>, j\xc3\xbcrgen@d.example;, Nobody:;",
    b"Doe, Pat <pat@a.example>, root # night\n \"|/bin/post -a, b\", :include:/list, Lee (sales <kim@b.example>",
];

/// The streaming readers find the same fields and the same body as the reader of whole messages.
pub(crate) fn readers(message: &[u8]) {
    let header = Header::parse(message);
    let names: Vec<_> = header.fields().map(|field| field.name().to_vec()).collect();

    let mut scanner = Scanner::default();
    let mut buffer = HeaderBuffer::new(Limits::DEFAULT);
    let mut streamed_names = Vec::new();
    let mut body = Vec::new();
    let mut visit = |event: Event<'_>| {
        if let Event::Name(name) = event {
            streamed_names.push(name.to_vec());
        }
    };
    for chunk in message.chunks(7) {
        let rest = scanner.push(chunk, &mut visit);
        assert!(buffer.push(chunk).ok().is_none_or(|other| other == rest));
        body.extend_from_slice(rest);
    }
    scanner.finish(&mut visit);
    assert_eq!(streamed_names, names);
    assert_eq!(body, header.body());
}

/// Removing a field leaves the body as it is, and no field of that name.
pub(crate) fn edits(message: &[u8]) {
    let edited = Edits::default().remove("From").apply(message);
    let after = Header::parse(&edited);
    assert!(after.first("From").is_none());
    assert_eq!(after.body(), Header::parse(message).body());
}

/// A mailbox that was read from a list is read the same when it stands alone.
pub(crate) fn address_list(input: &[u8]) {
    let value = &*String::from_utf8_lossy(input);
    for mailbox in address::parse(value).into_iter().flat_map(|list| list.mailboxes) {
        let again = address::parse(&format!("<{mailbox}>")).unwrap();
        assert_eq!(again.mailboxes, [mailbox]);
    }
    address::recover(value);
    address::mentioned_domains(value).for_each(drop);
}

/// The entries of a list are parts of it that do not overlap, and a recipient is read the same when it stands alone.
pub(crate) fn recipients(input: &[u8]) {
    use address::{EntryKind, Source};
    let list = &*String::from_utf8_lossy(input);
    for source in [Source::Arguments, Source::Alias, Source::Header(&|_| None)] {
        let mut end = 0;
        for entry in address::recipients(list, source) {
            assert!(entry.offset >= end && list[entry.offset..].starts_with(entry.text), "{entry:?}");
            end = entry.offset + entry.text.len();
            if entry.kind == EntryKind::Recipient && !matches!(source, Source::Alias) {
                let again = address::recipients(entry.text, source);
                assert!(matches!(&again[..], [one] if (one.kind, one.text) == (entry.kind, entry.text)), "{entry:?}");
            }
        }
    }
}
