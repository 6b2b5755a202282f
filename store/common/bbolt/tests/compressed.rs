//! A compressed backup reads like the plain one, and damage to it is refused.

use std::fs::File;
use std::io::{Read, Seek, Write};

use mainstay_bbolt::{Db, Error, Form, Input, Output, Writer, packed, trailer};
use zeekstd::{EncodeOptions, FrameSizePolicy, SeekTable};

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

const BUCKET: &[u8] = b"key";

fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

fn bytes(mut file: File) -> Vec<u8> {
    let mut bytes = Vec::new();
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

fn rows(count: u64, value_bytes: usize, is_random: bool) -> Rows {
    let mut state = count;
    let mut next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 56) as u8 * u8::from(is_random)
    };
    let row = |number: u64| {
        let value = Vec::from_iter((0..value_bytes).map(|_| next()));
        (number.to_be_bytes().to_vec(), value)
    };
    (0..count).map(row).collect()
}

fn write(rows: &Rows, form: Form) -> Vec<u8> {
    let mut writer = Writer::new(tempfile::tempfile().unwrap(), form).unwrap();
    put_all(&mut writer, rows);
    bytes(writer.finish().unwrap())
}

fn put_all(writer: &mut Writer<impl Write>, rows: &Rows) {
    let mut bucket = writer.bucket(BUCKET);
    for (key, value) in rows {
        bucket.put(key, value).unwrap();
    }
    bucket.finish().unwrap();
}

fn send(rows: &Rows) -> Vec<u8> {
    let mut writer = packed::begin(Vec::new()).unwrap();
    put_all(&mut writer, rows);
    packed::finish(writer).unwrap()
}

fn receive(stream: &[u8]) -> Result<Vec<u8>, Error> {
    let file = file(stream);
    packed::complete(&file, |_, _| {}).map(|()| bytes(file))
}

#[test]
fn a_stream_that_is_cut_or_changed_gives_no_backup_with_other_rows() {
    let rows = rows(40, 100, true);
    let stream = send(&rows);
    assert!(packed::is_start(&stream) && !packed::is_start(&write(&rows, Form::Plain)));
    for at in (0..stream.len()).step_by(7) {
        assert!(receive(&stream[..at]).is_err(), "cut at {at}");
        let mut changed = stream.clone();
        changed[at] ^= 1 << (at % 8);
        if let Ok(backup) = receive(&changed) {
            assert!(read(&backup).unwrap() == rows, "changed at {at}");
        }
    }
}

/// As a download does it.
fn pack(plain: &[u8]) -> Vec<u8> {
    let mut output = Output::new(Vec::new(), Form::Compressed).unwrap();
    output.write_all(plain).unwrap();
    output.finish().unwrap()
}

fn pack_with_library(plain: &[u8], frame_bytes: u32) -> Vec<u8> {
    let mut packed = Vec::new();
    let options =
        EncodeOptions::new().frame_size_policy(FrameSizePolicy::Uncompressed(frame_bytes));
    let mut encoder = options.into_encoder(&mut packed).unwrap();
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap();
    packed
}

