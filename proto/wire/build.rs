//! Generates the gRPC services, using the message types that `sealane-records` has compiled.
use std::error::Error;
use tonic_prost_build::FileDescriptorSet;

fn main() -> Result<(), Box<dyn Error>> {
    // The build script of `sealane-records` exports this path.
    let path = std::env::var("DEP_SEALANE_RECORDS_DESCRIPTORS")?;
    println!("cargo::rerun-if-changed={path}");
    let descriptors: FileDescriptorSet = prost::Message::decode(&*std::fs::read(path)?)?;
    tonic_prost_build::configure()
        .codec_path("crate::codec::ReservingCodec")
        .extern_path(".sealane.v1", "::sealane_records::v1")
        .compile_fds(descriptors)?;
    Ok(())
}
