//! Limits the frames that carry no request: the rate of pings as in grpc-go, and the number of other
//! frames.
//!
//! gRPC libraries send such frames for every call, also for one that fails or is cancelled: a reset,
//! or a window update for a response that never comes. A fixed rate would hit a busy client. So real
//! work earns *credit*, and only the frames beyond that credit count against the limits.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use super::frames::{FrameHeader, Kind};
use crate::budget::names;
use crate::limits::{HEADER_LIST_BYTES, STREAMS_MIN};

/// How many pings may come too early before the connection is closed (grpc-go: `maxPingStrikes`).
const STRIKES_MAX: u32 = 2;
/// The minimum time between pings while there is no call. It is long, because nothing has to be kept
/// alive without a call (grpc-go: `defaultPingTimeout`).
const IDLE_MIN_TIME: Duration = Duration::from_secs(2 * 60 * 60);
/// The minimum time between pings with `--grpc-keepalive-min-time=0`, as in grpc-go.
const DEFAULT_MIN_TIME: Duration = Duration::from_secs(5 * 60);

/// How many resets without credit a client can send within [`FLOOD_TIME`] (CVE-2023-44487). This is
/// twice the limit for open calls without credit, because a client cancels all its open calls when it exits.
const RESETS_MAX: u32 = 20_000;
/// How many control frames without credit a client can send within [`FLOOD_TIME`]: settings,
/// priorities, empty data frames, unknown frames and window updates.
const CONTROL_FRAMES_MAX: u32 = 10_000;
const FLOOD_TIME: Duration = Duration::from_secs(10);
/// The credit for each frame of a response, and for each call of an authenticated client. It pays
/// for a window update of the stream, one of the connection, a reset, and new settings.
const CREDIT_FRAMES: u32 = 4;

/// Why a connection is closed with GOAWAY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TooMany {
    Pings,
    Resets,
    ControlFrames,
    HeaderFields,
    OpenStreams,
}

impl TooMany {
    /// The reason in the GOAWAY frame. The text for pings is that of grpc-go.
    pub fn reason(self) -> &'static str {
        match self {
            TooMany::Pings => "too_many_pings",
            TooMany::Resets => "too_many_resets",
            TooMany::ControlFrames => "too_many_control_frames",
            TooMany::HeaderFields => "too_many_header_fields",
            TooMany::OpenStreams => "too_many_open_streams",
        }
    }

    /// The name of the limit in the metrics. The limit for pings is only logged, because etcd has
    /// this limit too.
    pub fn limit(self) -> Option<&'static str> {
        match self {
            TooMany::Pings => None,
            TooMany::Resets => Some(names::STREAM_RESETS),
            TooMany::ControlFrames => Some(names::CONTROL_FRAMES),
            TooMany::HeaderFields => Some(names::HEADER_FIELDS),
            TooMany::OpenStreams => Some(names::OPEN_STREAMS),
        }
    }
}

/// Counts frames of one kind within a time window.
#[derive(Debug, Default)]
struct FloodCounter {
    since: Option<Instant>,
    count: u32,
}

impl FloodCounter {
    /// Counts a frame. Returns false if more than `max` frames have arrived within [`FLOOD_TIME`].
    /// Reads the clock only for the first frame and for a frame that exceeds the limit.
    fn try_count(&mut self, max: u32) -> bool {
        self.count += 1;
        if self.count == 1 {
            self.since = Some(Instant::now());
        }
        if self.count <= max {
            return true;
        }
        self.count = 0;
        self.since.is_none_or(|since| since.elapsed() > FLOOD_TIME)
    }
}

/// Checks the frames of one connection against the limits.
pub struct FrameLimits {
    min_ping_interval: Duration,
    last_ping: Option<Instant>,
    strikes: u32,
    /// Whether the server has sent headers or data since the last ping. If so, the next ping is always
    /// allowed.
    sent_since_ping: bool,
    /// The streams of running calls.
    open_streams: HashSet<u32>,
    pub newest_stream: u32,
    /// How many resets and control frames the client may still send without being counted.
    credit: u32,
    pub is_authenticated: bool,
    /// `--max-concurrent-streams`.
    pub streams_max: usize,
    /// See [`crate::limits::streams_in_memory`].
    pub streams_in_memory: usize,
    /// The encoded size of the newest request headers.
    header_bytes: usize,
    is_ping_unanswered: bool,
    /// A limit that hyper enforces without telling us, and that the client has reached.
    pub exceeded: Option<&'static str>,
    resets: FloodCounter,
    control_frames: FloodCounter,
}

