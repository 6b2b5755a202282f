//! Checks DeleteRange requests.

use mainstay_proto::etcdserverpb::DeleteRangeRequest;

use crate::error::Error;

/// The key must not be empty.
pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), Error> {
    if request.key.is_empty() {
        Err(Error::EmptyKey)
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_request_needs_a_key() {
        let with_key = DeleteRangeRequest {
            key: vec![0].into(),
            ..Default::default()
        };
        assert_eq!(delete_range(&with_key), Ok(()));
        assert_eq!(
            delete_range(&DeleteRangeRequest::default()),
            Err(Error::EmptyKey)
        );
    }
}
