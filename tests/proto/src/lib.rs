//! Keeps `store/common/proto/generated` equal to what `build.rs` generates from the `.proto` files. The code is committed so that
//! users of the client library need not compile a code generator.

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ffi::OsString;
    use std::fs;
    use std::path::Path;

    fn files(folder: &Path) -> BTreeMap<OsString, Vec<u8>> {
        let entries = fs::read_dir(folder).unwrap().map(Result::unwrap);
        entries
            .map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap()))
            .collect()
    }

    #[test]
    fn the_generated_code_is_up_to_date() {
        let committed =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../store/common/proto/generated");
        let generated = files(Path::new(env!("OUT_DIR")));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            for (name, content) in &generated {
                fs::write(committed.join(name), content).unwrap();
            }
        }
        assert!(
            files(&committed) == generated,
            "run `UPDATE_GOLDEN=1 cargo test --package mainstay-proto-generator`"
        );
    }
}
