//! Build script. Compiles `nacos.proto` with protox and embeds the prebuilt console, so that
//! neither protoc nor Node.js is required. Also links the allocator's options into every build.

use std::error::Error;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() -> Result<(), Box<dyn Error>> {
    // cargo-fuzz sets this.
    println!("cargo::rustc-check-cfg=cfg(fuzzing)");
    println!("cargo::rustc-env=OPT_LEVEL={}", env::var("OPT_LEVEL")?);
    println!("cargo::rerun-if-changed=../../proto");
    let files = protox::compile(["nacos.proto"], ["../../proto"])?;
    // A request has few headers, so a `BTreeMap` is cheaper than hashing their names.
    prost_build::Config::new().bytes(["."]).btree_map(["."]).compile_fds(files)?;
    println!("cargo::rerun-if-changed=allocator.c");
    // No Rust code references the symbol, so force the linker to keep it.
    cc::Build::new().file("allocator.c").link_lib_modifier("+whole-archive").compile("allocator");
    pack_console()
}

/// Packs each console file separately, lists the scripts in `console_scripts.rs`, and records the
/// URL prefix from which the page loads them.
fn pack_console() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=console/dist");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let (built, packed) = (Path::new("console/dist"), out.join("console"));
    fs::create_dir_all(&packed)?;
    let mut scripts = Vec::new();
    for entry in fs::read_dir(built)? {
        let name = entry?.file_name();
        if Path::new(&name).extension().is_some_and(|it| it == "js") {
            scripts.push(format!("file!({:?}, SCRIPT)", name.to_string_lossy()));
        }
        let mut file = GzEncoder::new(Vec::new(), Compression::best());
        file.write_all(&fs::read(built.join(&name))?)?;
        fs::write(packed.join(name), file.finish()?)?;
    }
    scripts.sort();
    let list = format!("static SCRIPTS: [Asset; {}] = [{}];", scripts.len(), scripts.join(", "));
    fs::write(out.join("console_scripts.rs"), list)?;
    let page = fs::read_to_string(built.join("index.html"))?;
    let hash = page.split("/console/-/").nth(1).and_then(|rest| rest.split('/').next());
    println!(
        "cargo::rustc-env=CONSOLE_HASH={}",
        hash.ok_or("index.html references no console assets")?
    );
    Ok(())
}
