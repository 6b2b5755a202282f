//! Keys, transactions and paged reads: two customers want the last item in stock, and one gets it.

use mainstay_client::kv::{Compare, Op};
use mainstay_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    // The client adds this prefix to every key in the following calls.
    let shop = Client::from_env()?.namespaced("examples/kv/");

    shop.put("stock", "1").await?;
    let stock = shop.get("stock").await?;
    let known_revision = stock.first().map_or(0, |kv| kv.mod_revision);

    // Both customers saw a stock of 1. The second transaction fails because the first has changed the key.
    let buy = |order: &str| {
        shop.txn()
            .when(Compare::unchanged_since("stock", known_revision))
            .then(Op::put("stock", "0"))
            .then(Op::put(order, "one item"))
            .otherwise(Op::get("stock"))
    };
    let (first, second) = (buy("orders/1").await?, buy("orders/2").await?);
    assert!(first.succeeded && !second.succeeded);
    let stock = second.first_get().and_then(|found| found.first());
    println!("in stock: {:?}", stock.map(|kv| &kv.value));

    // Read all keys with a prefix, page by page. All pages show the same revision.
    for order in 2..6 {
        shop.put(format!("orders/{order}"), "another").await?;
    }
    let mut pages = shop.get("orders/").prefix().limit(2).pages();
    let mut orders = Vec::new();
    while let Some(page) = pages.next().await? {
        println!("{} orders", page.len());
        orders.extend(page.into_iter().map(|kv| kv.key));
    }
    assert_eq!(orders.len(), 5);

    let deleted = shop.delete("").prefix().await?;
    println!("{} keys deleted", deleted.count);
    assert_eq!(shop.get("").prefix().count_only().await?.count, 0);
    Ok(())
}
