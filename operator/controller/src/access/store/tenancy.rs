//! Whose store it is, and which common name its certificates have.
//!
//! The store keeps both among the names of its clients, because these are in every backup and every release knows them. No
//! certificate has the name of an owner or a revoked name.

use mainstay_client::stores::StoreSettings;

const OWNER: &str = "owner:";
const REVOKED: &str = "revoked:";
/// So many characters of the owner are in a common name.
const OWNER_CHARACTERS: usize = 8;

/// The UID of a namespace. A namespace that is created again has another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner(pub String);

impl Owner {
    /// For a store whose namespace was deleted before stores had owners.
    pub fn gone() -> Owner {
        Owner("gone".to_owned())
    }

    /// `None` for a store of an earlier release, for one beside its cluster, and for one that the host has created.
    pub fn of(store: &StoreSettings) -> Option<Owner> {
        let uid = |client: &String| Some(client.strip_prefix(OWNER)?.split_once(':')?.0.to_owned());
        store.clients.iter().find_map(uid).map(Owner)
    }

    /// The name of the store is in it, because no two stores can have the same client.
    pub fn as_client(&self, store: &str) -> String {
        format!("{OWNER}{}:{store}", self.0)
    }

    /// A name that no certificate of an earlier owner has.
    pub fn common_name(&self, store: &str) -> String {
        let owner = String::from_iter(self.0.chars().take(OWNER_CHARACTERS));
        format!("store:{store}:{owner}")
    }
}

/// The common name that the operator has given to this store, even if it is revoked.
pub fn common_name(store: &StoreSettings) -> Option<&str> {
    let plain = format!("store:{}", store.name);
    let clients = store.clients.iter();
    let mut names = clients.map(|client| client.strip_prefix(REVOKED).unwrap_or(client));
    names.find(|name| {
        let rest = name.strip_prefix(&plain);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    })
}

/// Whether the common name says nothing about the owner.
pub fn has_plain_name(store: &StoreSettings) -> bool {
    common_name(store) == Some(&format!("store:{}", store.name))
}

/// `None` for a store that is not the operator's.
pub fn namespace(store: &StoreSettings) -> Option<&str> {
    let is_of_operator = Owner::of(store).is_some() || common_name(store).is_some();
    let (namespace, _) = store.name.split_once('.').filter(|_| is_of_operator)?;
    Some(namespace)
}

/// False if the store is revoked.
pub fn is_in_use(store: &StoreSettings) -> bool {
    let has_client = |name: &str| store.clients.iter().any(|client| client == name);
    common_name(store).is_some_and(has_client)
}

/// The settings with which no certificate selects the store.
pub fn revoked(store: &StoreSettings) -> StoreSettings {
    let mut revoked = store.clone();
    let name = common_name(store).map(|name| format!("{REVOKED}{name}"));
    let owner = Owner::of(store).map(|owner| owner.as_client(&store.name));
    revoked.clients = owner.into_iter().chain(name).collect();
    revoked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(name: &str, clients: &[&str]) -> StoreSettings {
        let mut settings = StoreSettings::named(name);
        settings.clients = clients.iter().map(ToString::to_string).collect();
        settings
    }

    #[test]
    fn a_revoked_store_keeps_its_owner_and_its_name_but_has_no_real_client() {
        let owner = Owner("0123456789-ab".to_owned());
        for name in ["store:team.a", &owner.common_name("team.a")] {
            let before = store("team.a", &["added", &owner.as_client("team.a"), name]);
            let after = revoked(&before);
            let expected = ["owner:0123456789-ab:team.a", &format!("revoked:{name}")];
            assert_eq!(after.clients, expected);
            assert_eq!(Owner::of(&after), Some(owner.clone()));
            assert_eq!(common_name(&after), Some(name));
            assert_eq!(revoked(&after), after);
        }
    }

    #[test]
    fn only_the_stores_of_the_operator_have_a_namespace() {
        for (name, client, expected) in [
            ("team.a.b", "store:team.a.b", Some("team")),
            ("team.a", "revoked:store:team.a:01234567", Some("team")),
            ("team.a", "owner:1:team.a", Some("team")),
            ("team.a", "store:team.ab", None),
            ("example.com", "web", None),
            ("team", "store:team", None),
        ] {
            assert_eq!(namespace(&store(name, &[client])), expected, "{client}");
        }
    }
}
