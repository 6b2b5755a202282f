//! Compiles RocksDB once for all optimised builds on this machine, and once for the others.
//!
//! `librocksdb-sys` can compile RocksDB too. But it calls the compiler for each of the 340 files, and the compiler spends
//! most of its time on the headers that all files share. This script passes groups of files to the compiler, which is much
//! faster. It keeps the library in the cache of `cargo xtask`, for all target folders and checkouts.
//!
//! `.cargo/config.toml` sets `ROCKSDB_LIB_DIR`. With it, `librocksdb-sys` compiles nothing, and only tells the linker to use
//! the libraries `rocksdb` and `stdc++`. This script tells the linker where they are, and in which order it needs them.

use std::env;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cc::Build;
use rustflags::Flag;

/// `ROCKSDB_LIB_DIR` in `.cargo/config.toml`.
const FROM_THIS_SCRIPT: &str = "see-store-rocksdb";
/// How many files the compiler gets at once. In larger groups, the headers take less time. But each compiler needs more
/// memory (1.4 GB for a group of this size), and machines with many cores cannot use all of them.
const GROUP_SIZE: usize = 44;
/// The beginning of the name of the folder in which RocksDB is compiled. `cargo xtask` counts the files in this folder to
/// show the progress (`tests/xtask/src/progress.rs`).
const WORK_FOLDER: &str = "compiling-";

/// Parts of RocksDB's folder `utilities` that Mainstay does not use, by the beginning of their path. They are not compiled.
/// The linker accepts that, because it drops the unused functions that call them. If the linker reports an undefined
/// `rocksdb::` symbol, remove the part that defines it from this list.
const UNUSED_UTILITIES: &[&str] = &[
    "agg_merge/",
    "backup/",
    "blob_db/",
    "cache_dump_load",
    "cassandra/",
    "env_mirror",
    "fault_injection_",
    "option_change_migration/",
    "persistent_cache/",
    "secondary_index/",
    "simulator_cache/",
    "sorted_run_builder/",
    // All of `transactions/` except `snapshot_checker.cc`, which compactions use.
    "transactions/lock/",
    "transactions/optimistic_",
    "transactions/pessimistic_",
    "transactions/transaction_",
    "transactions/write_",
];

/// The options that `librocksdb-sys` sets on Linux and for the features in our `Cargo.toml`.
const DEFINITIONS: &[(&str, Option<&str>)] = &[
    ("NDEBUG", Some("1")),
    ("LZ4", Some("1")),
    ("ZSTD", Some("1")),
    ("HAVE_ALIGNED_NEW", None),
    ("HAVE_UINT128_EXTENSION", None),
    ("OS_LINUX", None),
    ("ROCKSDB_PLATFORM_POSIX", None),
    ("ROCKSDB_LIB_IO_POSIX", None),
    ("ROCKSDB_SCHED_GETCPU_PRESENT", None),
    ("ROCKSDB_AUXV_GETAUXVAL_PRESENT", None),
    ("ROCKSDB_FALLOCATE_PRESENT", None),
    ("ROCKSDB_RANGESYNC_PRESENT", None),
];

/// Instructions of x86 processors that RocksDB can use: the name in Rust, and the option of the C++ compiler.
const X86_INSTRUCTIONS: &[(&str, &str)] = &[
    ("sse4.2", "-msse4.2"),
    ("pclmulqdq", "-mpclmul"),
    ("avx2", "-mavx2"),
    ("bmi1", "-mbmi"),
    ("lzcnt", "-mlzcnt"),
];

fn main() -> Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if env::var("ROCKSDB_LIB_DIR").as_deref() != Ok(FROM_THIS_SCRIPT) {
        // The user provides a library. Or cargo runs outside of the checkout and does not read its configuration: then
        // `librocksdb-sys` has compiled RocksDB.
        return Ok(());
    }
    let sources = folder("DEP_ROCKSDB_CARGO_MANIFEST_DIR")?;
    let output = folder("OUT_DIR")?;
    let build = compiler_options();
    let library = ensure_library(&build, &sources, &output)?;
    copy(&library, &output.join("librocksdb.a"))?;
    copy(&static_cpp_library(&build)?, &output.join("libstdc++.a"))?;
    println!("cargo::rustc-link-search=native={}", output.display());
    // `librocksdb-sys` passes the two libraries to the linker last. But GNU ld, which Rust uses on ARM, searches each library
    // only once, for symbols that are missing at that point. So the libraries must also come before lz4, zstd and the C
    // library.
    println!("cargo::rustc-link-lib=static:+whole-archive,-bundle=rocksdb");
    println!("cargo::rustc-link-lib=static:-bundle=stdc++");
    Ok(())
}

