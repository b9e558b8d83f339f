//! Build script. Compiles `nacos.proto` with protox and embeds the prebuilt console, so that
//! neither protoc nor Node.js is required. Also links the allocator's options into every build.

use std::error::Error;
use std::io::Write;
use std::path::Path;
use std::{env, fs};

use flate2::Compression;
use flate2::write::GzEncoder;

const CONSOLE: [&str; 6] =
    ["index.html", "app.js", "app.css", "editor.js", "icon.svg", "LICENSES.txt"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../../proto");
    let files = protox::compile(["nacos.proto"], ["../../proto"])?;
    // A request has few headers, so a `BTreeMap` is cheaper than hashing their names.
    prost_build::Config::new().bytes(["."]).btree_map(["."]).compile_fds(files)?;
    println!("cargo::rerun-if-changed=allocator.c");
    // No Rust code references the symbol, so force the linker to keep it.
    cc::Build::new().file("allocator.c").link_lib_modifier("+whole-archive").compile("allocator");
    pack_console()
}

/// Packs each console file separately, and records the URL prefix from which the page loads them.
fn pack_console() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=console/dist");
    let (built, packed) =
        (Path::new("console/dist"), Path::new(&env::var("OUT_DIR")?).join("console"));
    fs::create_dir_all(&packed)?;
    for name in CONSOLE {
        let mut file = GzEncoder::new(Vec::new(), Compression::best());
        file.write_all(&fs::read(built.join(name))?)?;
        fs::write(packed.join(name), file.finish()?)?;
    }
    let page = fs::read_to_string(built.join("index.html"))?;
    let hash = page.split("/console/-/").nth(1).and_then(|rest| rest.split('/').next());
    println!(
        "cargo::rustc-env=CONSOLE_HASH={}",
        hash.ok_or("index.html references no console assets")?
    );
    Ok(())
}
