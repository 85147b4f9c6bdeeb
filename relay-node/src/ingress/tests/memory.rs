//! A fake throttle service, which runs the control plane's throttle logic in memory, without Raft.
use prost::Message;
use sealane_runtime::world;
use sealane_state_machine::{MemoryTables, ReadTables, Table, apply};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer, throttle_server::Throttle};
use std::sync::{Arc, Mutex};
use tonic::{Request, Response, Status};

/// The throttle tables, and the number of simulated log entries applied to them.
#[derive(Debug, Clone, Default)]
pub(super) struct Memory(Arc<Mutex<(MemoryTables, u64)>>);

impl Memory {
    /// Returns the number of log entries. Queries that arrived in one batch share an entry.
    pub(super) fn entries(&self) -> u64 {
        self.0.lock().unwrap().1
    }

    /// Returns the number of failed logins for each throttle key.
    pub(super) fn failures(&self) -> Vec<u32> {
        let memory = self.0.lock().unwrap();
        let rows = memory.0.scan(Table::Throttle, b"", &[254], usize::MAX);
        let failures = rows.unwrap().into_iter().map(|(_, v)| v1::ThrottleRecord::decode(v).unwrap().failures);
        failures.filter(|n| *n > 0).collect()
    }
}

#[tonic::async_trait]
impl Throttle for Memory {
    async fn ask(&self, request: Request<v1::ThrottleRequest>) -> Result<Response<v1::ThrottleReply>, Status> {
        let command =
            v1::Command { now_ms: world::now_ms(), op: Some(Op::Throttle(request.into_inner())), ..Default::default() };
        let mut memory = self.0.lock().unwrap();
        let (tables, index) = &mut *memory;
        *index += 1;
        let header = command.encode_to_vec();
        let reply = apply(tables, GroupId::META, *index, &header, 0, &mut Vec::new());
        match reply.unwrap().result {
            Some(Answer::Throttle(reply)) => Ok(Response::new(reply)),
            other => Err(Status::invalid_argument(format!("{other:?}"))),
        }
    }
}
