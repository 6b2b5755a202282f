//! The table of stores.

use indicatif::HumanBytes;
use mainstay_client::stores::Store;

struct Column {
    title: &'static str,
    is_number: bool,
    cell: fn(&Store) -> String,
}

const fn number(title: &'static str, cell: fn(&Store) -> String) -> Column {
    Column {
        title,
        is_number: true,
        cell,
    }
}

const fn text(title: &'static str, cell: fn(&Store) -> String) -> Column {
    Column {
        title,
        is_number: false,
        cell,
    }
}

const FIRST: [Column; 6] = [
    text("NAME", |store| store.settings.name.clone()),
    text("STATE", state),
    number("REVISION", |store| store.revision.to_string()),
    number("KEYS", |store| store.keys.to_string()),
    number("SIZE", |store| size(store.bytes)),
    number("QUOTA", |store| size(store.settings.quota_bytes)),
];
const WIDE: [Column; 6] = [
    number("MEMORY", |store| size(store.memory_bytes)),
    number("MAX-MEMORY", |store| size(store.settings.memory_bytes)),
    number("WATCHERS", |store| store.watchers.to_string()),
    number("MAX-WATCHERS", |store| count(store.settings.watchers)),
    number("REQUESTS/S", |store| {
        count(store.settings.requests_per_second)
    }),
    number("BYTES/S", |store| size(store.settings.bytes_per_second)),
];
const LAST: Column = text("CLIENTS", clients);

fn size(bytes: i64) -> String {
    u64::try_from(bytes).map_or("none".to_owned(), |bytes| HumanBytes(bytes).to_string())
}

fn count(limit: i64) -> String {
    u64::try_from(limit).map_or("none".to_owned(), |limit| limit.to_string())
}

fn state(store: &Store) -> String {
    let limits = store
        .reached_limits
        .iter()
        .filter(|limit| !store.alarms.contains(limit));
    let standby = store
        .standby
        .then_some(if store.switching {
            "switching"
        } else {
            "standby"
        })
        .into_iter();
    let states =
        Vec::from_iter(standby.chain(store.alarms.iter().chain(limits).map(String::as_str)));
    match states[..] {
        _ if store.loading => "restoring".to_owned(),
        [] => "serving".to_owned(),
        _ => states.join(","),
    }
}

fn clients(store: &Store) -> String {
    let shown = |name: &String| {
        if name.contains([',', '"']) {
            format!("{name:?}")
        } else {
            name.clone()
        }
    };
    Vec::from_iter(store.settings.clients.iter().map(shown)).join(",")
}

pub fn table(stores: &[Store], is_wide: bool) -> String {
    let mut lines = vec![String::new(); 1 + stores.len()];
    for column in FIRST
        .iter()
        .chain(WIDE.iter().filter(|_| is_wide))
        .chain([&LAST])
    {
        let cells = Vec::from_iter(
            [column.title.to_owned()]
                .into_iter()
                .chain(stores.iter().map(column.cell)),
        );
        let width = cells.iter().map(String::len).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &if column.is_number {
                format!("{cell:>width$}  ")
            } else {
                format!("{cell:<width$}  ")
            };
        }
    }
    lines
        .iter()
        .map(|line| line.trim_end().to_owned() + "\n")
        .collect()
}
