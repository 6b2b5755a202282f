//! Lists the members of a cluster, shows the state of one, and downloads a backup. If authentication
//! is enabled, run this as root: set `MAINSTAY_USER` and `MAINSTAY_PASSWORD`.

use std::time::Duration;

use mainstay_client::{Client, Error};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let status = client.maintenance().status().await?;
    println!("revision {}, {} bytes", status.revision, status.db_size);
    for member in client.cluster().members().await?.members {
        let role = if member.id == status.leader {
            "leader"
        } else {
            "follower"
        };
        println!("{:x} {} {role}", member.id, member.name);
    }

    let patient = client.maintenance().within(Duration::from_secs(600));
    let (mut snapshot, mut bytes) = (patient.snapshot().await?, 0);
    while let Some(piece) = snapshot.next().await? {
        // A real program writes the pieces to a file.
        bytes += piece.len();
    }
    println!("the backup has {bytes} bytes");
    Ok(())
}
