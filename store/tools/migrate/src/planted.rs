//! Deliberate bugs, which the chaos suite must detect. They exist only with the cargo feature `planted-faults`.

#[derive(Clone, Copy)]
pub enum Fault {
    NoFence,
    OpenWhileEtcdRuns,
}

impl Fault {
    pub fn is_planted(self) -> bool {
        let name = match self {
            Fault::NoFence => "no-fence",
            Fault::OpenWhileEtcdRuns => "open-while-etcd-runs",
        };
        cfg!(feature = "planted-faults")
            && std::env::var("MAINSTAY_PLANTED_FAULT").is_ok_and(|planted| planted == name)
    }
}
