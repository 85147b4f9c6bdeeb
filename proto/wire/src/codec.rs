//! How messages become octets: as tonic does it, but into a buffer that is long enough from the
//! start.
//!
//! A buffer that grows copies what it has each time, and entries of the log with mail are long.
use prost::Message;
use std::marker::PhantomData;
use tonic::{
    Status,
    codec::{BufferSettings, Codec, EncodeBuf, Encoder},
};
use tonic_prost::ProstDecoder;

/// For messages of type `T` out and `U` in.
#[derive(Debug)]
pub struct LongCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for LongCodec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for LongCodec<T, U>
where
    T: Message + 'static,
    U: Message + Default + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = LongEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        LongEncoder(PhantomData)
    }
    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::default())
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub struct LongEncoder<T>(PhantomData<T>);

impl<T: Message> Encoder for LongEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.encoded_len());
        item.encode(buffer)
            .map_err(|e| Status::internal(e.to_string()))
    }
}
