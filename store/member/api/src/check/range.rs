//! Checks Range requests.

use mainstay_proto::etcdserverpb::{
    RangeRequest,
    range_request::{SortOrder, SortTarget},
};

use crate::error::Error;

/// The key must not be empty, and both sort fields must have a valid value.
pub fn range(request: &RangeRequest) -> Result<(), Error> {
    if request.key.is_empty() {
        return Err(Error::EmptyKey);
    }
    let is_valid =
        SortOrder::is_valid(request.sort_order) && SortTarget::is_valid(request.sort_target);
    if is_valid {
        Ok(())
    } else {
        Err(Error::InvalidSortOption)
    }
}

/// RangeStream cannot filter keys by revision. The only sort order that it accepts is ascending by key,
/// which is the natural order. Any other order would need all keys at once. As in etcd, a sort target
/// without an order is allowed; see `range_stream/sorted.rs`.
pub fn range_stream(request: &RangeRequest) -> Result<(), Error> {
    range(request)?;
    let by_key = request.sort_target == SortTarget::Key as i32;
    let is_natural_order = request.sort_order == SortOrder::None as i32
        || (request.sort_order == SortOrder::Ascend as i32 && by_key);
    if !is_natural_order {
        return Err(Error::StreamSort);
    }
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters.iter().any(|bound| *bound != 0) {
        return Err(Error::StreamFilter);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> RangeRequest {
        RangeRequest {
            key: "k".into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_key_and_the_sort_fields_are_checked() {
        assert_eq!(range(&request()), Ok(()));
        assert_eq!(range(&RangeRequest::default()), Err(Error::EmptyKey));
        for (order, target) in [(3, 0), (-1, 0), (0, 5), (0, -1)] {
            let invalid = RangeRequest {
                sort_order: order,
                sort_target: target,
                ..request()
            };
            assert_eq!(range(&invalid), Err(Error::InvalidSortOption));
        }
    }

    #[test]
    fn streams_only_support_the_natural_order() {
        let check_sort = |sort_order, sort_target| {
            range_stream(&RangeRequest {
                sort_order,
                sort_target,
                ..request()
            })
        };
        assert_eq!(check_sort(0, 0), Ok(()));
        assert_eq!(check_sort(1, 0), Ok(()));
        assert_eq!(check_sort(0, 4), Ok(()));
        assert_eq!(check_sort(2, 0), Err(Error::StreamSort));
        assert_eq!(check_sort(1, 3), Err(Error::StreamSort));
        assert_eq!(check_sort(0, 9), Err(Error::InvalidSortOption));
        let filtered = RangeRequest {
            max_create_revision: 3,
            ..request()
        };
        assert_eq!(range_stream(&filtered), Err(Error::StreamFilter));
    }
}
