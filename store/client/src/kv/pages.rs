//! Reads a large range page by page, to limit the memory that the client and the member need. All pages
//! are read at the revision of the first page.

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use mainstay_proto::mvccpb::KeyValue;
use tonic::Code;

use super::Get;
use crate::error::Error;
use crate::etcd_error::EtcdError;

/// The default page size.
const KEYS_PER_PAGE: i64 = 1000;

/// The pages of a range, ordered by key.
#[derive(Debug)]
pub struct Pages {
    next: Option<Get>,
    revision: i64,
    size: i64,
    bytes_max: usize,
}

impl Get {
    /// Reads the range in pages. [`Get::limit`] sets the number of keys per page; the default is 1,000. Works only
    /// with the default sort order.
    pub fn pages(mut self) -> Pages {
        if self.request.limit <= 0 {
            self.request.limit = KEYS_PER_PAGE;
        }
        let (revision, size) = (self.request.revision, self.request.limit);
        Pages {
            next: Some(self),
            revision,
            size,
            bytes_max: usize::MAX,
        }
    }
}

impl Pages {
    /// The revision of all pages. Without [`Get::at_revision`] it is 0 until the first page has been read.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Sets the number of keys for the next pages, at least 1.
    pub fn resize(&mut self, keys: usize) {
        self.size = i64::try_from(keys).unwrap_or(i64::MAX).max(1);
        self.next = self.next.take().map(|get| get.limit(self.size));
    }

    /// Asks again for fewer keys if a page of several keys would be larger than this.
    #[must_use]
    pub fn max_bytes(self, bytes_max: usize) -> Pages {
        Pages { bytes_max, ..self }
    }

    /// The pages as a stream, which ends after an error.
    pub fn into_stream(self) -> BoxStream<'static, Result<Vec<KeyValue>, Error>> {
        futures::stream::try_unfold(self, |mut pages| async {
            Ok(pages.next().await?.map(|page| (page, pages)))
        })
        .boxed()
    }

    /// The next page; `None` after the last one.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the revision was compacted between two pages. Other errors are those of a normal read.
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        loop {
            match self.read().await {
                // tonic gives this code to a response that is larger than the limit.
                Err(Error::Refused {
                    code: Code::OutOfRange,
                    ..
                }) if self.size > 1 && self.bytes_max < usize::MAX => {
                    self.resize(self.size as usize / 8)
                }
                page => return page,
            }
        }
    }

    async fn read(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some(get) = self.next.clone() else {
            return Ok(None);
        };
        let mut page = get.clone().at_revision(self.revision);
        if self.size > 1 {
            page.client.max_response_bytes = page.client.max_response_bytes.min(self.bytes_max);
        }
        let found = match page.await {
            Err(error) if error.is(EtcdError::Compacted) => {
                return Err(Error::Compacted {
                    revision: self.revision.saturating_add(1),
                });
            }
            response => response?,
        };
        if self.revision == 0 {
            self.revision = found.revision;
        }
        let last = found.kvs.last().filter(|_| found.more);
        self.next = last.map(|kv| get.after(&kv.key).limit(self.size));
        Ok(Some(found.kvs))
    }
}

impl Get {
    /// The rest of the range after `key`.
    fn after(mut self, key: &[u8]) -> Get {
        self.keys.key = Bytes::from([key, &[0]].concat());
        self
    }
}
