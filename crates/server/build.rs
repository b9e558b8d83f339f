//! Compiles `nacos.proto` with a protobuf compiler written in Rust, so that no protoc is needed, and packs
//! the built files of the console, so that no Node is. And says how the allocator works, wherever it is built.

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
    // A request has few headers: comparing their names costs less than hashing them.
    prost_build::Config::new().bytes(["."]).btree_map(["."]).compile_fds(files)?;
    println!("cargo::rerun-if-changed=allocator.c");
    // Nothing names what is in it, and it is needed all the same.
    cc::Build::new().file("allocator.c").link_lib_modifier("+whole-archive").compile("allocator");
    pack_console()
}

/// Each file by itself, and the name of the place that the page looks for them at.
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
    let place = page.split("/console/-/").nth(1).and_then(|rest| rest.split('/').next());
    println!("cargo::rustc-env=CONSOLE_PLACE={}", place.ok_or("the page names no files")?);
    Ok(())
}
