//! What a row is, and the list of all rows.

use anyhow::Result;
use futures::future::LocalBoxFuture;

use super::data::{Size, Stage};
use super::session::Session;
use super::{auth, commands, leases, maintenance, reads, watches, writes};

/// What happens to the answer of a row at ten times the size.
#[derive(Clone, Copy)]
pub enum Answer {
    Same,
    /// Also for a request that must look at each key of its range, such as a sort by revision.
    Grows,
}

impl Answer {
    /// By this factor the CPU time may grow.
    pub fn growth_limit(self) -> f64 {
        match self {
            Answer::Same => 2.0,
            Answer::Grows => 13.0,
        }
    }
}

type Work = dyn for<'a> Fn(&'a mut Session) -> LocalBoxFuture<'a, Result<()>>;

pub struct Row {
    /// Words with dots between them. The first words name the groups of the row.
    pub name: String,
    pub about: String,
    pub stage: Stage,
    pub answer: Answer,
    pub is_repeatable: bool,
    /// Sends the requests of one repetition, and checks the answers.
    pub work: Box<Work>,
}

pub fn row(
    name: &str,
    about: &str,
    stage: Stage,
    answer: Answer,
    work: impl AsyncFn(&mut Session) -> Result<()> + Copy + 'static,
) -> Row {
    Row {
        name: name.to_owned(),
        about: about.to_owned(),
        stage,
        answer,
        is_repeatable: true,
        work: Box::new(move |session| Box::pin(async move { work(session).await })),
    }
}

impl Row {
    /// For work that is different the second time.
    pub fn once(self) -> Row {
        Row {
            is_repeatable: false,
            ..self
        }
    }

    /// The names by which `--rows` selects this row: `a`, `a.b` and `a.b.c` for the row `a.b.c`.
    pub fn selectors(&self) -> impl Iterator<Item = &str> {
        let groups = self.name.match_indices('.');
        let groups = groups.map(|(end, _)| &self.name[..end]);
        groups.chain([self.name.as_str()])
    }

    /// The key of the row's CPU time in the readings.
    pub fn reading(&self, size: Size) -> String {
        format!("{} {size}", self.name)
    }
}

/// The rows in the order in which they run. Those of `maintenance` end with a compaction, so they follow all reads.
pub fn all() -> Vec<Row> {
    let groups = [
        reads::rows(),
        watches::rows(),
        commands::rows(),
        maintenance::rows(),
        writes::rows(),
        leases::rows(),
        auth::rows(),
    ];
    let mut rows = Vec::from_iter(groups.into_iter().flatten());
    rows.sort_by_key(|row| row.stage);
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_row_selects_no_other_row() {
        let rows = all();
        for Row { name, .. } in &rows {
            let selectors = rows.iter().flat_map(Row::selectors);
            assert_eq!(selectors.filter(|other| other == name).count(), 1, "{name}");
        }
    }
}