impl FrameLimits {
    pub fn new(min_ping_interval: Duration) -> FrameLimits {
        let min_ping_interval = match min_ping_interval.is_zero() {
            true => DEFAULT_MIN_TIME,
            false => min_ping_interval,
        };
        FrameLimits {
            min_ping_interval,
            last_ping: None,
            strikes: 0,
            sent_since_ping: false,
            open_streams: HashSet::new(),
            newest_stream: 0,
            credit: 0,
            is_authenticated: false,
            streams_max: usize::MAX,
            streams_in_memory: usize::MAX,
            header_bytes: 0,
            is_ping_unanswered: false,
            exceeded: None,
            resets: FloodCounter::default(),
            control_frames: FloodCounter::default(),
        }
    }

    /// Fails for the first frame above a limit.
    pub fn count_received(&mut self, head: FrameHeader) -> Result<(), TooMany> {
        let (allowed, too_many) = match head.kind {
            Kind::Headers | Kind::Continuation => {
                self.count_headers(head);
                let max = if self.is_authenticated {
                    self.streams_in_memory
                } else {
                    STREAMS_MIN
                };
                (self.open_streams.len() <= max, TooMany::OpenStreams)
            }
            Kind::Data if head.length > 0 || head.ends_stream() => return Ok(()),
            Kind::Reset => {
                self.open_streams.remove(&head.stream);
                let allowed = self.use_credit() || self.resets.try_count(RESETS_MAX);
                (allowed, TooMany::Resets)
            }
            Kind::Ping if !head.is_ack() => (self.accept_ping(Instant::now()), TooMany::Pings),
            Kind::Data | Kind::Ping | Kind::GoAway | Kind::WindowUpdate | Kind::Other => {
                self.is_ping_unanswered &= head.kind != Kind::Ping;
                let allowed =
                    self.use_credit() || self.control_frames.try_count(CONTROL_FRAMES_MAX);
                (allowed, TooMany::ControlFrames)
            }
        };
        if allowed { Ok(()) } else { Err(too_many) }
    }

    fn count_headers(&mut self, head: FrameHeader) {
        if head.kind == Kind::Headers {
            self.header_bytes = 0;
        }
        self.header_bytes = self.header_bytes.saturating_add(head.length);
        if head.ends_headers() && self.header_bytes > HEADER_LIST_BYTES as usize {
            self.exceeded = Some(names::HEADER_BYTES);
        }
        // A new call has a higher stream id than all earlier calls. Trailers reuse an earlier id.
        if head.kind == Kind::Headers && head.stream > self.newest_stream {
            self.newest_stream = head.stream;
            self.open_streams.insert(head.stream);
            // A client that obeys the limit never exceeds it. Its next call waits, so report that now.
            if self.open_streams.len() >= self.streams_max {
                self.exceeded = Some(names::MAX_CONCURRENT_STREAMS);
            }
            // A cancelled call costs the server no more than a call that this client may make.
            if self.is_authenticated {
                self.credit = self.credit.saturating_add(CREDIT_FRAMES);
            }
        }
    }

    fn use_credit(&mut self) -> bool {
        let has_credit = self.credit > 0;
        self.credit -= u32::from(has_credit);
        has_credit
    }

    pub fn count_sent(&mut self, head: FrameHeader) {
        match head.kind {
            Kind::Headers | Kind::Data => {
                self.sent_since_ping = true;
                self.credit = self.credit.saturating_add(CREDIT_FRAMES);
                if head.ends_stream() {
                    self.open_streams.remove(&head.stream);
                }
            }
            Kind::Reset => {
                self.open_streams.remove(&head.stream);
            }
            Kind::Ping => self.is_ping_unanswered |= !head.is_ack(),
            Kind::GoAway if self.is_ping_unanswered => self.exceeded = Some(names::PING_TIMEOUT),
            Kind::GoAway | Kind::Continuation | Kind::WindowUpdate | Kind::Other => {}
        }
    }

