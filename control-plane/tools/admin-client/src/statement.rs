//! The signed statement of a day.
use sealane_cluster_admin::{CallError, Cluster};
use sealane_evidence::daily_accounts::{Day, Statement};
use sealane_runtime::grpc::is_unknown_method;
use sealane_wire::{
    AccountHolder,
    v1::{self, books_client::BooksClient},
};
use tonic::Status;

/// Maximum size of a signed statement, in bytes. An account takes about 150.
pub const MAX_STATEMENT_BYTES: usize = 64 << 20;

/// A statement, and the note in which a node has signed it.
#[derive(Debug, Clone)]
pub struct SignedStatement {
    pub statement: Statement,
    pub note: String,
}

/// Returns the statement of `day` from the first node that can give it. If `submitters` is not
/// empty, it has only their accounts.
pub async fn fetch(cluster: &Cluster, day: Day, submitters: &[String]) -> Result<SignedStatement, CallError> {
    let reply = cluster.ask_first(|channel| {
        let request = v1::GetStatementRequest { day: day.to_string(), submitters: submitters.to_vec() };
        let mut client = BooksClient::new(channel).max_decoding_message_size(MAX_STATEMENT_BYTES);
        async move { client.get_statement(request).await }
    });
    let note = reply.await.map_err(explain_older_node)?.note;
    let why = "the node's statement has a later format: upgrade this program";
    let unknown = || CallError::Refused(Status::failed_precondition(why));
    let statement = Statement::read(&note).ok_or_else(unknown)?;
    Ok(SignedStatement { statement, note })
}

fn explain_older_node(error: CallError) -> CallError {
    match error {
        CallError::Refused(status) if is_unknown_method(&status) => {
            let why = "the node is too old to give statements: upgrade all control-plane nodes";
            CallError::Refused(Status::failed_precondition(why))
        }
        other => other,
    }
}

/// Returns what a table calls the holder of an account.
pub fn holder_name(holder: &AccountHolder) -> &str {
    match holder {
        AccountHolder::Submitter(name) => name,
        AccountHolder::Unauthenticated => "(unauthenticated clients)",
        AccountHolder::Cluster => "(the cluster itself)",
    }
}
