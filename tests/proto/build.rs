//! Generates the Rust types from our .proto files, without protoc.

const PROTO_FOLDER: &str = "../../store/common/proto/proto";

/// Messages with a password, its hash or a token. `store/common/proto/src/secret.rs` implements `Debug` for them.
const SECRET_MESSAGES: [&str; 7] = [
    "etcdserverpb.AuthenticateRequest",
    "etcdserverpb.AuthenticateResponse",
    "etcdserverpb.AuthUserAddRequest",
    "etcdserverpb.AuthUserChangePasswordRequest",
    "authpb.User",
    "mainstay.entry.UserAdd",
    "mainstay.entry.UserChangePassword",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "etcdserverpb/rpc.proto",
        "mainstay/admin.proto",
        "mainstay/entry.proto",
        "mainstay/migration.proto",
        "mainstay/peer.proto",
        "v3electionpb/election.proto",
        "v3lockpb/lock.proto",
    ];
    let descriptors = protox::compile(files, [PROTO_FOLDER])?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), {
        use protox::prost::Message;
        descriptors.encode_to_vec()
    })?;
    println!("cargo:rerun-if-changed={PROTO_FOLDER}");
    tonic_prost_build::configure()
        // A member has its own gRPC layer.
        .build_server(false)
        .bytes(".")
        .skip_debug(SECRET_MESSAGES)
        .compile_fds(descriptors)?;
    Ok(())
}
