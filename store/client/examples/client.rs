//! A client that is configured in code: TLS with a client certificate, a user, a namespace and a
//! deadline. `Client::from_env` reads the same environment variables as this program.

use std::env::var;
use std::time::Duration;

use mainstay_client::{Client, Error, TlsFiles};

#[tokio::main]
async fn main() -> Result<(), Error> {
    // List all members: when one does not respond, the client tries the next.
    let endpoints = var("MAINSTAY_ENDPOINTS").unwrap_or("http://127.0.0.1:2379".to_owned());
    let mut builder = Client::builder()
        .endpoints(endpoints.split(','))
        .namespace("examples/client/")
        .deadline(Duration::from_secs(5));
    if let Ok(ca_file) = var("MAINSTAY_CACERT") {
        let (certificate, key) = (var("MAINSTAY_CERT"), var("MAINSTAY_KEY"));
        // The client reads the files again for each connection, so they can be rotated while it runs.
        builder = builder.tls(TlsFiles {
            trusted_ca: Some(ca_file.into()),
            pair: certificate
                .ok()
                .zip(key.ok())
                .map(|(certificate, key)| (certificate.into(), key.into())),
            ..TlsFiles::default()
        });
    }
    if let (Ok(name), Ok(password)) = (var("MAINSTAY_USER"), var("MAINSTAY_PASSWORD")) {
        builder = builder.user(name, password);
    }
    let client = builder.build()?;

    client.put("greeting", "hello").await?;
    let found = client.get("greeting").await?;
    let greeting = found.first().map(|kv| &kv.value[..]);
    println!("{:?}", greeting.map(String::from_utf8_lossy));
    assert_eq!(greeting, Some(&b"hello"[..]));
    client.delete("greeting").await?;
    Ok(())
}
