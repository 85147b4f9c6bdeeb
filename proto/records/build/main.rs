//! Compiles `proto/sealane/v1/*.proto` with protox, so `protoc` is not needed. It generates the
//! messages, and the tables that the options of `options.proto` describe.
mod access;
mod debug;
mod options;
mod secrets;
mod versions;

use protox::Compiler;
use std::{env, error::Error, fs, path::PathBuf};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The files that only define the options.
const OPTION_FILES: [&str; 2] = ["sealane/v1/options.proto", "google/protobuf/descriptor.proto"];

const PROTOS: &[&str] = &[
    "common",
    "idempotency",
    "queue",
    "policy",
    "admin",
    "cluster",
    "state",
    "backup",
    "history",
    "search",
    "traffic",
    "capacity",
    "books",
    "transport",
    "evidence",
    "certified",
    "pickup",
    "letter",
    "cluster_admin",
    "throttle",
    "suppression",
    "learnt_keys",
    "encryption",
    "webhooks",
    "pki",
    "acme",
    "events",
    "clock",
    "relay_health",
    "monitoring",
    "brakes",
];

fn main() -> Result<()> {
    // Read the variable at run time, not with `env!`, because two clones may share a target folder.
    let root = format!("{}/..", env::var("CARGO_MANIFEST_DIR")?);
    println!("cargo::rerun-if-changed={root}/sealane/v1");
    let files = PROTOS.iter().map(|p| format!("{root}/sealane/v1/{p}.proto"));
    let mut compiler = Compiler::new([&root])?;
    compiler.include_source_info(true).include_imports(true).open_files(files)?;

    let pool = compiler.descriptor_pool();
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("access.rs"), access::generate(&pool)?)?;
    fs::write(out.join("debug.rs"), debug::generate(&pool)?)?;
    fs::write(out.join("secrets.rs"), secrets::generate(&pool)?)?;
    fs::write(out.join("versions.rs"), versions::generate(&pool)?)?;

    let mut descriptors = compiler.file_descriptor_set();
    descriptors.file.retain(|file| !OPTION_FILES.contains(&file.name()));
    for file in &mut descriptors.file {
        file.dependency.retain(|name| !OPTION_FILES.contains(&name.as_str()));
    }
    let path = out.join("descriptors.bin");
    fs::write(&path, prost::Message::encode_to_vec(&descriptors))?;
    // The build of `sealane-wire` generates the services from it.
    println!("cargo::metadata=descriptors={}", path.display());
    prost_build::Config::new()
        .bytes(["."])
        // Box the largest and rarest variants, to keep `CommandReply` small.
        .boxed(".sealane.v1.RecipientRecord.pending")
        .boxed(".sealane.v1.CommandReply.result.restore")
        .boxed(".sealane.v1.CommandReply.result.policy")
        .boxed(".sealane.v1.CommandReply.result.certified")
        .boxed(".sealane.v1.CommandReply.result.pickup")
        .boxed(".sealane.v1.Command.op.pickup")
        .boxed(".sealane.v1.CommandReply.result.acme")
        .boxed(".sealane.v1.CommandReply.result.refresh_token")
        .boxed(".sealane.v1.Command.op.acme")
        .boxed(".sealane.v1.Command.op.brake")
        .boxed(".sealane.v1.Command.op.learnt_key")
        .boxed(".sealane.v1.Command.op.put_observation")
        .boxed(".sealane.v1.ProtectionDocument.learning")
        .boxed(".sealane.v1.ProtectionDocument.answers")
        .boxed(".sealane.v1.SubmitterDocument.tenant")
        .boxed(".sealane.v1.AddReportDataOp.received_dmarc")
        .boxed(".sealane.v1.TakeTlsReportReply.report")
        .boxed(".sealane.v1.RestoreClusterOp.acme")
        .boxed(".sealane.v1.RestoreClusterOp.caveats")
        .boxed(".sealane.v1.RestoreRecord.caveats")
        .boxed(".sealane.v1.DomainDocument.mta_sts")
        .boxed(".sealane.v1.DomainDocument.letters")
        // Most mail has none of these, and then pays for a pointer only.
        .boxed(".sealane.v1.Envelope.flow")
        .boxed(".sealane.v1.Envelope.plan")
        .boxed(".sealane.v1.Envelope.letter")
        .boxed(".sealane.v1.Reply.letter")
        .boxed(".sealane.v1.Reply.handling")
        .boxed(".sealane.v1.Handling.decryption")
        .boxed(".sealane.v1.CertifiedRecord.letter")
        .boxed(".sealane.v1.PickupRecord.letter")
        .boxed(".sealane.v1.PickupReply.letter")
        .boxed(".sealane.v1.PickupOp.step.keep")
        .boxed(".sealane.v1.Enqueue.idempotency_key")
        .boxed(".sealane.v1.EnqueueOp.idempotency_key")
        .boxed(".sealane.v1.EntryRecord.manifest")
        .boxed(".sealane.v1.EntryRecord.flow")
        .boxed(".sealane.v1.EntryRecord.labels")
        .boxed(".sealane.v1.EntryRecord.backup")
        .boxed(".sealane.v1.EventMail.labels")
        .boxed(".sealane.v1.EventMail.letter")
        .boxed(".sealane.v1.Lease.flow")
        .boxed(".sealane.v1.Lease.plan")
        .boxed(".sealane.v1.Lease.arrival")
        .boxed(".sealane.v1.MessageHistoryReply.refusal")
        .boxed(".sealane.v1.FoundMessages.refusal")
        .skip_debug(debug::redacted(&pool).map(|message| format!(".{}", message.full_name())))
        .compile_fds(descriptors)?;
    Ok(())
}
