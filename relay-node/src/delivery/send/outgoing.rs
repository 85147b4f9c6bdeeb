//! The encoder for DATA content: it prepends signatures, optionally re-encodes to 7 bits, and
//! applies dot-stuffing.
use bytes::{Bytes, BytesMut};
use sealane_runtime::blocking;
use sealane_seven_bit::{Converter, Plan};
use sealane_smtp::client::DotStuffer;

/// The number of content bytes per write. This much fits in the processor's cache, and needs little
/// memory even if re-encoding expands it.
pub(crate) const WRITE_BYTES: usize = 128 << 10;

#[derive(Debug)]
pub(crate) struct Outgoing {
    /// The header fields to prepend. This is empty once they have been written.
    fields: Bytes,
    converter: Option<Converter>,
    converted: Vec<u8>,
    stuffer: DotStuffer,
}

impl Outgoing {
    /// Creates an encoder that first writes `fields`. Without a `plan`, the content is not
    /// re-encoded.
    pub(crate) fn new(fields: &Bytes, plan: Option<&Plan>) -> Self {
        Self {
            fields: fields.clone(),
            converter: plan.cloned().map(Converter::new),
            converted: Vec::new(),
            stuffer: DotStuffer::default(),
        }
    }

    /// Encodes the next bytes of the content, and appends them to `out`.
    pub(crate) fn push(&mut self, bytes: &[u8], out: &mut BytesMut) {
        let fields = std::mem::take(&mut self.fields);
        self.stuffer.stuff(&fields, out);
        let Some(converter) = &mut self.converter else {
            return self.stuffer.stuff(bytes, out);
        };
        blocking::if_large(bytes.len(), || converter.push(bytes, &mut self.converted));
        self.stuffer.stuff(&self.converted, out);
        self.converted.clear();
    }

    /// Appends any buffered output and the final dot.
    pub(crate) fn finish(&mut self, out: &mut BytesMut) {
        if let Some(converter) = &mut self.converter {
            converter.finish(&mut self.converted);
            self.stuffer.stuff(&self.converted, out);
        }
        self.stuffer.finish(out);
    }
}
