//! Records the subject and the attachments of a message for its proof, if the domain of the sender or
//! of a recipient has `proofManifest`.
use super::check::{Check, Context, Message, Needs, Verdict};
use crate::accept::Refused;
use bytes::Bytes;
use sealane_content::{Attachment, Manifest};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1;

#[derive(Debug, Default)]
pub(super) struct RecordManifest {
    is_wanted: bool,
    /// The manifest without attachments, for a message that turns out not to fit in memory.
    of_header: Option<Box<v1::Manifest>>,
}

impl Check for RecordManifest {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        self.is_wanted = cx.envelope.draft.manifest_keeper().is_some();
        // A record is no reason to refuse or defer a message that is large or slow.
        if self.is_wanted { Needs::BodyIfItFits } else { Needs::Envelope }
    }

    async fn header(&mut self, _: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        if self.is_wanted {
            self.of_header = Some(Box::pin(read(staged.clone(), Manifest::of_header)).await?);
        }
        Ok(Verdict::Accept)
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        message.entry.manifest = self.of_header.take();
        if self.is_wanted
            && let Some(staged) = &message.staged
        {
            // Decoding takes memory outside the budget, so few messages do it at a time.
            let _permit = cx.acceptor.trust.permit().await;
            let manifest = Box::pin(read(staged.bytes.clone(), Manifest::of)).await?;
            message.entry.manifest = Some(manifest);
        }
        Ok(Verdict::Accept)
    }
}

/// Parses `content` on a blocking thread, and returns the manifest as the entry record stores it.
async fn read(content: Bytes, parse: fn(&[u8]) -> Manifest) -> Result<Box<v1::Manifest>, Refused> {
    let manifest = blocking::run(move || parse(&content)).await;
    let manifest = manifest.map_err(|_| Refused::unchecked())?;
    let attachment = |a: Attachment| v1::ManifestAttachment { name: a.name, size: a.size, sha256: a.sha256.into() };
    Ok(Box::new(v1::Manifest {
        subject: manifest.subject,
        attachments: manifest.attachments.into_iter().map(attachment).collect(),
        incomplete: !manifest.is_complete,
    }))
}
