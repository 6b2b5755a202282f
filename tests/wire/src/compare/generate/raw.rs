use bytes::Bytes;
use rand::seq::IndexedRandom;

use super::Generator;
use crate::compare::request::Request;

/// Paths and bodies of requests: unknown paths, and known paths with a body that is encoded by hand.
const PATHS: &[(&str, &[u8])] = &[
    ("/etcdserverpb.KV/Nothing", b""),
    ("/etcdserverpb.Nothing/Range", b""),
    ("/nothing/at.all", b"\x0a\x01a"),
    ("/etcdserverpb.Maintenance/Restore", b""),
    ("/grpc.health.v1.Health/Check", b""),
    ("/grpc.health.v1.Health/Check", b"\x0a\x07nothing"),
    // An unknown field, which is ignored: the error is about the missing key.
    ("/etcdserverpb.KV/Range", b"\xf8\x07\x01"),
];

pub fn request(generator: &mut Generator) -> Request {
    let (path, body) = PATHS
        .choose(&mut generator.rng)
        .copied()
        .unwrap_or(PATHS[0]);
    Request::Raw {
        path,
        body: Bytes::from_static(body),
    }
}
