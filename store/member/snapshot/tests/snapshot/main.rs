//! Writes snapshot files and reads them back. Undamaged files must give the same data. Damaged files
//! must not cause a panic or an endless loop.

mod changes;
mod damage;
mod pages;
mod pasts;
mod store;
mod support;
