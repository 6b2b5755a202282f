//! Tests of the store through its public interface. They are one program, because each program links RocksDB.

mod concurrent;
mod damage;
mod etcd_hash;
mod model;
mod old_reads;
mod record_cache;
mod restart;
mod size;
mod snapshot;
