//! Users and roles: a user that may read and write the keys under one prefix and nothing else. If
//! authentication is enabled, run this as root: set `MAINSTAY_USER` and `MAINSTAY_PASSWORD`.

use mainstay_client::access::{Permission, Refusal};
use mainstay_client::{Builder, Client, Error};

const ROLE: &str = "examples-orders";
const USER: &str = "examples-shop";
const PASSWORD: &str = "its password";

#[tokio::main]
async fn main() -> Result<(), Error> {
    let access = Client::from_env()?.access();
    match access.add_role(ROLE).await {
        // An earlier run that was interrupted may have created the role.
        Err(error) if error.refusal() == Some(Refusal::RoleExists) => {}
        result => result?,
    }
    let orders = Permission::read_write().prefix("examples/access/");
    access.grant_permission(ROLE, orders.clone()).await?;
    match access.add_user(USER, PASSWORD).await {
        Err(error) if error.refusal() == Some(Refusal::UserExists) => {}
        result => result?,
    }
    access.grant_role(USER, ROLE).await?;
    assert_eq!(access.role(ROLE).await?, Some(vec![orders]));
    assert_eq!(access.user(USER).await?, Some(vec![ROLE.to_owned()]));

    // Permissions are checked only while authentication is enabled (`Access::enable`).
    if access.status().await?.enabled {
        let shop = Builder::from_env()?.user(USER, PASSWORD).build()?;
        shop.put("examples/access/1", "one apple").await?;
        let result = shop
            .get("examples/other")
            .await
            .map_err(|error| error.refusal());
        assert_eq!(result.err(), Some(Some(Refusal::PermissionDenied)));
        shop.delete("examples/access/1").await?;
        println!("{USER} can use its own keys and no others");
    }

    access.delete_user(USER).await?;
    access.delete_role(ROLE).await?;
    Ok(())
}
