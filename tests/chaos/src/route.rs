//! How clients reach the two clusters of a migration.

use crate::{connection::Connection, stores::Identity};

/// The client ports of one cluster.
#[derive(Clone, Debug)]
pub struct Route {
    /// The number that its first member has in the history.
    pub first_member: u32,
    pub ports: Vec<u16>,
    pub identity: Option<Identity>,
}

/// Two clusters of the same size.
#[derive(Clone, Debug)]
pub struct Routes(pub [Route; 2]);

impl Route {
    /// A new connection to each member.
    ///
    /// # Errors
    /// See [`Connection::new`].
    pub fn connect(&self) -> anyhow::Result<Vec<Connection>> {
        let members = (self.first_member..).zip(&self.ports);
        members
            .map(|(member, port)| Connection::with(member, *port, self.identity.as_ref()))
            .collect()
    }
}

impl Routes {
    /// New connections to one member of each cluster, or to all. The clusters alternate in the list.
    ///
    /// # Errors
    /// See [`Connection::new`].
    pub fn connect(&self, member: Option<usize>) -> anyhow::Result<Vec<Connection>> {
        let [first, second] = &self.0;
        let pairs = first
            .connect()?
            .into_iter()
            .zip(second.connect()?)
            .enumerate();
        let chosen = pairs.filter(|(index, _)| member.is_none_or(|member| member == *index));
        Ok(chosen.flat_map(|(_, (one, other))| [one, other]).collect())
    }
}
