//! What a member says about itself to a command that holds no place in the cluster.

use std::time::Duration;

use mainstay_raft::{Dialler, fetch_members};
use mainstay_transport::Resolver;

use crate::support::{Member, cluster_with_timeout, wait_until};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn the_list_names_an_entry_that_is_only_in_the_log() {
    let members = cluster_with_timeout(2, Duration::from_secs(2));
    let leader = &members[0];
    leader.put("applied", TIMEOUT).expect("a write");
    let applied = leader.node.status().last_index;
    let _frozen = members[1].freeze();
    leader.propose(Member::put_command("logged"), TIMEOUT);
    wait_until("the entry is logged", || {
        leader.node.status().last_index > applied
    });
    let list = leader.runtime.block_on(async {
        let dialler = Dialler::new(Resolver::system().unwrap(), None, TIMEOUT);
        fetch_members(&dialler, leader.peer_url()).await.unwrap()
    });
    assert!(list.applied_index <= applied);
    assert_eq!(list.last_log.map(|id| id.index), Some(applied + 1));
}
