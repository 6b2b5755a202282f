//! A member whose data differs from that of a majority must not serve it again after a restart. A file beside the store
//! refuses each start.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::DataError;
use crate::process::small_file;

const FILE: &str = "differs";

/// Returns the reason with which the member stops.
pub(crate) fn record(store: &Path, place: &str) -> io::Result<DataError> {
    let file = store.with_file_name(FILE);
    small_file::write(&file, place)?;
    let place = place.to_owned();
    Ok(DataError::Differs { place, file })
}

/// Fails if the data was found to differ.
pub fn check(store: &Path) -> Result<(), DataError> {
    let file = store.with_file_name(FILE);
    match std::fs::read_to_string(&file) {
        Ok(place) => Err(DataError::Differs { place, file }),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(DataError::Unreadable(
            small_file::with_path(&file, &error).to_string(),
        )),
    }
}
