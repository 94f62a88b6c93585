//! Compiles the wire format of the client API, in pure Rust: no `protoc` is needed to build.

/// The number of the type `bytes` in a descriptor.
const BYTES: i32 = 12;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    describe()?;
    println!("cargo:rerun-if-changed=api");
    let mut files = protox::compile(
        [
            "api/rpc.proto",
            "api/watch.proto",
            "api/auth.proto",
            "api/lock.proto",
            "api/election.proto",
        ],
        ["api"],
    )?;
    // An event is encoded once for all its watchers, and responses hold its bytes: the same on the wire.
    let messages = files.file.iter_mut().flat_map(|file| &mut file.message_type);
    let responses = messages.filter(|message| message.name() == "WatchResponse");
    for field in responses.flat_map(|response| &mut response.field) {
        if field.name() == "events" {
            field.r#type = Some(BYTES);
            field.type_name = None;
        }
    }
    // Keys and values stay slices of the buffer the socket was read into.
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::Codec")
        .compile_fds(files)?;
    Ok(())
}

/// Writes the descriptors of the files for the JSON gateway and the reflection service, and compiles gRPC's own health service.
fn describe() -> Result<(), Box<dyn std::error::Error>> {
    use protox::prost::Message;

    let mut files = Vec::new();
    for entry in std::fs::read_dir("api")? {
        files.push(entry?.path());
    }
    files.sort();
    let described = protox::compile(files, ["api"])?.encode_to_vec();
    std::fs::write(
        std::path::PathBuf::from(std::env::var("OUT_DIR")?).join("api.bin"),
        described,
    )?;
    tonic_prost_build::configure()
        .codec_path("crate::Codec")
        .compile_fds(protox::compile(["api/health.proto"], ["api"])?)?;
    Ok(())
}
