//! Content on its way out: signed, in lines of 7 bits where that is wanted, then dot-stuffed.
use bytes::{Bytes, BytesMut};
use sealane_runtime::blocking;
use sealane_seven_bit::{Converter, Plan};
use sealane_smtp::client::DotStuffer;

/// Octets of content for one write. So few stay in the processor's cache, and take little memory
/// where a conversion makes them longer.
pub(super) const STEP: usize = 128 << 10;

#[derive(Debug)]
pub(super) struct Outgoing {
    /// Fields that go before the content, until they are gone.
    fields: Bytes,
    converter: Option<Converter>,
    converted: Vec<u8>,
    stuffer: DotStuffer,
}

impl Outgoing {
    /// Behind these fields. Without a plan the content goes out as it is.
    pub(super) fn new(fields: &Bytes, plan: Option<&Plan>) -> Self {
        Self {
            fields: fields.clone(),
            converter: plan.cloned().map(Converter::new),
            converted: Vec::new(),
            stuffer: DotStuffer::default(),
        }
    }

    /// Appends the next octets of the content to what is sent.
    pub(super) fn push(&mut self, octets: &[u8], out: &mut BytesMut) {
        let fields = std::mem::take(&mut self.fields);
        self.stuffer.stuff(&fields, out);
        let Some(converter) = &mut self.converter else {
            return self.stuffer.stuff(octets, out);
        };
        blocking::if_large(octets.len(), || converter.push(octets, &mut self.converted));
        self.stuffer.stuff(&self.converted, out);
        self.converted.clear();
    }

    /// Appends the rest and the final dot.
    pub(super) fn finish(&mut self, out: &mut BytesMut) {
        if let Some(converter) = &mut self.converter {
            converter.finish(&mut self.converted);
            self.stuffer.stuff(&self.converted, out);
        }
        self.stuffer.finish(out);
    }
}
