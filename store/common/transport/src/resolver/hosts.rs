//! The hosts file. The parser of hickory drops names with underscores, and stops at the first line
//! that is not UTF-8.

use std::collections::HashMap;
use std::net::IpAddr;

#[derive(Debug, Default)]
pub(super) struct Hosts {
    addresses: HashMap<String, Vec<IpAddr>>,
    names: HashMap<IpAddr, Vec<String>>,
}

impl Hosts {
    /// Skips the lines that it does not understand, as the C library does.
    pub fn parse(text: &str) -> Hosts {
        let mut hosts = Hosts::default();
        for line in text.trim_start_matches('\u{feff}').lines() {
            let line = line.split_once('#').map_or(line, |(before, _)| before);
            let mut words = line.split_whitespace();
            let Some(Ok(address)) = words.next().map(str::parse::<IpAddr>) else {
                continue;
            };
            for name in words.map(normalised) {
                let addresses = hosts.addresses.entry(name.clone()).or_default();
                if !addresses.contains(&address) {
                    addresses.push(address);
                    hosts.names.entry(address).or_default().push(name);
                }
            }
        }
        hosts
    }

    /// In the order of the file.
    pub fn addresses(&self, name: &str) -> Option<&[IpAddr]> {
        self.addresses.get(&normalised(name)).map(Vec::as_slice)
    }

    pub fn names(&self, address: IpAddr) -> &[String] {
        self.names.get(&address).map_or(&[], Vec::as_slice)
    }
}

fn normalised(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}
