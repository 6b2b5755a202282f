//! The limits that a store can reach, with the names that people see.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreLimit {
    Quota,
    Corrupt,
    ClusterFull,
    ClusterCorrupt,
    Memory,
    Watchers,
    UnsentEvents,
    UnsentResponses,
    Connections,
    Streams,
    CostlyPassword,
    Rate,
    OpenCalls,
    Work,
    ResponseSize,
}

impl StoreLimit {
    pub fn name(self) -> &'static str {
        match self {
            StoreLimit::Quota => "NOSPACE",
            StoreLimit::Corrupt => "CORRUPT",
            StoreLimit::ClusterFull => "CLUSTER-FULL",
            StoreLimit::ClusterCorrupt => "CLUSTER-CORRUPT",
            StoreLimit::Memory => "OVER-MEMORY",
            StoreLimit::Watchers => "MAX-WATCHERS",
            StoreLimit::UnsentEvents => "UNSENT-EVENTS",
            StoreLimit::UnsentResponses => "UNSENT-RESPONSES",
            StoreLimit::Connections => "MANY-CONNECTIONS",
            StoreLimit::Streams => "MANY-STREAMS",
            StoreLimit::CostlyPassword => "COSTLY-PASSWORD",
            StoreLimit::Rate => "OVER-RATE",
            StoreLimit::OpenCalls => "MAX-CALLS",
            StoreLimit::Work => "COSTLY-REQUEST",
            StoreLimit::ResponseSize => "LARGE-RESPONSE",
        }
    }
}