    fn accept_ping(&mut self, now: Instant) -> bool {
        let last = self.last_ping.replace(now);
        if std::mem::take(&mut self.sent_since_ping) {
            self.strikes = 0;
            return true;
        }
        let min_ping_interval = match self.open_streams.is_empty() {
            true => IDLE_MIN_TIME,
            false => self.min_ping_interval,
        };
        if last.is_some_and(|last| now.duration_since(last) < min_ping_interval) {
            self.strikes = self.strikes.saturating_add(1);
        }
        self.strikes <= STRIKES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::super::frames::Frames;
    use super::*;

    /// An empty HEADERS frame of stream 1.
    const CALL: &[u8] = b"\0\0\0\x01\x04\0\0\0\x01";
    /// A frame of the response to `CALL`.
    const RESPONSE: &[u8] = b"\0\0\x02\0\0\0\0\0\x01ab";
    /// The end of the response.
    const END: &[u8] = b"\0\0\0\x01\x05\0\0\0\x01";
    const RESET: &[u8] = b"\0\0\x04\x03\0\0\0\0\x01\0\0\0\x08";
    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
    const WINDOW_UPDATE: &[u8] = b"\0\0\x04\x08\0\0\0\0\x01\0\0\0\x01";

    fn head(bytes: &[u8]) -> FrameHeader {
        let mut heads = Vec::new();
        Frames::starting_after(0).for_each_header(bytes, |head| heads.push(head));
        heads[0]
    }

    #[test]
    fn pings_are_allowed_while_a_call_is_running() {
        let mut limits = FrameLimits::new(Duration::from_secs(5));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        limits.count_received(head(CALL)).unwrap();
        for second in [0, 5, 10, 15, 20, 25] {
            assert!(limits.accept_ping(at(second)), "{second}");
        }
        // Two pings come too early but are tolerated. A response resets the count of early pings.
        assert!(limits.accept_ping(at(26)) && limits.accept_ping(at(27)));
        limits.count_sent(head(RESPONSE));
        assert!(
            limits.accept_ping(at(28)) && limits.accept_ping(at(29)) && limits.accept_ping(at(30))
        );
        assert!(!limits.accept_ping(at(31)));
        // After the end of the call, every ping is too early.
        let mut idle = FrameLimits::new(Duration::from_secs(5));
        idle.count_received(head(CALL)).unwrap();
        idle.count_sent(head(END));
        for second in [0, 10, 20] {
            assert!(idle.accept_ping(at(second)), "{second}");
        }
        assert!(!idle.accept_ping(at(30)));
    }

    #[test]
    fn floods_of_frames_are_refused() {
        for (frame, max, too_many) in [
            (RESET, RESETS_MAX, TooMany::Resets),
            (SETTINGS, CONTROL_FRAMES_MAX, TooMany::ControlFrames),
            (WINDOW_UPDATE, CONTROL_FRAMES_MAX, TooMany::ControlFrames),
        ] {
            let mut limits = FrameLimits::new(Duration::from_secs(5));
            let mut accepted_frames = 0;
            let error = loop {
                match limits.count_received(head(frame)) {
                    Ok(()) => accepted_frames += 1,
                    Err(error) => break error,
                }
            };
            assert_eq!((accepted_frames, error), (max, too_many));
        }
    }

    /// Makes many calls. For each, the server sends `sent` and the client sends `received`.
    fn repeat_call(authenticated: bool, sent: &[&[u8]], received: &[&[u8]]) -> Result<(), TooMany> {
        let mut limits = FrameLimits::new(Duration::from_secs(5));
        limits.is_authenticated = authenticated;
        let (sent, received): (Vec<_>, Vec<_>) = (
            sent.iter().map(|frame| head(frame)).collect(),
            received.iter().map(|frame| head(frame)).collect(),
        );
        let mut call = head(CALL);
        for _ in 0..=RESETS_MAX {
            let stream = call.stream;
            let on_stream = |mut frame: FrameHeader| {
                frame.stream = stream;
                frame
            };
            limits.count_received(call)?;
            call.stream += 2;
            for frame in &sent {
                limits.count_sent(on_stream(*frame));
            }
            for frame in &received {
                limits.count_received(on_stream(*frame))?;
            }
        }
        Ok(())
    }

    #[test]
    fn the_frames_that_belong_to_calls_are_allowed_at_any_rate() {
        let all = [WINDOW_UPDATE, WINDOW_UPDATE, SETTINGS, RESET];
        for authenticated in [false, true] {
            assert_eq!(repeat_call(authenticated, &[RESPONSE, END], &all), Ok(()));
            // A failed call has no data.
            assert_eq!(repeat_call(authenticated, &[END], &all), Ok(()));
        }
        // A call that is cancelled before its response.
        assert_eq!(repeat_call(true, &[], &[WINDOW_UPDATE, RESET]), Ok(()));
        assert_eq!(repeat_call(false, &[], &[RESET]), Err(TooMany::Resets));
        assert_eq!(repeat_call(true, &[], &[RESET; 6]), Err(TooMany::Resets));
    }
}
