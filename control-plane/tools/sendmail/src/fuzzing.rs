//! Fuzz targets for what every account can send to the spool's socket. Each panics if a rule is broken.
use crate::{
    compose::{self, Site, Stamp},
    config::Config,
    envelope::{SpoolId, Uid, User},
    protocol::{self, FrameLimits, MAX_HEAD_BYTES, Request},
};
use sealane_message::{Fields, address};
use sealane_types::Mailbox;
use std::{
    path::Path,
    pin::pin,
    sync::LazyLock,
    task::{Context, Poll, Waker},
};

static CONFIGS: LazyLock<[Config; 2]> = LazyLock::new(|| {
    [false, true].map(|rewrites| {
        let text = format!("relays: [mx]\ndomain: a.example\nrewriteSenders: {rewrites}");
        Config::parse(text.as_bytes()).expect("the configuration is valid")
    })
});

/// Reads bytes as a frame, and composes its message. The account must remain the only sender and author.
pub fn request(mut frame: &[u8]) {
    let limits = FrameLimits { head: MAX_HEAD_BYTES, content: MAX_HEAD_BYTES };
    let read = pin!(protocol::read(&mut frame, limits)).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(Ok((Request::Send(call), input))) = read else {
        return;
    };
    let user = User { uid: Uid(1000), name: "ann".to_owned() };
    let stamp = Stamp { id: SpoolId(1), time: jiff::Timestamp::UNIX_EPOCH };
    let read = |_: &Path| Ok("root: it@far.example, ann # night\n".to_owned());
    for config in &*CONFIGS {
        let site = Site { config, names: &["web1".to_owned()], read: &read };
        let Ok(composed) = compose::compose(&site, stamp, &user, &call, &input) else {
            continue;
        };
        let message = composed.message;
        assert!(message.envelope.pending.iter().all(|recipient| Mailbox::parse(recipient).is_ok()));
        let is_own = |address: &str| {
            let address = address.to_ascii_lowercase();
            address.trim_end_matches('.').ends_with("@a.example")
                && (address.starts_with("ann@") || address.starts_with("ann+"))
        };
        assert!(message.envelope.sender.is_empty() || is_own(&message.envelope.sender));
        let authors =
            Vec::from_iter(Fields::new(&message.content).filter_map(|field| field.value_if_resembles("From")));
        assert_eq!(authors.len(), 1);
        for author in address::recover(&String::from_utf8_lossy(&sealane_message::unfold(authors[0]))) {
            assert!(is_own(&author.to_string()), "{author}");
        }
    }
}

/// Like [`request`], but makes the frame from a first line, which is the head, and the rest. So mutations of a message
/// do not end at its length.
pub fn call(input: &[u8]) {
    let (head, content) = input.split_at(input.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1));
    let length = |part: &[u8]| u32::try_from(part.len()).unwrap_or(0).to_be_bytes();
    request(&[&protocol::MAGIC[..], &length(head), &length(content), head, content].concat());
}
