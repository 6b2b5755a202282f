//! The bounds of a range of keys.

/// The keys that a request covers, by etcd's rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bounds<'a> {
    Empty,
    One(&'a [u8]),
    /// The keys in `from..end`, or in `from..` without an `end`.
    Span {
        from: &'a [u8],
        end: Option<&'a [u8]>,
    },
}

impl<'a> Bounds<'a> {
    /// If `range_end` is empty, the range has only `key`. If it is a single zero byte, the range has no
    /// end. Any other `range_end` at or before `key` gives an empty range.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> Bounds<'a> {
        match range_end {
            [] => Bounds::One(key),
            [0] => Bounds::Span {
                from: key,
                end: None,
            },
            end if end <= key => Bounds::Empty,
            end => Bounds::Span {
                from: key,
                end: Some(end),
            },
        }
    }

    /// The same bounds from the key `next` on, which they must contain.
    pub fn continued<'b>(self, next: Option<&'b [u8]>) -> Bounds<'b>
    where
        'a: 'b,
    {
        match (self, next) {
            (Bounds::Span { end, .. }, Some(from)) => Bounds::Span { from, end },
            _ => self,
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Bounds::Empty => false,
            Bounds::One(only) => key == *only,
            Bounds::Span { from, end } => key >= *from && end.is_none_or(|end| key < end),
        }
    }
}
