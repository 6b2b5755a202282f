use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter, duplex};

use super::*;
use crate::budget::Budget;

fn connection() -> Arc<ConnectionState> {
    ConnectionState::new(Budget::new(Default::default()))
}

fn buffered<I: AsyncWrite + Unpin>(io: I) -> (WriteBuffer<I>, BufferedIo<I>) {
    let switch = Switch::default();
    switch.turn_on();
    WriteBuffer::new(io, switch, &connection(), false)
}

#[tokio::test]
async fn flushed_pieces_leave_together_when_the_connection_waits() {
    let (mut client, io) = duplex(1000);
    let (buffer, mut io) = buffered(io);
    let mut received = [0; 100];
    for piece in ["message", "trailers"] {
        io.write_all(piece.as_bytes()).await.unwrap();
        io.flush().await.unwrap();
    }
    assert!(client.read(&mut received).now_or_never().is_none());
    assert!(
        buffer
            .drive(std::future::pending::<()>())
            .now_or_never()
            .is_none()
    );
    assert_eq!(client.read(&mut received).await.unwrap(), 15);
    assert_eq!(buffer.0.lock().bytes.capacity(), 0);
}

#[tokio::test]
async fn a_client_that_does_not_read_costs_one_buffer_and_its_loss_ends_the_connection() {
    let (mut client, io) = duplex(10);
    let (buffer, mut io) = buffered(io);
    let write = || io.write(&[0; 5000]).now_or_never().map(Result::unwrap);
    assert_eq!(
        std::iter::from_fn(write).sum::<usize>(),
        WRITE_BUFFER_BYTES + 10
    );
    client.read_exact(&mut [0; 7]).await.unwrap();
    let progress = io.write(&[0; 5000]).now_or_never().map(Result::unwrap);
    assert_eq!(progress, Some(7));
    assert_eq!(buffer.0.lock().bytes.capacity(), WRITE_BUFFER_BYTES);
    drop(client);
    assert!(buffer.drive(std::future::pending::<()>()).await.is_err());
}

#[tokio::test]
async fn a_client_that_keeps_sending_delays_a_write_by_one_turn() {
    let (mut client, io) = duplex(1000);
    let (buffer, mut io) = buffered(io);
    io.write_all(b"pong").await.unwrap();
    let mut sink = tokio::io::sink();
    let reading = pin!(tokio::io::copy(&mut io, &mut sink));
    let mut connection = pin!(buffer.drive(reading));
    for is_sent in [false, true] {
        client.write_all(b"request").await.unwrap();
        assert!(connection.as_mut().now_or_never().is_none());
        assert_eq!(client.read(&mut [0; 9]).now_or_never().is_some(), is_sent);
    }
}

#[tokio::test]
async fn a_socket_is_booked_for_as_long_as_it_takes_no_more() {
    for has_tls in [false, true] {
        let (connection, (mut client, io)) = (connection(), duplex(10));
        connection.mark_authenticated();
        let (_buffer, mut io) = WriteBuffer::new(io, Switch::default(), &connection, has_tls);
        let booked = || connection.budget().backlog.bytes();
        assert_eq!((io.write(&[0; 10]).await.unwrap(), booked()), (10, 0));
        assert!(io.write(&[0]).now_or_never().is_none());
        io.flush().await.unwrap();
        assert_eq!(
            booked(),
            (80 << 10) + usize::from(has_tls) * TLS_BUFFER_BYTES
        );
        client.read_u8().await.unwrap();
        assert_eq!((io.write(&[0]).await.unwrap(), booked()), (1, 0));
    }
}

#[tokio::test]
async fn only_some_stalled_connections_keep_a_buffer() {
    let (switch, all) = (Switch::default(), connection());
    switch.turn_on();
    for _ in 0..2 {
        let mut stalled = Vec::new();
        for number in 0..2 * WAITING_WRITE_BUFFERS {
            let (client, io) = duplex(10);
            let (buffer, mut io) = WriteBuffer::new(io, switch.clone(), &all, false);
            let expected = if number < WAITING_WRITE_BUFFERS {
                5000
            } else {
                10
            };
            assert_eq!(io.write(&[0; 5000]).await.unwrap(), expected);
            assert!(
                buffer
                    .drive(std::future::pending::<()>())
                    .now_or_never()
                    .is_none()
            );
            stalled.push((client, buffer));
        }
    }
}

/// The model is the sequence of all written bytes. `BufWriter` keeps bytes until a flush, as TLS can.
#[tokio::test(start_paused = true)]
async fn the_client_gets_each_byte_once_and_in_order() {
    for seed in 1..40_u64 {
        let mut state = seed;
        let mut random = move |below: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 33) as usize % below
        };
        let sent = Vec::from_iter((0..random(4 * WRITE_BUFFER_BYTES)).map(|at| (at % 251) as u8));
        let (mut client, io) = duplex(16 << random(14));
        let switch = Switch::default();
        let (buffer, mut io) =
            WriteBuffer::new(BufWriter::new(io), switch.clone(), &connection(), false);
        let connection = pin!(async {
            let mut rest = &sent[..];
            while !rest.is_empty() {
                let length = rest.len().min(1 << random(18));
                let (head, tail) = rest[..length].split_at(random(length));
                let pieces = [head, tail].map(IoSlice::new);
                rest = &rest[io.write_vectored(&pieces).await.unwrap()..];
                match random(6) {
                    0 => switch.turn_on(),
                    1 => tokio::task::yield_now().await,
                    _ => io.flush().await.unwrap(),
                }
            }
            io.flush().await.unwrap();
            if seed % 2 == 0 {
                io.read_u8().await.unwrap();
            }
            io.shutdown().await.unwrap();
        });
        let receive = async {
            let mut received = vec![0; sent.len()];
            client.read_exact(&mut received).await?;
            client.write_u8(0).await?;
            client.read_to_end(&mut received).await?;
            Ok(received)
        };
        let both = async { tokio::try_join!(buffer.drive(connection), receive) };
        let result = tokio::time::timeout(Duration::from_secs(1), both).await;
        assert!(result.unwrap().unwrap().1 == sent, "seed {seed}");
    }
}
