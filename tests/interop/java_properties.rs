//! Compares the parser of `quorate config import` with `java.util.Properties` on generated files.

use std::collections::BTreeMap;
use std::fs;

use quorate::testing::fuzz;
use quorate::testing::properties::{self, PropertiesError};
use tokio::process::Command;

use super::clients::{install_once, java, run};
use super::harness::TestRng;

const FILES: usize = 20_000;

/// Loads each line of its input as a properties file, and prints the sorted entries. Strings are
/// written as UTF-16 code units in hexadecimal.
const PROGRAM: &str = r#"
import java.io.StringReader;
import java.nio.file.*;
import java.util.*;

public class Load {
    static String hex(Object text) {
        StringBuilder out = new StringBuilder();
        for (char c : text.toString().toCharArray()) {
            out.append(Integer.toHexString(0x10000 | c), 1, 5);
        }
        return out.toString();
    }

    public static void main(String[] args) throws Exception {
        for (String line : Files.readAllLines(Paths.get(args[0]))) {
            StringBuilder text = new StringBuilder();
            for (int at = 0; at < line.length(); at += 4) {
                text.append((char) Integer.parseInt(line.substring(at, at + 4), 16));
            }
            Map<String, String> entries = new TreeMap<>();
            boolean[] unpaired = {false};
            Properties properties = new Properties() {
                @Override
                public Object put(Object key, Object value) {
                    unpaired[0] |= (key + "=" + value).codePoints().anyMatch(c -> c >> 11 == 0x1b);
                    if (!(key + "" + value).isEmpty()) {
                        entries.put(hex(key), hex(value));
                    }
                    return null;
                }
            };
            try {
                properties.load(new StringReader(text.toString()));
                System.out.println(unpaired[0] ? "error" : entries.toString());
            } catch (IllegalArgumentException malformedEscape) {
                System.out.println("error");
            }
        }
    }
}
"#;

/// Returns a random sequence of the pieces that have a meaning in a properties file.
fn generate(seed: &mut TestRng) -> String {
    const COMMON: [&str; 32] = [
        "a",
        "b",
        "key",
        "t",
        "n",
        "r",
        "f",
        "0",
        "=",
        "=",
        ":",
        " ",
        " ",
        "\t",
        "\u{c}",
        "#",
        "!",
        "\n",
        "\n",
        "\r",
        "\r\n",
        "\\",
        "\\",
        "\\\\",
        "\\\n",
        "\\\r\n",
        "\\u8ba2",
        "\\u003D",
        "\\ud83d\\uDE00",
        "订",
        "😀",
        "\u{a0}",
    ];
    const RARE: [&str; 8] =
        ["u", "\\u12", "\\u+123", "\\ud83d", "\\u00\\\n 41", "\u{b}", "\u{85}", "\u{2028}"];
    let length = seed.below(40);
    let mut piece = || match seed.below(50) {
        0 => RARE[seed.below(RARE.len())],
        _ => COMMON[seed.below(COMMON.len())],
    };
    (0..length).map(|_| piece()).collect()
}

fn hex(text: &str) -> String {
    text.encode_utf16().map(|unit| format!("{unit:04x}")).collect()
}

/// Formats the result of the parser as [`PROGRAM`] does.
///
/// Both sides omit an entry with an empty key and an empty value, which cannot be imported. Java
/// creates one for a backslash on the last line, depending on the line ending.
fn parse(text: &str) -> Result<String, PropertiesError> {
    let mut entries = BTreeMap::new();
    for property in properties::parse(text) {
        let property = property?;
        if !property.key.is_empty() || !property.value.is_empty() {
            entries.insert(hex(&property.key), hex(&property.value));
        }
    }
    let entries: Vec<_> = entries.iter().map(|(key, value)| format!("{key}={value}")).collect();
    Ok(format!("{{{}}}", entries.join(", ")))
}

#[tokio::test]
#[ignore = "clients: needs a JDK"]
async fn properties_parser_agrees_with_java() {
    let compiled = install_once("java-properties", async |directory| {
        fs::write(directory.join("Load.java"), PROGRAM).unwrap();
        run(Command::new("javac").arg("Load.java").current_dir(&directory)).await?;
        Ok(directory)
    });
    let classes = compiled.await;
    let mut seed = TestRng::new("properties files");
    let files: Vec<_> = (0..FILES).map(|_| generate(&mut seed)).collect();
    let input = tempfile::NamedTempFile::new().unwrap();
    fs::write(&input, files.iter().map(|file| hex(file) + "\n").collect::<String>()).unwrap();
    let output = run(java(classes.to_str().unwrap()).arg("Load").arg(input.path())).await.unwrap();
    let output = String::from_utf8(output.stdout).unwrap();

    assert_eq!(output.lines().count(), FILES);
    for (file, expected) in files.iter().zip(output.lines()) {
        assert_eq!(parse(file).as_deref().unwrap_or("error"), expected, "{file:?}");
        fuzz::properties(file.as_bytes());
    }
    let errors = output.lines().filter(|line| *line == "error").count();
    assert!((1..FILES / 2).contains(&errors), "{errors} of {FILES} files are malformed");
}
