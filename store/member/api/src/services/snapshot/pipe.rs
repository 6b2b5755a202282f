//! Carries a backup from the thread that exports it to its stream, as encoded messages. The export waits for the client.

use std::io::{self, Write};
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use bytes::Bytes;
use mainstay_proto::etcdserverpb::SnapshotResponse;
use mainstay_snapshot::Control;
use mainstay_snapshot::trailer::Hasher;
use prost::Message;
use tokio::sync::mpsc;

use crate::error::Error;
use crate::limits::{BACKUP_BATCH_MESSAGES, BACKUP_MESSAGE_BYTES, BACKUP_STALL_TIME};

/// The number of batches that can wait for the client.
const BATCHES_MAX: usize = 2;

/// Takes the bytes of the file.
pub struct Sender {
    batches: mpsc::UnboundedSender<Vec<Bytes>>,
    /// Each batch needs one of these. Unlike tokio's channels, this one can block with a time limit.
    credits: std_mpsc::Receiver<()>,
    stall_time: Duration,
    batch: Vec<Bytes>,
    blob: Vec<u8>,
    /// The size of the file, or about that of the records.
    bytes: u64,
    measure: Measure,
    version: String,
}

/// How far the backup is.
enum Measure {
    File {
        sent: u64,
        checksum: Box<Hasher>,
    },
    /// Nobody knows the size of a packed backup before its end.
    Records(Control),
}

pub struct Receiver {
    batches: mpsc::UnboundedReceiver<Vec<Bytes>>,
    credits: std_mpsc::Sender<()>,
}

/// `version` is the storage version in every message.
pub fn open(version: String) -> (Sender, Receiver) {
    let (batch_sender, batches) = mpsc::unbounded_channel();
    let (credits, credit_receiver) = std_mpsc::channel();
    for _ in 0..BATCHES_MAX {
        let _ = credits.send(());
    }
    let sender = Sender {
        batches: batch_sender,
        credits: credit_receiver,
        stall_time: BACKUP_STALL_TIME,
        batch: Vec::new(),
        blob: Vec::new(),
        bytes: 0,
        measure: Measure::File {
            sent: 0,
            checksum: Box::default(),
        },
        version,
    };
    (sender, Receiver { batches, credits })
}

/// Encodes a message without a header, as in etcd.
pub fn message(version: &str, remaining_bytes: u64, blob: Bytes) -> Bytes {
    let response = SnapshotResponse {
        header: None,
        remaining_bytes,
        blob,
        version: version.to_owned(),
    };
    response.encode_to_vec().into()
}

/// Why a [`Sender`] has failed, if this is its error.
pub fn cause(error: &io::Error) -> Option<Error> {
    error.get_ref()?.downcast_ref().copied()
}

impl Receiver {
    pub async fn next(&mut self) -> Option<Vec<Bytes>> {
        let batch = self.batches.recv().await?;
        let _ = self.credits.send(());
        Some(batch)
    }
}

impl Sender {
    /// For a plain file of this size.
    pub fn expect_file(self, bytes: u64) -> Sender {
        Sender { bytes, ..self }
    }

    /// For a packed backup of records with about this size.
    pub fn expect_records(self, bytes: u64, export: Control) -> Sender {
        Sender {
            bytes,
            measure: Measure::Records(export),
            ..self
        }
    }

    /// Sends the rest. The checksum of a plain file follows in a message of its own.
    pub fn finish(mut self) -> io::Result<()> {
        if !self.blob.is_empty() {
            self.end_message();
        }
        if let Measure::File { checksum, .. } = &mut self.measure {
            let checksum = Bytes::copy_from_slice(&std::mem::take(checksum).finish());
            self.batch.push(message(&self.version, 0, checksum));
        }
        self.send_batch()
    }

    fn end_message(&mut self) {
        let blob = std::mem::replace(&mut self.blob, Vec::with_capacity(BACKUP_MESSAGE_BYTES));
        let done = match &mut self.measure {
            Measure::File { sent, checksum } => {
                checksum.add(&blob);
                *sent += blob.len() as u64;
                *sent
            }
            Measure::Records(export) => export.read_bytes(),
        };
        let remaining = self.bytes.saturating_sub(done);
        self.batch
            .push(message(&self.version, remaining, blob.into()));
    }

    fn send_batch(&mut self) -> io::Result<()> {
        let sent = match self.credits.recv_timeout(self.stall_time) {
            Err(std_mpsc::RecvTimeoutError::Timeout) => Err(Error::BackupStalled),
            _ => self
                .batches
                .send(std::mem::take(&mut self.batch))
                .map_err(|_| Error::ContextCanceled),
        };
        sent.map_err(|error| {
            // A buffer that is dropped writes once more.
            self.stall_time = Duration::ZERO;
            io::Error::other(error)
        })
    }
}

impl Write for Sender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.batch.len() >= BACKUP_BATCH_MESSAGES {
            self.send_batch()?;
        }
        let (taken, _) = bytes.split_at(bytes.len().min(BACKUP_MESSAGE_BYTES - self.blob.len()));
        self.blob.extend_from_slice(taken);
        if self.blob.len() == BACKUP_MESSAGE_BYTES {
            self.end_message();
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_export_ends_when_its_client_stalls_or_leaves() {
        let file = vec![0; (BATCHES_MAX + 2) * BACKUP_BATCH_MESSAGES * BACKUP_MESSAGE_BYTES];
        let (mut sender, receiver) = open(String::new());
        sender.stall_time = Duration::ZERO;
        let error = sender.write_all(&file).unwrap_err();
        assert_eq!(cause(&error), Some(Error::BackupStalled));
        assert_eq!(receiver.batches.len(), BATCHES_MAX);
        let (mut sender, _) = open(String::new());
        let error = sender.write_all(&file).unwrap_err();
        assert_eq!(cause(&error), Some(Error::ContextCanceled));
    }
}
