//! `--log-outputs=systemd/journal`: sends log lines to journald, with the priority of their level, as etcd does.
//! `tracing-journald` is not used: it would send each field of an event as a separate field of the journal.

use std::io::{self, Write};
use std::os::unix::net::UnixDatagram;

const SOCKET: &str = "/run/systemd/journal/socket";

/// Log levels and their syslog priorities.
const PRIORITIES: [(&str, u8); 5] = [
    ("fatal", 2),
    ("error", 3),
    ("warn", 4),
    ("info", 6),
    ("debug", 7),
];
const DEFAULT_PRIORITY: u8 = 6;

pub struct Journal {
    socket: UnixDatagram,
}

impl Journal {
    /// Fails if there is no journal, as in most containers. etcd fails in this case too.
    pub fn open() -> io::Result<Journal> {
        UnixDatagram::unbound()?.connect(SOCKET)?;
        // The socket above only tests that journald is there. Lines are sent with an unconnected socket, which still
        // works after a restart of journald.
        let socket = UnixDatagram::unbound()?;
        Ok(Journal { socket })
    }
}

impl Write for Journal {
    /// Sends one line. If that fails, writes it to stderr.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let sent = self.socket.send_to(&datagram(line), SOCKET);
        if sent.is_err() {
            io::stderr().write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn datagram(line: &[u8]) -> Vec<u8> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let mut fields = format!(
        "PRIORITY={}\nSYSLOG_IDENTIFIER=mainstay\nMESSAGE",
        priority(line)
    )
    .into_bytes();
    // In journald's protocol, a text with line breaks has its length in front of it.
    if line.contains(&b'\n') {
        fields.push(b'\n');
        fields.extend_from_slice(&(line.len() as u64).to_le_bytes());
    } else {
        fields.push(b'=');
    }
    fields.extend_from_slice(line);
    fields.push(b'\n');
    fields
}

/// The priority of a log line. The level is the first field in JSON, and between tabs in the console format.
fn priority(line: &[u8]) -> u8 {
    let text = String::from_utf8_lossy(line);
    let has_level = |level: &str| {
        text.starts_with(&format!("{{\"level\":\"{level}\""))
            || text.contains(&format!("\t{}\t", level.to_uppercase()))
    };
    let found = PRIORITIES.iter().find(|(level, _)| has_level(level));
    found.map_or(DEFAULT_PRIORITY, |(_, priority)| *priority)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_encoded_as_journal_fields() {
        let sent = datagram(b"{\"level\":\"warn\",\"msg\":\"m\"}\n");
        let expected =
            "PRIORITY=4\nSYSLOG_IDENTIFIER=mainstay\nMESSAGE={\"level\":\"warn\",\"msg\":\"m\"}\n";
        assert_eq!(String::from_utf8(sent).unwrap(), expected);
        let two_lines = datagram(b"a\nb\n");
        assert!(two_lines.ends_with(b"MESSAGE\n\x03\0\0\0\0\0\0\0a\nb\n"));
        assert_eq!(priority(b"2026-01-01T00:00:00Z\tERROR\tx"), 3);
    }
}
