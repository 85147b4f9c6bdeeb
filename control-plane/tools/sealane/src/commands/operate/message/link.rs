//! `sealane message withdraw` and `message resend`.
use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, print},
};
use clap::Args;
use sealane_admin_client::message::letter::describe_change;
use sealane_wire::v1::{self, change_link_request::Action};
use serde_json::json;

#[derive(Args, Debug)]
pub(crate) struct LinkArgs {
    /// The id of the message, from the line of `message list` without "(notice)" or "(code mail)".
    id: String,
    /// The mailbox that has the link.
    #[arg(long, value_name = "ADDRESS")]
    recipient: String,
}

pub(super) async fn run(action: Action, args: LinkArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let request = v1::ChangeLinkRequest { id: args.id, recipient: args.recipient, action: action.into() };
    let reply = connection.cluster().await?.change_link(&request).await.map_err(call_error)?;
    let value = json!({
        "id": request.id, "recipient": request.recipient,
        "openedAt": (reply.opened_at_ms > 0).then(|| date(reply.opened_at_ms)),
        "senderTold": reply.is_sender_told,
    });
    print(output, &value, || describe_change(&request, &reply));
    Ok(())
}
