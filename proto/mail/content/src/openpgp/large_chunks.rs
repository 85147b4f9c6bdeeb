//! GnuPG's OCB packet with chunks above 4 MiB, as `gpg --chunk-size 27` writes it.
//!
//! rPGP's reader has no value for such a size. It still parses the header and decrypts each chunk.
use pgp::{bytes::BytesMut, crypto::aead::ChunkSize, packet::GnupgAeadDataConfig, types::Tag};

/// The version, cipher, mode and chunk size, and the 15 bytes of the initialization vector.
const HEADER_BYTES: usize = 19;
const TAG_BYTES: usize = 16;

/// The header of such a packet.
pub(super) struct LargeChunks {
    /// The header as rPGP read it, with another chunk size.
    pub(super) config: GnupgAeadDataConfig,
    /// The start of the associated data: the packet type and the first four bytes of the header.
    prefix: [u8; 5],
    /// The bytes of a full chunk with its authentication tag.
    chunk_bytes: usize,
}

impl LargeChunks {
    /// Takes the header from `body`, unless it is damaged or rPGP supports its chunk size.
    pub(super) fn read_header(body: &mut &[u8]) -> Option<Self> {
        let (header, rest) = body.split_first_chunk::<HEADER_BYTES>()?;
        let [version, cipher, mode, size, iv @ ..] = *header;
        let supported = u8::from(ChunkSize::C4MiB);
        (size > supported).then_some(())?;
        let header = [&[version, cipher, mode, supported][..], &iv].concat();
        let config = GnupgAeadDataConfig::try_from_reader(&*header).ok()?;
        let chunk_bytes = 1usize.checked_shl(u32::from(size) + 6)? + TAG_BYTES;
        *body = rest;
        Some(Self { config, prefix: [Tag::GnupgAeadData.encode(), version, cipher, mode, size], chunk_bytes })
    }

    /// Returns the plaintext only after all of it has been authenticated.
    pub(super) fn decrypt(&self, key: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>> {
        let (chunks, final_tag) = ciphertext.split_last_chunk::<TAG_BYTES>()?;
        let mut plaintext = Vec::new();
        let mut index = 0;
        for chunk in chunks.chunks(self.chunk_bytes) {
            plaintext.extend_from_slice(&self.decrypt_chunk(key, index, &[], chunk)?);
            index += 1;
        }
        // The final tag covers the total length, so that no chunk can be cut off.
        let total = u64::try_from(plaintext.len()).ok()?.to_be_bytes();
        self.decrypt_chunk(key, index, &total, final_tag)?;
        Some(plaintext)
    }

    fn decrypt_chunk(&self, key: &[u8], index: u64, total: &[u8], chunk: &[u8]) -> Option<BytesMut> {
        let GnupgAeadDataConfig { sym_alg, aead, iv, .. } = &self.config;
        let index = index.to_be_bytes();
        let mut nonce = iv.to_vec();
        for (byte, of_index) in nonce.last_chunk_mut::<8>()?.iter_mut().zip(index) {
            *byte ^= of_index;
        }
        let associated_data = [&self.prefix[..], &index, total].concat();
        let mut buffer = BytesMut::from(chunk);
        aead.decrypt_in_place(sym_alg, key, &nonce, &associated_data, &mut buffer).ok()?;
        Some(buffer)
    }
}
