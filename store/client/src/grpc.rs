//! Calls for which [`Client`] has no method. They use its connections, its login and its retries.
//!
//! The crate `mainstay-proto` has the messages and the stubs. For example, etcd's call `Hash`:
//!
//! ```no_run
//! # async fn example(client: mainstay_client::Client) -> Result<(), mainstay_client::Error> {
//! use mainstay_client::grpc::CallKind;
//! use mainstay_proto::etcdserverpb::{HashRequest, maintenance_client::MaintenanceClient};
//!
//! let send = |channel| async move { MaintenanceClient::new(channel).hash(HashRequest {}).await };
//! let response = client.call("Hash", CallKind::Read, send).await?;
//! println!("{}", response.hash);
//! # Ok(()) }
//! ```

pub use tonic::{Response, Status};

pub use crate::calls::{CallKind, CallMetadata, MemberChannel};
use crate::client::Client;
use crate::error::Error;

impl Client {
    /// Calls `send` for each attempt, until a member responds or the [deadline](Client::deadline) passes. `name` names the call
    /// in errors.
    ///
    /// The request is sent as it is: the client adds neither its namespace nor the fence of a lock or a leader.
    pub async fn call<R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        name: &'static str,
        kind: CallKind,
        send: impl Fn(MemberChannel) -> F,
    ) -> Result<R, Error> {
        self.calls().call(name, kind, self.deadline(), send).await
    }
}
