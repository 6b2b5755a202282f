//! Client threads read while the apply thread writes. The readers must see the effects of entries in a safe order.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};

use mainstay_auth::ROOT;
use mainstay_mvcc::Store;
use mainstay_proto::entry::command::Body;
use mainstay_proto::entry::{AuthEnable, UserAdd};
use mainstay_proto::etcdserverpb::AuthUserGrantRoleRequest;

use crate::support::{Harness, put};

/// A waker. When it is woken, it records the revision of the store that readers see at that moment.
struct RevisionAtWakeUp {
    store: Store,
    revision: OnceLock<i64>,
}

impl Wake for RevisionAtWakeUp {
    fn wake(self: Arc<Self>) {
        self.revision.get_or_init(|| self.store.revision());
    }
}

#[test]
fn a_change_of_permissions_is_visible_before_a_later_write() {
    let mut harness = Harness::new(0);
    let store = harness.applied_state.store();
    let first_revision = store.revision();
    let reader = Arc::new(RevisionAtWakeUp {
        store,
        revision: OnceLock::new(),
    });
    let mut changes = harness.auth.changes();
    let waker = Waker::from(reader.clone());
    let mut changed = pin!(changes.changed());
    let polled = changed.as_mut().poll(&mut Context::from_waker(&waker));
    assert!(polled.is_pending());

    let add_root = Body::UserAdd(UserAdd {
        name: ROOT.into(),
        password_hash: "$2a$hash".into(),
        options: None,
    });
    let grant_root = Body::UserGrantRole(AuthUserGrantRoleRequest {
        user: ROOT.into(),
        role: ROOT.into(),
    });
    let enable = Body::AuthEnable(AuthEnable {});
    let entries = vec![
        add_root,
        grant_root,
        put("before", "1"),
        enable,
        put("after", "2"),
    ];
    harness.apply_all(entries).expect("a batch");
    assert_eq!(harness.revision(), first_revision + 2);
    // When authentication became enabled, readers saw the first put but not the second.
    assert_eq!(reader.revision.get(), Some(&(first_revision + 1)));
}
