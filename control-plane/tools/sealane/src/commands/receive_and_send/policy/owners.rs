//! `policy owners`: which RelayPolicy each document comes from.
use crate::{
    Connection, Output,
    connect::call_error,
    output::{print, table},
};
use sealane_admin_client::policy;
use sealane_wire::v1::policy_owners::Scope;
use serde_json::{Value, json};

pub(super) async fn run(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let entries = connection.entries()?;
    let record = policy::owners(&entries).await.map_err(call_error)?;
    let (scope, meaning) = match record.scope() {
        Scope::Nothing => ("nothing", "No operator enforces a RelayPolicy at present."),
        Scope::Listed => ("listed", "You may change all other documents."),
        Scope::WholePolicy => ("wholePolicy", "The operator removes all other documents, except DKIM keys."),
    };
    let owners = record.owners.iter().map(|o| json!({ "relayPolicy": o.name, "documents": o.documents }));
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
