//! Which keys a range request gets: bounds, filters, order, limit.

use bytes::Bytes;
use mainstay_proto::etcdserverpb::{
    RangeRequest,
    range_request::{SortOrder, SortTarget},
};

use crate::{
    error::Error,
    index::bounds::Bounds,
    read::reader::{Hit, ReadRevision, Reader},
};

/// What a read keeps of a key.
pub(super) trait Item: Sized {
    fn bytes(&self) -> usize {
        size_of::<Self>()
    }
}

impl Item for i64 {}

impl Item for Bytes {
    fn bytes(&self) -> usize {
        size_of::<Bytes>() + self.len()
    }
}

impl Item for Hit {
    fn bytes(&self) -> usize {
        self.memory()
    }
}

/// See [`crate::RangeResult`].
pub(super) struct Selected<T> {
    pub items: Vec<T>,
    pub count: i64,
    pub more: bool,
}

pub(super) struct Selection<'a> {
    reader: &'a Reader<'a>,
    request: &'a RangeRequest,
    at: &'a ReadRevision,
    bounds: Bounds<'a>,
    limit: usize,
}

impl<'a> Selection<'a> {
    pub fn new(
        reader: &'a Reader<'a>,
        request: &'a RangeRequest,
        at: &'a ReadRevision,
    ) -> Selection<'a> {
        let limit = usize::try_from(request.limit)
            .ok()
            .filter(|limit| *limit > 0);
        let bounds = Bounds::new(&request.key, &request.range_end);
        Selection {
            reader,
            request,
            at,
            bounds,
            limit: limit.unwrap_or(usize::MAX),
        }
    }

    /// If so, [`Selection::run`] calls `keep` only for the keys of the result, in their order.
    pub fn is_plain(&self) -> bool {
        self.is_by_key() && !self.is_descending()
    }

    fn is_by_key(&self) -> bool {
        self.request.sort_target() == SortTarget::Key && !has_filters(self.request)
    }

    /// A request with a sort target but without an order sorts ascending. In this case etcd applies the
    /// limit before it sorts. We sort first, as the documentation of etcd says.
    fn is_descending(&self) -> bool {
        self.request.sort_order() == SortOrder::Descend
    }

    pub fn run<T: Item>(
        self,
        keep: impl FnMut(Hit) -> Result<T, Error>,
    ) -> Result<Selected<T>, Error> {
        if self.request.count_only {
            return Ok(Selected {
                items: Vec::new(),
                count: self.count()?,
                more: false,
            });
        }
        if self.is_plain() {
            return self.first(keep);
        }
        let tail = match self.is_by_key() {
            true => self.reader.tail(&self.bounds, self.at, self.limit)?,
            false => None,
        };
        let candidates = self.bounds.continued(tail.as_deref());
        let count = self.count()?;
        let (items, matches) = Selection {
            bounds: candidates,
            ..self
        }
        .sorted(keep)?;
        let matches = if tail.is_some() {
            count as usize
        } else {
            matches
        };
        Ok(Selected {
            items,
            count,
            more: matches > self.limit,
        })
    }

    /// The first keys in the requested order, and the number of all keys that pass the filters.
    fn sorted<T: Item>(
        &self,
        keep: impl FnMut(Hit) -> Result<T, Error>,
    ) -> Result<(Vec<T>, usize), Error> {
        match self.request.sort_target() {
            SortTarget::Key => self.best(keep, |_, position| Ok(position)),
            SortTarget::Version => self.best(keep, |hit, _| Ok(hit.latest.version)),
            SortTarget::Create => self.best(keep, |hit, _| Ok(hit.latest.create)),
            SortTarget::Mod => self.best(keep, |hit, _| Ok(hit.latest.main)),
            SortTarget::Value => self.best(keep, |hit, _| self.reader.value(hit, self.at)),
        }
    }

    fn count(&self) -> Result<i64, Error> {
        Ok(self.reader.count(&self.bounds, self.at)? as i64)
    }

    fn first<T: Item>(
        &self,
        mut keep: impl FnMut(Hit) -> Result<T, Error>,
    ) -> Result<Selected<T>, Error> {
        let mut items = Vec::new();
        self.reader
            .for_each(&self.bounds, self.at, self.limit, |hit| {
                let item = keep(hit)?;
                self.reader.memory.take(item.bytes())?;
                items.push(item);
                Ok(())
            })?;
        let found = items.len() as i64;
        let count = if items.len() == self.limit {
            self.count()?
        } else {
            found
        };
        Ok(Selected {
            items,
            count,
            more: count > found,
        })
    }

    /// Never has more than twice the limit in memory. Keys of equal rank stay in their order, in both directions.
    fn best<T: Item, R: Item + Ord>(
        &self,
        mut keep: impl FnMut(Hit) -> Result<T, Error>,
        rank: impl Fn(&Hit, i64) -> Result<R, Error>,
    ) -> Result<(Vec<T>, usize), Error> {
        let memory = self.reader.memory;
        let bytes = |(rank, item): &(R, T)| rank.bytes() + item.bytes();
        let cut_to_limit = |ranked: &mut Vec<(R, T)>| {
            match self.is_descending() {
                true => ranked.sort_by(|a, b| b.0.cmp(&a.0)),
                false => ranked.sort_by(|a, b| a.0.cmp(&b.0)),
            }
            let freed = ranked.iter().skip(self.limit).map(bytes).sum();
            memory.keep(memory.taken().saturating_sub(freed));
            ranked.truncate(self.limit);
        };
        let mut ranked = Vec::new();
        let mut matches = 0;
        let reader = Reader {
            written_since: self
                .request
                .min_mod_revision
                .max(self.request.min_create_revision),
            ..*self.reader
        };
        reader.for_each(&self.bounds, self.at, usize::MAX, |hit| {
            if passes_filters(self.request, &hit) {
                matches += 1;
                let entry = (rank(&hit, matches as i64)?, keep(hit)?);
                memory.take(bytes(&entry))?;
                ranked.push(entry);
            }
            if ranked.len() / 2 >= self.limit {
                cut_to_limit(&mut ranked);
            }
            Ok(())
        })?;
        cut_to_limit(&mut ranked);
        let of_ranks = ranked.iter().map(|(rank, _)| rank.bytes()).sum();
        memory.keep(memory.taken().saturating_sub(of_ranks));
        let items = ranked.into_iter().map(|(_, item)| item).collect();
        Ok((items, matches))
    }
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

/// A minimum or maximum of zero is ignored.
fn passes_filters(request: &RangeRequest, hit: &Hit) -> bool {
    let within = |revision: i64, min: i64, max: i64| {
        (min == 0 || revision >= min) && (max == 0 || revision <= max)
    };
    within(
        hit.latest.main,
        request.min_mod_revision,
        request.max_mod_revision,
    ) && within(
        hit.latest.create,
        request.min_create_revision,
        request.max_create_revision,
    )
}
