//! `policy owners`: which RelayPolicy each document comes from.
use super::client;
use crate::{
    Connection, Output,
    show::{print, table},
};
use sealane_wire::v1::{self, policy_owners::Scope};
use serde_json::{Value, json};

pub(super) async fn run(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let ask = |c| async move { client(c).get_owners(v1::PolicyOwnersRequest {}).await };
    let record = connection.first(ask).await?;
    let (scope, meaning) = match record.scope() {
        Scope::Nothing => ("nothing", "No operator enforces a RelayPolicy at present."),
        Scope::Listed => ("listed", "You may change all other documents."),
        Scope::WholePolicy => (
            "wholePolicy",
            "The operator removes all other documents, except DKIM keys.",
        ),
    };
    let owners = record.owners.iter();
    let owners = owners.map(|o| json!({ "relayPolicy": o.name, "documents": o.documents }));
    let value = json!({ "protected": scope, "owners": Value::from_iter(owners) });
    print(output, &value, || {
        if record.owners.is_empty() {
            return meaning.to_owned();
        }
        let mut t = table(&["DOCUMENT", "RELAYPOLICY"]);
        for owner in &record.owners {
            for key in &owner.documents {
                t.add_row([key, &owner.name]);
            }
        }
        format!("{t}\n{meaning}")
    });
    Ok(())
}
