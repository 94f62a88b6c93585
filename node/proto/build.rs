//! Generates the client API's code from the `.proto` files, in pure Rust, so that the build needs no `protoc`.

/// The value of the field type `bytes` in a protobuf descriptor.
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
    // Declare `WatchResponse.events` as bytes, so that each event is encoded only once for all its watchers. The wire
    // format is the same.
    let messages = files.file.iter_mut().flat_map(|file| &mut file.message_type);
    let responses = messages.filter(|message| message.name() == "WatchResponse");
    for field in responses.flat_map(|response| &mut response.field) {
        if field.name() == "events" {
            field.r#type = Some(BYTES);
            field.type_name = None;
        }
    }
    // With `Bytes` fields, keys and values stay slices of the socket's read buffer.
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
