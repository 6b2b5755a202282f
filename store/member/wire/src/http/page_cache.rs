//! Caches a page that many clients request. Rendering and compressing the page takes time that
//! other clients need. So if there are many requests, most of them get a cached page.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The page is rendered at most this many times within [`WINDOW`].
const RENDERS_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct PageCache(Mutex<Option<CachedPage>>);

struct CachedPage {
    window_start: Instant,
    renders: u32,
    page: Page,
}

#[derive(Clone)]
pub struct Page {
    pub uncompressed: Bytes,
    compressed: Arc<OnceCell<Bytes>>,
}

impl Page {
    /// Returns the compressed page. `compress` runs once per page, outside the client thread.
    pub async fn compressed(&self, compress: fn(&[u8]) -> io::Result<Bytes>) -> Option<Bytes> {
        let uncompressed = self.uncompressed.clone();
        let compression = || async {
            let compressed = tokio::task::spawn_blocking(move || compress(&uncompressed)).await;
            compressed.map_err(io::Error::other)?
        };
        self.compressed
            .get_or_try_init(compression)
            .await
            .ok()
            .cloned()
    }
}

impl PageCache {
    /// Returns the page, newly rendered or at most half a second old.
    pub fn get(&self, render: impl FnOnce() -> Bytes) -> Page {
        let mut cached = self.0.lock();
        let (window_start, renders) = match &*cached {
            Some(cached) if cached.window_start.elapsed() < WINDOW => {
                (cached.window_start, cached.renders)
            }
            _ => (Instant::now(), 0),
        };
        if let Some(cached) = &*cached
            && renders >= RENDERS_MAX
        {
            return cached.page.clone();
        }
        let page = Page {
            uncompressed: render(),
            compressed: Arc::default(),
        };
        *cached = Some(CachedPage {
            window_start,
            renders: renders + 1,
            page: page.clone(),
        });
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_of_many_requests_get_a_cached_page() {
        let (cache, mut renders) = (PageCache::default(), 0);
        let started = Instant::now();
        for _ in 0..1000 {
            cache.get(|| {
                renders += 1;
                Bytes::from("page")
            });
        }
        let windows = 1 + started.elapsed().div_duration_f64(WINDOW) as u32;
        assert!(
            (RENDERS_MAX..=windows * RENDERS_MAX).contains(&renders),
            "the page was rendered {renders} times"
        );
    }
}