/// The options with which `librocksdb-sys` compiles RocksDB, without the include folders. Compare them with its `build.rs`
/// before you change its version.
///
/// All optimised profiles share one library, with the level of RocksDB's own build. Without optimisation, the library
/// compiles in half the time.
fn compiler_options() -> Build {
    let level = match env::var("OPT_LEVEL").as_deref() {
        Ok("0") => 0,
        _ => 2,
    };
    let mut build = Build::new();
    build.cpp(true).std("c++20").opt_level(level).debug(false);
    build.warnings(false).flag("-include").flag("cstdint");
    for (name, value) in DEFINITIONS {
        build.define(name, *value);
    }
    add_processor_options(&mut build);
    build
}

/// Lets RocksDB use the same instructions as our Rust code, for example the one for CRC32C.
fn add_processor_options(build: &mut Build) {
    let target_cpu = |flag| match flag {
        Flag::Codegen { opt, value } if opt == "target-cpu" => value,
        _ => None,
    };
    let processor = rustflags::from_env().filter_map(target_cpu).last();
    match env::var("CARGO_CFG_TARGET_ARCH").as_deref() {
        Ok("x86_64") => {
            if let Some(name) = processor {
                build.flag_if_supported(format!("-march={name}"));
            }
            // Needed if the C++ compiler does not know this processor, or if Rust has only the option `target-feature`.
            let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
            for (name, flag) in X86_INSTRUCTIONS {
                if features.split(',').any(|feature| feature == *name) {
                    build.flag(flag);
                }
            }
        }
        Ok("aarch64") => {
            // If no processor is set, use the options of RocksDB's own build. RocksDB checks at run time which of these
            // instructions it can use.
            let flag = match processor {
                Some(name) => format!("-mcpu={name}"),
                None => "-march=armv8-a+crc+crypto".to_owned(),
            };
            build.flag_if_supported(flag);
        }
        _ => {}
    }
}

/// Returns the path of the library in the cache. Compiles it if no build on this machine has done so yet.
fn ensure_library(build: &Build, sources: &Path, output: &Path) -> Result<PathBuf> {
    let name = library_name(build, sources)?;
    let cache = cache(output);
    let library = cache.join(&name);
    // `compile` gives this name only to a complete library.
    if library.exists() {
        return Ok(library);
    }
    match lock(&cache) {
        Ok(_lock) => {
            // Another build may have compiled the library while this one waited for the lock.
            if !library.exists() {
                compile(build, sources, &cache, &library)?;
            }
            Ok(library)
        }
        Err(error) => {
            println!(
                "cargo::warning=cannot write to {}, so RocksDB is compiled only for this target folder; to avoid this, set \
                 MAINSTAY_CACHE to another folder ({error:#})",
                cache.display()
            );
            let library = output.join(&name);
            compile(build, sources, output, &library)?;
            Ok(library)
        }
    }
}

/// A file name that is different for different sources, targets, processors, compilers and options.
fn library_name(build: &Build, sources: &Path) -> Result<String> {
    let compiler = build.try_get_compiler()?;
    // The predefined macros contain the versions of the compiler and of the C++ library. They also contain the instructions
    // that the compiler may use. With `-march=native`, these are different on each machine.
    let mut command = compiler.to_command();
    command.args(["-x", "c++", "-E", "-dM", "/dev/null"]);
    let macros = command.output().context("cannot run the C++ compiler")?;
    let errors = String::from_utf8_lossy(&macros.stderr);
    ensure!(macros.status.success(), "the C++ compiler fails: {errors}");
    let mut hasher = DefaultHasher::new();
    (compiler.args(), macros.stdout, include_str!("build.rs")).hash(&mut hasher);
    // These files contain the versions of RocksDB, lz4 and zstd.
    for file in [
        sources.join("Cargo.toml"),
        folder("DEP_LZ4_INCLUDE")?.join("lz4.h"),
        folder("DEP_ZSTD_INCLUDE")?.join("zstd.h"),
    ] {
        let text = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        text.hash(&mut hasher);
    }
    let target = env::var("TARGET")?;
    Ok(format!("{target}-{:016x}.a", hasher.finish()))
}

