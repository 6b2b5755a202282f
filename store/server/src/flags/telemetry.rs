//! `--distributed-tracing-*`. These flags are checked only if `--enable-distributed-tracing` is set, as in etcd.

use super::error::FlagError;
use super::name;
use super::values::Values;
use crate::settings::Tracing;

/// The sampling rate that exports every trace.
const PER_MILLION: i64 = 1_000_000;

pub fn read(values: &Values) -> Result<Option<Tracing>, FlagError> {
    if !values.boolean(name::ENABLE_DISTRIBUTED_TRACING) {
        return Ok(None);
    }
    let rate = values.integer(name::DISTRIBUTED_TRACING_SAMPLING_RATE);
    let rate_error = |reason: String| {
        FlagError::new(format!(
            "distributed tracing configuration is not valid: {reason} \
             (--distributed-tracing-sampling-rate={rate})"
        ))
    };
    if rate < 0 {
        return Err(rate_error(
            "tracing sampling rate must be positive".to_owned(),
        ));
    }
    if rate > PER_MILLION {
        return Err(rate_error(format!(
            "tracing sampling rate must be at most {PER_MILLION}"
        )));
    }
    let instance_id = values.text(name::DISTRIBUTED_TRACING_INSTANCE_ID);
    Ok(Some(Tracing {
        address: values.text(name::DISTRIBUTED_TRACING_ADDRESS).to_owned(),
        service_name: values
            .text(name::DISTRIBUTED_TRACING_SERVICE_NAME)
            .to_owned(),
        instance_id: (!instance_id.is_empty()).then(|| instance_id.to_owned()),
        // Both numbers are small enough for an exact conversion.
        sampling_rate: rate as f64 / PER_MILLION as f64,
    }))
}

#[cfg(test)]
mod tests {
    use super::super::tests::settings;

    fn read(flags: &[&str]) -> Result<Option<super::Tracing>, String> {
        Ok(settings(flags, &[])?.tracing)
    }

    const ON: &str = "--enable-distributed-tracing";

    #[test]
    fn the_defaults_are_those_of_etcd() {
        assert_eq!(read(&[]), Ok(None));
        let tracing = read(&[ON]).unwrap().unwrap();
        assert_eq!(tracing.address, "localhost:4317");
        assert_eq!(tracing.service_name, "etcd");
        assert_eq!(tracing.instance_id, None);
        assert_eq!(tracing.sampling_rate, 0.0);
    }

    #[test]
    fn the_sampling_rate_is_per_million() {
        let read_with_rate =
            |rate: &str| read(&[ON, &format!("--distributed-tracing-sampling-rate={rate}")]);
        assert_eq!(
            read_with_rate("1000000").unwrap().unwrap().sampling_rate,
            1.0
        );
        assert_eq!(
            read_with_rate("250000").unwrap().unwrap().sampling_rate,
            0.25
        );
        for invalid in ["-1", "1000001"] {
            let error = read_with_rate(invalid).unwrap_err();
            assert!(error.contains("tracing sampling rate must be"), "{error}");
        }
        // The rate is not checked if tracing is disabled.
        let off = read(&["--distributed-tracing-sampling-rate=-1"]);
        assert_eq!(off, Ok(None));
    }
}
