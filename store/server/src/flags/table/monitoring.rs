//! The flags for logs, metrics and traces.

use super::definition::Kind::{Bool, Duration, Int, Text};
use super::definition::{Flag, flag};

#[rustfmt::skip]
pub const LOGS: &[Flag] = &[
    flag("log-level", "info", Text, "LEVEL",
        "`debug`, `info`, `warn` or `error`."),
    flag("log-format", "json", Text, "FORMAT",
        "`json` or `console`."),
    flag("log-outputs", "default", Text, "OUTPUTS",
        "Where the log goes: `stderr`, `stdout`, `systemd/journal` or the path of a file. \
         `default` means `stderr`."),
    flag("enable-log-rotation", "false", Bool, "",
        "Rotates the one file in `--log-outputs`."),
    flag("log-rotation-config-json", LOG_ROTATION, Text, "JSON",
        "When the file rotates (`maxsize`, in MiB), and which old files stay (`maxage`, in days, \
         and `maxbackups`). For the last two, 0 means no limit."),
    flag("logger", "zap", Text, "NAME",
        "Accepted for etcd. The only value is `zap`."),
    flag("audit-log", "", Text, "FILE",
        "Logs who changed which key at which revision, without values. It keeps ten files of 100 MiB."),
    flag("audit-skip-prefix", "", Text, "PREFIXES",
        "The audit log leaves out the puts below these prefixes, but no delete. Separate them by commas."),
    flag("warning-unary-request-duration", "300ms", Duration, "DURATION",
        "A request that takes longer is logged, with its key and client."),
    flag("warning-apply-duration", "100ms", Duration, "DURATION",
        "A log entry that takes longer to apply is logged."),
];

#[rustfmt::skip]
pub const METRICS: &[Flag] = &[
    flag("listen-metrics-urls", "", Text, "URLS",
        "Additional listeners that serve only metrics and health checks."),
    flag("metrics", "basic", Text, "LEVEL",
        "`basic`, or `extensive`, which adds histograms of the time of gRPC calls."),
    flag("enable-distributed-tracing", "false", Bool, "",
        "Exports traces of requests to an OpenTelemetry collector."),
    flag("distributed-tracing-address", "localhost:4317", Text, "HOST:PORT",
        "The gRPC address of the collector."),
    flag("distributed-tracing-service-name", "etcd", Text, "NAME",
        "The service name in the traces."),
    flag("distributed-tracing-instance-id", "", Text, "ID",
        "The instance id in the traces. Use a different one for each member."),
    flag("distributed-tracing-sampling-rate", "0", Int, "PER_MILLION",
        "How many of a million requests are traced, in addition to those whose client asks for a \
         trace."),
];

const LOG_ROTATION: &str =
    r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;