/// Creates the cache and locks it, so that only one build compiles RocksDB. The others wait for its library.
fn lock(cache: &Path) -> Result<File> {
    fs::create_dir_all(cache)?;
    let file = File::create(cache.join("lock"))?;
    file.lock()?;
    Ok(file)
}

/// Compiles RocksDB in a new folder in `parent`, and moves the library to `library` when it is complete.
fn compile(build: &Build, sources: &Path, parent: &Path, library: &Path) -> Result<()> {
    remove_interrupted(parent);
    // The name of the folder is always different, because compilers of an interrupted build may still run and write files.
    let work = tempfile::Builder::new()
        .prefix(WORK_FOLDER)
        .tempdir_in(parent)
        .with_context(|| format!("cannot create a folder in {}", parent.display()))?;
    let mut build = build.clone();
    build
        .out_dir(work.path())
        .include(sources.join("rocksdb/include"))
        .include(sources.join("rocksdb"))
        .include(folder("DEP_LZ4_INCLUDE")?)
        .include(folder("DEP_ZSTD_INCLUDE")?);

    let list = fs::read_to_string(sources.join("rocksdb_lib_sources.txt"))?;
    // `librocksdb-sys` has its own `build_version.cc`, which names the commit of RocksDB.
    let mut files: Vec<PathBuf> = list
        .split_whitespace()
        .filter(|file| *file != "util/build_version.cc" && !is_unused(file))
        .map(|file| sources.join("rocksdb").join(file))
        .collect();
    files.push(sources.join("build_version.cc"));
    for (index, group) in files.chunks(GROUP_SIZE).enumerate() {
        let include = |file: &PathBuf| format!("#include \"{}\"\n", file.display());
        let path = work.path().join(format!("group-{index}.cc"));
        fs::write(&path, group.iter().map(include).collect::<String>())?;
        build.file(path);
    }
    let objects = build.try_compile_intermediates()?;
    let archive = build.try_create_archive("rocksdb", objects)?;
    // Without this, the file could be incomplete after a power failure.
    File::open(&archive)?.sync_all()?;
    fs::rename(archive, library)?;
    Ok(())
}

fn is_unused(file: &str) -> bool {
    let utility = file.strip_prefix("utilities/").unwrap_or_default();
    let mut unused = UNUSED_UTILITIES.iter();
    unused.any(|prefix| utility.starts_with(prefix))
}

/// Removes the folders of interrupted builds. If that fails, the next build tries it again.
fn remove_interrupted(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(WORK_FOLDER) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

/// The static library of the C++ compiler.
///
/// It is copied next to RocksDB because the linker prefers the shared library if both are in one folder. A static program
/// that needs a shared library crashes before `main`.
fn static_cpp_library(build: &Build) -> Result<PathBuf> {
    let mut command = build.try_get_compiler()?.to_command();
    let output = command.arg("-print-file-name=libstdc++.a").output()?;
    let path = PathBuf::from(String::from_utf8(output.stdout)?.trim());
    ensure!(
        path.is_absolute(),
        "the C++ compiler has no libstdc++.a; install its static library"
    );
    Ok(path)
}

/// The folder for RocksDB in the cache of `cargo xtask` (`tests/xtask/src/paths.rs`), or `output` if there is no cache.
fn cache(output: &Path) -> PathBuf {
    let cache = match (env::var_os("MAINSTAY_CACHE"), env::var_os("HOME")) {
        (Some(cache), _) => PathBuf::from(cache),
        (None, Some(home)) => PathBuf::from(home).join(".cache/mainstay"),
        (None, None) => return output.to_path_buf(),
    };
    cache.join("rocksdb")
}

/// The folder in an environment variable.
fn folder(variable: &str) -> Result<PathBuf> {
    let value = env::var_os(variable).with_context(|| format!("{variable} is not set"))?;
    Ok(value.into())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    Ok(())
}
