//! Implements `Debug` for messages that contain a password, a password hash or a token. The output
//! shows only the user name.

use std::fmt;

use crate::authpb::User;
use crate::entry::{UserAdd, UserChangePassword};
use crate::etcdserverpb::{
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthenticateRequest, AuthenticateResponse,
};

macro_rules! debug_name_only {
    ($($message:ident)*) => {$(
        impl fmt::Debug for $message {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_struct(stringify!($message))
                    .field("name", &self.name)
                    .finish_non_exhaustive()
            }
        }
    )*};
}

debug_name_only! {
    AuthenticateRequest AuthUserAddRequest AuthUserChangePasswordRequest
    User UserAdd UserChangePassword
}

impl fmt::Debug for AuthenticateResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticateResponse")
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_contains_no_secrets() {
        let request = AuthenticateRequest {
            name: "alice".into(),
            password: "canary".into(),
        };
        let text = format!("{request:?}");
        assert!(text.contains("alice") && !text.contains("canary"), "{text}");
        let response = AuthenticateResponse {
            token: "canary".into(),
            ..Default::default()
        };
        assert!(!format!("{response:?}").contains("canary"));
    }
}
