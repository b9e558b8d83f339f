//! The values that every system stores: seeded text that resembles a Spring application's YAML,
//! and compresses about as well. A repeated letter would make snapshots almost free. `--text`
//! selects real text instead.

use std::path::Path;
use std::sync::OnceLock;

use anyhow::{Context as _, ensure};

/// Number of digits in the stamp, a number at the start of each value that makes it unique.
const STAMP_DIGITS: usize = 16;
/// Size of the text from which values are cut. It is large, so that the values in one compressed
/// block of 1 MiB rarely overlap.
const TEXT_BYTES: usize = 32 * 1024 * 1024;
/// Number of distinct sections. As in real files, a section recurs with some values changed.
const SECTIONS: u64 = 400;
/// The percentage of values that differ from those in the section's other occurrences.
const CHANGED_PERCENT: u64 = 25;

const WORDS: &str = "spring cloud server redis datasource pool gateway routes discovery config \
    security oauth2 client logging level management endpoints health metrics kafka consumer \
    producer mail storage cache session order payment user inventory search report audit tenant \
    timeout interval size max min idle active retry attempts enabled host port url username \
    password secret key name group namespace path prefix type mode format limit threshold window \
    batch thread queue connect read write expire refresh token region bucket topic index";

/// Minimum size of the file that `--text` names.
const MIN_TEXT_BYTES: usize = 4 * 1024 * 1024;

static TEXT: OnceLock<String> = OnceLock::new();

/// Reads the text from `file` or generates it, which would otherwise delay the first measured write.
pub(crate) fn prepare(file: Option<&Path>) -> anyhow::Result<()> {
    let text = file.map_or_else(|| Ok(generate()), read_text)?;
    TEXT.get_or_init(|| text);
    Ok(())
}

fn read_text(file: &Path) -> anyhow::Result<String> {
    let mut text = std::fs::read_to_string(file).with_context(|| file.display().to_string())?;
    // A value can then be cut at any byte, and has exactly its size.
    text.retain(|character| character.is_ascii());
    ensure!(text.len() >= MIN_TEXT_BYTES, "{} has less than 4 MiB of ASCII text", file.display());
    Ok(text)
}

/// Returns `size` bytes that start with `stamp`, and are the same for the same arguments.
pub(crate) fn value(stamp: u64, size: usize) -> String {
    let text = TEXT.get_or_init(generate);
    let mut value = format!("{stamp:0STAMP_DIGITS$}");
    let mut random = SplitMix64(stamp);
    while value.len() < size {
        let length = (size - value.len()).min(text.len() / 2);
        let start = random.index(text.len() - length);
        value.push_str(text.get(start..start + length).unwrap_or("\n"));
    }
    value
}

/// Returns 2 to 4 KiB of well-formed YAML or properties.
pub(crate) fn document(seed: u64, is_yaml: bool) -> String {
    let words: Vec<_> = WORDS.split_whitespace().collect();
    let mut random = SplitMix64(seed);
    let size = 2048 + random.index(1800);
    let mut text = String::new();
    while text.len() < size {
        // The numbers keep the keys distinct.
        let section = format!("{}{}", random.pick(&words), text.len());
        if is_yaml {
            text += &format!("{section}:\n");
        }
        for number in 0..3 + random.below(6) {
            let key = format!("{}{number}-{}", random.pick(&words), random.pick(&words));
            let value = setting(random.below(10), &words, SplitMix64(random.next()));
            text += &if is_yaml {
                format!("  {key}: {value}\n")
            } else {
                format!("{section}.{key}={value}\n")
            };
        }
    }
    text
}

fn generate() -> String {
    let words: Vec<_> = WORDS.split_whitespace().collect();
    let mut text = String::with_capacity(TEXT_BYTES + 4096);
    let mut changes = SplitMix64(0);
    while text.len() < TEXT_BYTES {
        let mut layout = SplitMix64(1 + changes.below(SECTIONS));
        text += &format!("{}:\n  {}:\n", layout.pick(&words), layout.pick(&words));
        for _ in 0..3 + layout.below(12) {
            let key = format!("{}-{}", layout.pick(&words), layout.pick(&words));
            let kind = layout.below(10);
            let usual = layout.next();
            let seed = if changes.below(100) < CHANGED_PERCENT { changes.next() } else { usual };
            text += &format!("    {key}: {}\n", setting(kind, &words, SplitMix64(seed)));
        }
    }
    text
}

fn setting(kind: u64, words: &[&str], mut random: SplitMix64) -> String {
    match kind {
        0 | 1 => format!("{}", random.below(2) == 0),
        2..=4 => format!("{}", random.below(100) * 100),
        5 | 6 => format!("{}-{}", random.pick(words), random.pick(words)),
        7 => format!("http://10.0.{}.{}:8080/", random.below(256), random.below(256)),
        8 => format!("com.example.{}.{}", random.pick(words), random.pick(words)),
        _ => format!("{:016x}", random.next()),
    }
}

/// A generator whose output is well mixed even for consecutive seeds.
struct SplitMix64(u64);

impl SplitMix64 {
    const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    const fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }

    fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).unwrap_or(0)
    }

    fn pick<'a>(&mut self, words: &[&'a str]) -> &'a str {
        words.get(self.index(words.len())).copied().unwrap_or_default()
    }
}
