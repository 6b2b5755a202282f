//! What the table says about one flag.

use std::fmt;

/// The kind of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int,
    Uint,
    Duration,
    Text,
    /// Any value, or none.
    Any,
}

/// Whether a flag has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Used,
    /// Accepted without effect. A warning is logged if the value is not the default.
    Ignored,
    /// Like `Ignored`, with a text that names an alternative.
    Replaced(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub struct Flag {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
    pub status: Status,
    /// Stands for the value in the help, and names its unit. Empty if the flag needs no value.
    pub value_name: &'static str,
    pub help: &'static str,
    /// The number may have a unit, such as `1GiB`. Only for flags that etcd does not have.
    pub takes_units: bool,
}

/// A flag that has an effect.
pub const fn flag(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    value_name: &'static str,
    help: &'static str,
) -> Flag {
    Flag {
        name,
        default,
        kind,
        status: Status::Used,
        value_name,
        help,
        takes_units: false,
    }
}

impl fmt::Display for Flag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl Flag {
    pub(super) const fn with_units(mut self) -> Flag {
        self.takes_units = true;
        self
    }

    pub(super) const fn ignored(mut self) -> Flag {
        self.status = Status::Ignored;
        self
    }

    pub(super) const fn replaced(mut self, alternative: &'static str) -> Flag {
        self.status = Status::Replaced(alternative);
        self
    }
}
