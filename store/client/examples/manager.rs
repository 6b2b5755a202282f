//! A service of two controllers. After `etcdctl put examples/teams/red '[ada, bo]'`, the first creates a seat for each person, and the
//! second writes into each seat how many teams that person has. The seats of a team end with the team.

use std::sync::Arc;
use std::time::Duration;

use mainstay_client::controller::{Action, Controller, Index, LeaderElection, Manager, back_off};
use mainstay_client::resource::{Object, Resource, Resources, Yaml};
use mainstay_client::{Client, Error};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Team(Vec<String>);

impl Resource for Team {
    const KIND: &'static str = "examples/teams";
    /// The number of seats.
    type Status = usize;
    type Format = Yaml;
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Seat {
    person: String,
}

impl Resource for Seat {
    const KIND: &'static str = "examples/seats";
    /// The number of this person's seats.
    type Status = usize;
    type Format = Yaml;
}

struct Context {
    teams: Resources<Team>,
    seats: Resources<Seat>,
    by_team: Index<Seat>,
    by_person: Index<Seat>,
}

async fn seat_people(team: Arc<Object<Team>>, context: Arc<Context>) -> Result<Action, Error> {
    let seat = |person: &String| {
        (
            format!("{}/{person}", team.name),
            Seat {
                person: person.clone(),
            },
        )
    };
    let (existing, wanted) = (
        context.by_team.get(&team.name),
        team.spec.0.iter().map(seat),
    );
    context.seats.set_children(&team, &existing, wanted).await?;
    context
        .teams
        .update_status(&team, team.spec.0.len())
        .await?;
    Ok(Action::AwaitChange)
}

async fn count_seats(seat: Arc<Object<Seat>>, context: Arc<Context>) -> Result<Action, Error> {
    let count = context.by_person.count(&seat.spec.person);
    context.seats.update_status(&seat, count).await?;
    Ok(Action::AwaitChange)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let identity = format!("process {}", std::process::id());
    let election = LeaderElection::new(
        &client,
        "examples/manager",
        identity,
        Duration::from_secs(5),
    );
    let mut manager = Manager::new().leader_election(election).until_signal();

    let seats = client.resources::<Seat>();
    let cache = manager.objects(&seats);
    let by_person = cache.index(|seat| Some(seat.spec.person.clone()));
    let context = Arc::new(Context {
        teams: client.resources(),
        seats: seats.clone(),
        by_team: cache.index(Object::owner_name),
        by_person: by_person.clone(),
    });

    let teams = Controller::new(client.resources()).owns(&seats, Object::owner_name);
    manager.add(teams, seat_people, back_off, context.clone());

    // A new or deleted seat changes the count in the other seats of that person.
    let new_specs = seats
        .changes()
        .filter(|change| change.differs(|seat| seat.generation));
    let counter = Controller::new(seats)
        .watches_objects(new_specs, move |seat| by_person.names(&seat.spec.person));
    manager.add(counter, count_seats, back_off, context);
    manager.run().await
}
