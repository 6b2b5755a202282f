//! The requests that have a password. It is bytes here: up to etcd 3.6 a password need not be UTF-8, and such a user
//! must still be able to log in.

use mainstay_proto::authpb::UserAddOptions;
use prost::Message;

#[derive(Message)]
#[prost(skip_debug)]
pub struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct AuthUserAddRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    pub options: Option<UserAddOptions>,
}

#[derive(Message)]
#[prost(skip_debug)]
pub struct AuthUserChangePasswordRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(bytes = "vec", tag = "2")]
    pub password: Vec<u8>,
    #[prost(string, tag = "3")]
    pub hashed_password: String,
}
