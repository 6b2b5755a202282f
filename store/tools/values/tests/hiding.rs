//! What `get` and `history` show of compressed, damaged and hostile values.

use std::io::Write as _;

use anyhow::Result;
use clap::{Args, Command};
use flate2::{Compression, write::DeflateEncoder};
use mainstay_proto::mvccpb::KeyValue;
use mainstay_values::kubernetes::decode;
use mainstay_values::{Printer, Version, Versions};

const SECRET: &str = r#"{"kind":"Secret","apiVersion":"v1","data":{"password":"hunter2"}}"#;

fn frame(algorithm: u8, body: &[u8]) -> Vec<u8> {
    let head = [0, b'k', b'8', b's', algorithm];
    let checksum = crc32c::crc32c(&[&head, body].concat());
    [&head[..], &checksum.to_le_bytes(), body].concat()
}

fn deflated(plain: &[u8], length: usize) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    prost::encode_length_delimiter(length, &mut body)?;
    let mut encoder = DeflateEncoder::new(body, Compression::fast());
    encoder.write_all(plain)?;
    Ok(frame(1, &encoder.finish()?))
}

fn flags<T: Args>(line: &str) -> Result<T> {
    let command = T::augment_args(Command::new("").no_binary_name(true));
    let matches = command.try_get_matches_from(line.split_whitespace())?;
    Ok(T::from_arg_matches(&matches)?)
}

/// How many of the five outputs contain the password.
fn showing(key: &str, value: &[u8], flag: &str) -> Result<usize> {
    let kv = |value: &[u8]| KeyValue {
        key: key.to_owned().into(),
        value: value.to_vec().into(),
        ..KeyValue::default()
    };
    let mut outputs = [const { Vec::new() }; 5];
    let (of_get, of_history) = outputs.split_at_mut(3);
    for (out, format) in of_get.iter_mut().zip(["", "--prefix", "-o json"]) {
        Printer::new(&flags(&format!("{key} {format} {flag}"))?, out, true).add(&kv(value))?;
    }
    for (out, format) in of_history.iter_mut().zip(["--diff", "-o yaml"]) {
        let mut versions = Versions::new(&flags(&format!("{key} {format} {flag}"))?);
        let other = SECRET.replace("hunter2", "other");
        for (revision, value) in (1..).zip([other.as_bytes(), value, other.as_bytes()]) {
            versions.add(Version::new(&kv(value), revision, false));
        }
        versions.print(out, false, "")?;
    }
    let texts = outputs.iter().map(|out| String::from_utf8_lossy(out));
    Ok(texts.filter(|text| text.contains("hunter2")).count())
}

#[test]
fn a_secret_is_hidden_by_its_kind_or_by_its_key() -> Result<()> {
    let by_kind = [
        // The API server 1.38.0 has stored this Secret, which has the password in an annotation too.
        include_bytes!("compressed-secret.bin").to_vec(),
        deflated(SECRET.as_bytes(), SECRET.len())?,
        frame(0, SECRET.as_bytes()),
        SECRET.replace("data", "dbta").into(),
        // A wrong length has moved the password into the type.
        b"k8s\0\x0a\x0c\x0a\x02v1\x12\x06Secret\x12\x0b\x1a\x07hunter2\x12\x7f".into(),
        b"\xd9\xd9\xf7\xa3\x4aapiVersion\x42v1\x44kind\x46Secret\x44data\x47hunter2".into(),
    ];
    let by_key = [
        SECRET[1..].into(),
        SECRET.replace("Secret", "Secreu").into(),
    ];
    for (key, is_of_secret) in [
        ("/registry/secrets/shop/db", true),
        ("/registry/secrets/db", true),
        ("/team/one/secrets/shop/db", true),
        ("/registry/configmaps/secrets/db", false),
        ("/app/secrets", false),
    ] {
        for value in by_kind.iter().chain(&by_key) {
            let is_hidden = is_of_secret || by_kind.contains(value);
            let counts = [
                showing(key, value, "")?,
                showing(key, value, "--show-secrets")?,
            ];
            let value = value.escape_ascii();
            assert_eq!(counts, [if is_hidden { 0 } else { 5 }, 5], "{key} {value}");
        }
    }
    Ok(())
}

#[test]
fn a_bad_frame_is_a_problem_and_shows_nothing() -> Result<()> {
    let (plain, bomb) = (SECRET.as_bytes(), vec![b' '; 3 << 20]);
    let whole = deflated(plain, plain.len())?;
    for (value, problem) in [
        (whole[..7].to_vec(), "cut off"),
        (whole[..whole.len() - 1].to_vec(), "checksum"),
        (frame(2, plain), "algorithm 2"),
        (frame(0, &whole), "no object"),
        (deflated(plain, plain.len() + 1)?, "length"),
        (deflated(&bomb, 10)?, "length"),
        (deflated(&bomb, bomb.len())?, "2 MiB"),
    ] {
        let problems = String::from_iter(decode(&value).unwrap().problems);
        assert!(problems.contains(problem), "{problems}");
        assert_eq!(showing("key", &value, "")?, 0);
    }
    Ok(())
}

#[test]
fn deep_json_does_not_overflow_the_stack() {
    assert!(decode("[".repeat(1 << 20).as_bytes()).is_none());
    // Old versions of serde_json parse the text below this key again, and count its levels from zero.
    let nested = (0..100).fold("0".to_owned(), |inner, _| {
        let text = inner.replace('\\', "\\u005c").replace('"', "\\u0022");
        let (open, close) = ("[".repeat(120), "]".repeat(120));
        format!(r#"{open}{{"$serde_json::private::RawValue":"{text}"}}{close}"#)
    });
    assert!(decode(nested.as_bytes()).is_none());
}
