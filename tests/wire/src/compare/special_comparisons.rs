//! Comparisons that are not about one request and its response.

use bytes::Bytes;
use mainstay_proto::etcdserverpb as pb;

use crate::compare::generate::keys::prefix_end;
use crate::compare::perform::perform;
use crate::compare::request::{Op, Request};
use crate::compare::results::Difference;
use crate::support::raw;
use crate::support::server_pair::{ServerPair, Side, header_revision};

type Comparison = Result<(), Difference>;

impl ServerPair {
    /// Compares the revision of the last progress response that a watcher got without a request. `expected`
    /// says whether both servers must have sent such a response with the current revision.
    pub async fn compare_idle_progress(
        &self,
        stream: usize,
        id: i64,
        expected: bool,
    ) -> Comparison {
        let last_progress = async |side: &Side| {
            if expected {
                side.wait_for_progress(stream, id, self.state.revision)
                    .await;
            }
            let controls = side.take_controls(stream);
            let mut progress = controls
                .iter()
                .filter(|response| response.watch_id == id && !response.created);
            progress.next_back().map(header_revision)
        };
        let context = format!("progress response without a request on stream {stream}");
        let found = self.compare(&context, last_progress).await?;
        if expected != (found == Some(self.state.revision)) {
            let context = format!("{context}, expected: {expected}");
            return Err(Difference::unexpected(context, found));
        }
        Ok(())
    }

    /// Compares the ids of all leases, in the order of the response.
    pub async fn compare_order_of_leases(&self) -> Comparison {
        let leases = async |side: &Side| {
            let mut client = side.target.at(0).lease.clone();
            let response = client.lease_leases(pb::LeaseLeasesRequest {}).await;
            response.map_or_else(|_| Vec::new(), |response| response.into_inner().leases)
        };
        self.compare("order of leases", leases).await.map(drop)
    }

    /// Sends bytes that cannot be decoded. Compares the codes but not the texts, which come from
    /// the protobuf library.
    pub async fn compare_undecodable(&self, path: &'static str, body: Bytes) -> Comparison {
        let code = async |side: &Side| {
            let response = raw::call(side.target.at(0).channel.clone(), path, body.clone()).await;
            response.map_or_else(|status| status.code(), |_| tonic::Code::Ok)
        };
        let context = format!("code for {body:?} to {path}");
        self.compare(&context, code).await.map(drop)
    }

    /// Compares the responses to a request, without revisions. For servers with different histories.
    pub async fn compare_without_revision(&self, request: Request) -> Comparison {
        let op = Op::new(request);
        let respond = async |side: &Side| {
            let outcome = perform(&side.target, &op).await;
            let revision = format!("revision: {}", outcome.revision);
            outcome.text.replace(&revision, "")
        };
        self.compare(&op.describe(), respond).await.map(drop)
    }

    /// Puts `value` under new keys until a put is refused, and compares the errors.
    pub async fn put_until_refused(
        &self,
        prefix: &str,
        value: Bytes,
        max_puts: usize,
    ) -> Comparison {
        let refusal = async |side: &Side| {
            for at in 0..max_puts {
                let put = pb::PutRequest {
                    key: format!("{prefix}{at:04}").into(),
                    value: value.clone(),
                    ..Default::default()
                };
                let outcome = perform(&side.target, &Op::new(Request::Put(put))).await;
                if outcome.error.is_some() {
                    return outcome.error;
                }
            }
            None
        };
        let error = self.compare("put that exceeds the quota", refusal).await?;
        let missing = || Difference::unexpected("etcd must reach its quota", "no error");
        error.map(drop).ok_or_else(missing)
    }

    /// Deletes all keys with the prefix and compacts, on each side at its own revision.
    pub async fn delete_and_compact(&self, prefix: &'static str) -> Comparison {
        let errors = async |side: &Side| {
            let delete = Request::DeleteRange(pb::DeleteRangeRequest {
                key: prefix.into(),
                range_end: prefix_end(prefix.as_bytes()),
                prev_kv: false,
            });
            let deleted = perform(&side.target, &Op::new(delete)).await;
            let compact = Request::Compact(pb::CompactionRequest {
                revision: deleted.revision,
                physical: true,
            });
            let compacted = perform(&side.target, &Op::new(compact)).await;
            [deleted.error, compacted.error]
        };
        let context = "delete and compact while full";
        self.compare(context, errors).await.map(drop)
    }
}
