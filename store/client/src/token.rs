//! The auth token of the client's user. The client logs in at the first call, and again when a member
//! rejects the token.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mainstay_proto::etcdserverpb::AuthenticateRequest;
use mainstay_proto::etcdserverpb::auth_client::AuthClient;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::error_class::STANDBY_TEXT;

/// The response to a login while authentication is disabled. Calls then need no token.
const NOT_ENABLED: &str = "authentication is not enabled";

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) name: String,
    pub(crate) password: String,
    /// A token of a standby is useless to other clients, which must try their next endpoint instead.
    pub(crate) is_admin: bool,
}

/// A token with the sequence number of its login. The number identifies the token: if a member rejects the
/// same token in several calls, only one of these calls logs in again.
#[derive(Clone, Default)]
pub(crate) struct Token {
    pub(crate) value: Option<MetadataValue<Ascii>>,
    login_number: u64,
}

pub(crate) struct Tokens {
    user: Option<User>,
    current: Mutex<Token>,
    /// The number of the last login whose token was rejected.
    rejected: AtomicU64,
}

impl Tokens {
    pub(crate) fn new(user: Option<User>) -> Tokens {
        Tokens {
            user,
            current: Mutex::default(),
            rejected: AtomicU64::new(0),
        }
    }

    pub(crate) fn user_name(&self) -> Option<&str> {
        self.user.as_ref().map(|user| user.name.as_str())
    }

    /// Returns the current token. If there is no token or it is stale, logs in over `channel` first.
    pub(crate) async fn get(self: &Arc<Self>, channel: &Channel) -> Result<Token, Status> {
        let Some(user) = &self.user else {
            return Ok(Token::default());
        };
        if let Ok(current) = self.current.try_lock()
            && self.is_valid(&current)
        {
            return Ok(current.clone());
        }
        // A task has the lock, because the caller may be a stream that nobody polls for a while.
        let mut login = JoinSet::new();
        login.spawn(self.clone().renew(channel.clone(), user.clone()));
        match login.join_next().await {
            Some(Ok(token)) => token,
            _ => Err(Status::cancelled("the login was interrupted")),
        }
    }

    fn is_valid(&self, token: &Token) -> bool {
        token.login_number > self.rejected.load(Ordering::Relaxed)
    }

    async fn renew(self: Arc<Self>, channel: Channel, user: User) -> Result<Token, Status> {
        let mut current = self.current.lock().await;
        if !self.is_valid(&current) {
            current.value = log_in(&channel, &user).await?;
            current.login_number += 1;
        }
        Ok(current.clone())
    }

    /// Marks a token as stale, because a member rejected it. Returns false if the client has no user.
    /// Such a client cannot log in, so a retry is useless.
    pub(crate) fn mark_stale(&self, token: &Token) -> bool {
        self.rejected
            .fetch_max(token.login_number, Ordering::Relaxed);
        self.user.is_some()
    }
}

async fn log_in(channel: &Channel, user: &User) -> Result<Option<MetadataValue<Ascii>>, Status> {
    let request = || {
        Request::new(AuthenticateRequest {
            name: user.name.clone(),
            password: user.password.clone(),
        })
    };
    let mut stub = AuthClient::new(channel.clone());
    let response = match stub.authenticate(request()).await {
        Err(status) if user.is_admin && status.message() == STANDBY_TEXT => {
            let mut visit = request();
            visit
                .metadata_mut()
                .insert("mainstay-store", MetadataValue::from_static("default"));
            stub.authenticate(visit).await
        }
        response => response,
    };
    let token = match response {
        Ok(response) => response.into_inner().token,
        Err(status) if is_auth_disabled(&status) => return Ok(None),
        Err(status) => return Err(status),
    };
    let value = MetadataValue::try_from(token);
    value
        .map(Some)
        .map_err(|_| Status::internal("the token contains characters that a header cannot have"))
}

fn is_auth_disabled(status: &Status) -> bool {
    status.code() == Code::FailedPrecondition && status.message().contains(NOT_ENABLED)
}