fn read(bytes: &[u8]) -> Result<Rows, Error> {
    let file = file(bytes);
    trailer::verify(&file)?;
    let db = Db::open(&file)?;
    let mut scan = db.scan();
    let mut rows = Rows::new();
    for bucket in scan.buckets()? {
        scan.rows::<Error>(&bucket, |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
    }
    Ok(rows)
}

/// A file with one frame for each part, of which the seek table declares the given size.
fn with_declared_sizes(parts: &[(&[u8], usize)]) -> Vec<u8> {
    let (mut packed, mut table) = (Vec::new(), SeekTable::new());
    for (part, declared) in parts {
        let mut frame = Vec::with_capacity(zstd_safe::compress_bound(part.len()));
        zstd_safe::compress(&mut frame, part, 1).unwrap();
        table
            .log_frame(frame.len() as u32, *declared as u32)
            .unwrap();
        packed.extend(frame);
    }
    table.into_serializer().read_to_end(&mut packed).unwrap();
    packed
}

#[test]
fn every_compressed_file_has_the_bytes_and_the_rows_of_the_plain_one() {
    for rows in [
        rows(0, 0, false),
        rows(3, 10, true),
        rows(40_000, 60, false),
        rows(700, 4096, true),
        rows(3, 1 << 20, true),
    ] {
        let plain = write(&rows, Form::Plain);
        for packed in [
            write(&rows, Form::Compressed),
            pack(&plain),
            receive(&send(&rows)).unwrap(),
            pack_with_library(&plain, 1000),
            pack_with_library(&plain, 2 << 20),
        ] {
            let mut by_zstd = Vec::with_capacity(plain.len());
            zstd_safe::decompress(&mut by_zstd, &packed).unwrap();
            assert!(by_zstd == plain);
            let mut by_seek_table = Vec::new();
            let mut decoder = zeekstd::Decoder::new(std::io::Cursor::new(&packed)).unwrap();
            decoder.read_to_end(&mut by_seek_table).unwrap();
            assert!(by_seek_table == plain);
            let mut copy = Vec::new();
            Input::open(&file(&packed))
                .unwrap()
                .copy_to(&mut copy)
                .unwrap();
            assert!(copy == plain);
            assert!(read(&packed).unwrap() == rows);
        }
    }
}

#[test]
fn what_large_values_share_is_stored_only_a_few_times() {
    let shared = rows(1, 20_000, true).remove(0).1;
    let rows = Rows::from_iter((0..500_u64).map(|key| (key.to_be_bytes().into(), shared.clone())));
    assert!(receive(&send(&rows)).unwrap().len() < 20 * shared.len());
}

#[test]
fn a_file_that_is_cut_or_changed_never_gives_other_rows() {
    let rows = rows(40, 4096, false);
    for packed in [
        write(&rows, Form::Compressed),
        pack(&write(&rows, Form::Plain)),
    ] {
        let mut harmless_changes = 0;
        // Most of the meta pages is empty.
        for at in (0..packed.len()).filter(|at| packed[*at] != 0 || at % 16 == 0) {
            assert!(read(&packed[..at]).is_err(), "cut at {at}");
            let mut changed = packed.clone();
            changed[at] ^= 1 << (at % 8);
            if let Ok(found) = read(&changed) {
                assert!(found == rows, "changed at {at}");
                harmless_changes += 1;
            }
        }
        // A frame has a few bits that mean nothing, and zeros can be copied from many places.
        assert!(harmless_changes < packed.len() / 10, "{harmless_changes}");
        assert!(read(&[&packed[..], b"\n"].concat()).is_err());
        assert!(read(&[&packed[..], &packed].concat()).is_err());
    }
}

#[test]
fn a_file_that_unpacks_beyond_its_declared_size_is_refused_before_that_is_read() {
    let plain = write(&rows(3, 10, true), Form::Plain);
    let (start, rest) = plain.split_at(8192);
    let zeros = vec![0; 4 << 20];
    let lawful = with_declared_sizes(&[(start, start.len()), (rest, rest.len())]);
    assert_eq!(read(&lawful).unwrap().len(), 3);
    let mut beyond_header = vec![(&plain[..], plain.len())];
    beyond_header.extend([(&zeros[..], zeros.len()); 20]);
    let huge = [&plain[..], &zeros, &zeros].concat();
    for (parts, reason) in [
        (&beyond_header[..], "its header declares only"),
        (&[(&huge[..], huge.len())], "the limit is"),
        (&[(&huge[..], plain.len())], "frame 0 does not unpack"),
        (&[(start, plain.len())], "frame 0 does not unpack"),
    ] {
        let opened = Input::open(&file(&with_declared_sizes(parts)));
        let error = opened.map(drop).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    let later = with_declared_sizes(&[(start, start.len()), (&zeros, rest.len())]);
    let error = read(&later).unwrap_err().to_string();
    assert!(error.contains("frame 1 does not unpack"), "{error}");
}

#[test]
fn a_file_that_another_tool_has_compressed_is_refused_with_the_remedy() {
    let plain = write(&rows(3, 10, true), Form::Plain);
    let mut by_hand = Vec::with_capacity(plain.len());
    zstd_safe::compress(&mut by_hand, &plain, 3).unwrap();
    let error = read(&by_hand).unwrap_err().to_string();
    assert!(error.contains("zstd -d"), "{error}");
    for (start, command) in [
        (&b"\x1f\x8b\x08\0"[..], "gunzip"),
        (b"PK\x03\x04", "unzip"),
        (b"\x50\x2a\x4d\x18", "zstd -d"),
    ] {
        let error = read(&[start, &by_hand].concat()).unwrap_err().to_string();
        assert!(error.contains(command), "{error}");
    }
}
