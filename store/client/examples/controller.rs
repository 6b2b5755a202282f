//! A controller that greets people: after `etcdctl put examples/names/anna '"Anna"'` it writes the
//! greeting to the status of the object. The status is stored in the key `examples/names.status/anna`.

use std::sync::Arc;

use mainstay_client::controller::{Action, Controller};
use mainstay_client::resource::{Json, Object, Resource, Resources};
use mainstay_client::{Client, Error};

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Name(String);

impl Resource for Name {
    const KIND: &'static str = "examples/names";
    type Status = String;
    type Format = Json;
}

async fn greet(name: Arc<Object<Name>>, names: Arc<Resources<Name>>) -> Result<Action, Error> {
    let greeting = format!("hello, {}", name.spec.0);
    names.update_status(&name, greeting).await?;
    Ok(Action::AwaitChange)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let names = Client::from_env()?.resources::<Name>();
    let controller = Controller::new(names.clone()).until_signal();
    let on_error = |_, _: &Error, _| Action::BackOff;
    controller.run(greet, on_error, Arc::new(names)).await
}
