//! The table of stores.

use mainstay_cli::text::{self, Align};
use mainstay_client::stores::Store;

struct Column {
    title: &'static str,
    align: Align,
    cell: fn(&Store) -> String,
}

const fn number(title: &'static str, cell: fn(&Store) -> String) -> Column {
    Column {
        title,
        align: Align::Right,
        cell,
    }
}

const fn text(title: &'static str, cell: fn(&Store) -> String) -> Column {
    Column {
        title,
        align: Align::Left,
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
    u64::try_from(bytes).map_or("none".to_owned(), text::size)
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
    let wide = WIDE.iter().filter(|_| is_wide);
    let columns = Vec::from_iter(FIRST.iter().chain(wide).chain([&LAST]));
    let titles = Vec::from_iter(columns.iter().map(|column| column.title.to_owned()));
    let row = |store| Vec::from_iter(columns.iter().map(|column| (column.cell)(store)));
    let rows = Vec::from_iter([titles].into_iter().chain(stores.iter().map(row)));
    let aligns = Vec::from_iter(columns.iter().map(|column| column.align));
    text::table(&rows, &aligns)
}
