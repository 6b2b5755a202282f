//! The grammar that all commands share, the examples in their help, and what a newcomer types.

mod everyday;
mod examples;
mod help;
mod on_call;
mod scene;
mod story;
mod writes;

use self::story::Story;
use crate::support::case::{Case, case};
use crate::support::network::Network;
use crate::support::options::{Flags, Options};

pub fn cases(_: &Flags) -> Vec<Case> {
    let of_story = |story: &'static Story| {
        case(story.name, async move |options: &Options| {
            story.run(options).await
        })
    };
    let mut cases = vec![case("every command", help::walk)];
    cases.extend(
        examples::STORIES
            .iter()
            .chain(everyday::STORIES)
            .chain(on_call::STORIES)
            .chain(writes::STORIES)
            .map(of_story),
    );
    cases.push(of_story(&everyday::VARIABLES).needs("root", Network::is_possible()));
    cases
}
