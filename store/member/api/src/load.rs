//! Tells the meter about calls and streams, and answers `Top`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use mainstay_logins::credentials::Credentials;
use mainstay_proto::admin::{Load, TopRequest, TopResponse};
use mainstay_proto::fields::{Wire, fields};
use parking_lot::Mutex;
use tonic::Status;

use crate::context::Context;
use crate::error::Error;
use crate::meter::{Caller, NAME_BYTES_MAX, Running, Sample, Table};
use crate::rights::{Method, Rpc};

const DEPTH_MAX: u32 = 16;
const SAMPLE_TIME_MAX: Duration = Duration::from_secs(60);

fn caller(context: &Context, rpc: &Rpc, credentials: &Credentials) -> Caller {
    let mut user = context.logins.name_of(credentials).unwrap_or_default();
    user.truncate(user.floor_char_boundary(NAME_BYTES_MAX));
    Caller {
        // A store must not learn who its host is.
        store: if context.is_visit {
            mainstay_mvcc::DEFAULT_STORE
        } else {
            context.tenant.id
        },
        user: Bytes::copy_from_slice(user.as_bytes()),
        address: credentials.address(),
        call: rpc.name,
    }
}

fn first_key(method: Method, message: &[u8]) -> Option<&[u8]> {
    fn part(message: &[u8], wanted: Option<u32>) -> Option<(u32, &[u8])> {
        fields(message).flatten().find_map(|field| match field {
            (number, Wire::Bytes(bytes)) if wanted.is_none_or(|wanted| wanted == number) => {
                Some((number, bytes))
            }
            _ => None,
        })
    }
    let key = match method {
        Method::Range
        | Method::RangeStream
        | Method::Put
        | Method::DeleteRange
        | Method::Lock
        | Method::Unlock
        | Method::Campaign => part(message, Some(1)),
        Method::Txn => match part(message, None)? {
            (1, compare) => part(compare, Some(3)),
            // The fourth kind of operation is a txn.
            (_, operation) => part(
                part(operation, None).filter(|(kind, _)| *kind < 4)?.1,
                Some(1),
            ),
        },
        _ => None,
    };
    key.map(|(_, key)| key)
}

pub fn count_call(
    context: &Context,
    rpc: &Rpc,
    credentials: &Credentials,
    message: &[u8],
    load: Load,
) {
    context.meter.add(
        &caller(context, rpc, credentials),
        first_key(rpc.method, message).unwrap_or_default(),
        load,
    );
}

/// Counts from its start, so that `Top` also finds the streams that are older than itself.
pub struct OpenStream {
    context: Arc<Context>,
    caller: Caller,
    method: Method,
    last_request: Option<Arc<Mutex<Bytes>>>,
    has_sent: bool,
}

impl OpenStream {
    pub fn new(
        context: Arc<Context>,
        rpc: &Rpc,
        credentials: &Credentials,
        last_request: Option<Arc<Mutex<Bytes>>>,
    ) -> OpenStream {
        let caller = caller(&context, rpc, credentials);
        *context
            .meter
            .open_streams
            .lock()
            .entry(caller.clone())
            .or_default() += 1;
        OpenStream {
            context,
            caller,
            method: rpc.method,
            last_request,
            has_sent: false,
        }
    }

    /// `None` is an error.
    pub fn count(&mut self, sent_bytes: Option<usize>) {
        let is_call =
            !std::mem::replace(&mut self.has_sent, true) || self.method == Method::LeaseKeepAlive;
        if self.context.meter.is_on() {
            let request = self
                .last_request
                .as_ref()
                .map(|request| request.lock().clone())
                .unwrap_or_default();
            let load = Load {
                calls: is_call.into(),
                errors: sent_bytes.is_none().into(),
                sent_bytes: sent_bytes.unwrap_or(0) as u64,
                ..Load::default()
            };
            self.context.meter.add(
                &self.caller,
                first_key(self.method, &request).unwrap_or_default(),
                load,
            );
        }
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        let mut open = self.context.meter.open_streams.lock();
        if let Some((caller, count @ 2..)) = open.remove_entry(&self.caller) {
            open.insert(caller, count - 1);
        }
    }
}

pub async fn top(context: Arc<Context>, request: TopRequest) -> Result<TopResponse, Status> {
    let time = Duration::from_millis(request.sample_milliseconds.into());
    if time > SAMPLE_TIME_MAX || request.depth > DEPTH_MAX {
        return Err(Error::InvalidTopRequest.into());
    }
    let _turn = context
        .pools
        .samples
        .take(context.budget.owner, 1)
        .now_or_never()
        .ok_or(Error::TooManyRequests)?;
    let sample = Arc::new(Sample {
        store: (!context.is_host()).then_some(context.tenant.id),
        table: Mutex::new(Table::new(request.depth as usize)),
    });
    let running = Running(&context.meter, sample.clone());
    context.meter.change(|samples| samples.push(sample.clone()));
    tokio::time::sleep(time).await;
    drop(running);
    let open_streams = context.meter.open_streams.lock().clone();
    for (caller, streams) in open_streams {
        sample.add(
            &caller,
            &[],
            Load {
                streams,
                ..Load::default()
            },
        );
    }
    let names = context
        .applied_state
        .tenants()
        .all()
        .map(|tenant| (tenant.id, tenant.name()))
        .collect();
    let rows = sample.table.lock().rows(&names);
    Ok(TopResponse {
        header: Some(context.header()),
        rows,
    })
}
