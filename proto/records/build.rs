//! Compiles the messages of `proto/sealane/v1/*.proto` with protox, so `protoc` is not needed.
use std::error::Error;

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
    "books",
    "transport",
    "evidence",
    "certified",
    "pickup",
    "cluster_admin",
    "throttle",
    "suppression",
    "encryption",
    "webhooks",
    "pki",
    "acme",
    "events",
    "clock",
];

fn main() -> Result<(), Box<dyn Error>> {
    // Read the variable at run time, not with `env!`, because two clones may share a target folder.
    let root = format!("{}/..", std::env::var("CARGO_MANIFEST_DIR")?);
    let files: Vec<String> = PROTOS
        .iter()
        .map(|p| format!("{root}/sealane/v1/{p}.proto"))
        .collect();
    for file in &files {
        println!("cargo::rerun-if-changed={file}");
    }
    let descriptors = protox::compile(&files, [&root])?;
    let path = std::path::PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin");
    std::fs::write(&path, prost::Message::encode_to_vec(&descriptors))?;
    // The build of `sealane-wire` generates the services from it.
    println!("cargo::metadata=descriptors={}", path.display());
    prost_build::Config::new()
        .bytes(["."])
        // Box the largest and rarest variants, to keep `CommandReply` small.
        .boxed(".sealane.v1.CommandReply.result.restore")
        .boxed(".sealane.v1.CommandReply.result.policy")
        .boxed(".sealane.v1.CommandReply.result.certified")
        .boxed(".sealane.v1.CommandReply.result.pickup")
        .boxed(".sealane.v1.Command.op.pickup")
        .boxed(".sealane.v1.CommandReply.result.acme")
        .boxed(".sealane.v1.Command.op.acme")
        .boxed(".sealane.v1.RestoreClusterOp.acme")
        .boxed(".sealane.v1.DomainDocument.mta_sts")
        .boxed(".sealane.v1.DomainDocument.letters")
        // Most mail has none of these, and then pays for a pointer only.
        .boxed(".sealane.v1.Envelope.flow")
        .boxed(".sealane.v1.Enqueue.idempotency_key")
        .boxed(".sealane.v1.EnqueueOp.idempotency_key")
        .boxed(".sealane.v1.EntryRecord.manifest")
        .boxed(".sealane.v1.EntryRecord.flow")
        .boxed(".sealane.v1.EntryRecord.labels")
        .boxed(".sealane.v1.EventMail.labels")
        .boxed(".sealane.v1.Lease.flow")
        .boxed(".sealane.v1.MessageHistoryReply.refusal")
        .boxed(".sealane.v1.FoundMessages.refusal")
        // These messages contain secrets. `src/lib.rs` implements `Debug` without them.
        .skip_debug([
            ".sealane.v1.RouteLogin",
            ".sealane.v1.OauthClient",
            ".sealane.v1.SmimeKey",
            ".sealane.v1.DirectoryBind",
            ".sealane.v1.ApiKey",
            ".sealane.v1.WebhookDocument",
            ".sealane.v1.OpenpgpKey",
            ".sealane.v1.DkimKey",
            ".sealane.v1.Srs",
            ".sealane.v1.TraceKeyRecord",
            ".sealane.v1.MakeTraceKeyOp",
            ".sealane.v1.LogOutcomesOp",
            ".sealane.v1.CosignerRecord",
            ".sealane.v1.AcmeKeys",
            ".sealane.v1.OfferMessageOp",
            ".sealane.v1.CertifiedRecord",
            ".sealane.v1.PickupRegistration",
            ".sealane.v1.PickupVisit",
            ".sealane.v1.PickupReply",
            ".sealane.v1.PickupRecord",
            ".sealane.v1.SubmitterDocument",
        ])
        .compile_fds(descriptors)?;
    Ok(())
}
