//! Finds markers in a response, also in encoded forms.

use std::collections::BTreeSet;
use std::io::{Cursor, Read as _};

use aho_corasick::AhoCorasick;
use data_encoding::{BASE64_NOPAD, BASE64URL_NOPAD, HEXLOWER};
use percent_encoding::percent_decode;

/// A text, and the name of its marker.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Sighting {
    pub(super) marker: String,
    pub(super) text: String,
}

pub(super) struct MarkerFinder {
    automaton: AhoCorasick,
    /// The origin of each pattern.
    origins: Vec<Sighting>,
}

/// Returns the text in plain, in hexadecimal, and in Base64 at each of the three alignments.
fn encodings(text: &str) -> BTreeSet<String> {
    let mut forms = BTreeSet::from([text.to_owned(), HEXLOWER.encode(text.as_bytes())]);
    for skipped in 0..3 {
        let rest = &text.as_bytes()[skipped..];
        let groups = &rest[..rest.len() / 3 * 3];
        // A shorter pattern would occur by chance.
        if groups.len() >= 6 {
            forms.extend([BASE64_NOPAD.encode(groups), BASE64URL_NOPAD.encode(groups)]);
        }
    }
    forms
}

/// Returns the content of the files in a ZIP archive, and nothing for other bytes.
fn unzip(bytes: &[u8]) -> Vec<u8> {
    let mut files = Vec::new();
    if bytes.starts_with(b"PK") {
        let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).expect("a ZIP archive");
        for index in 0..archive.len() {
            archive.by_index(index).unwrap().read_to_end(&mut files).unwrap();
        }
    }
    files
}

impl MarkerFinder {
    pub(super) fn new(planted: &[Sighting]) -> Self {
        let mut patterns = Vec::new();
        let mut origins = Vec::new();
        for origin in planted {
            for form in encodings(&origin.text) {
                patterns.push(form);
                origins.push(origin.clone());
            }
        }
        let automaton = AhoCorasick::builder().ascii_case_insensitive(true).build(patterns);
        Self { automaton: automaton.unwrap(), origins }
    }

    pub(super) fn find(&self, bytes: &[u8]) -> BTreeSet<Sighting> {
        let decoded: Vec<u8> =
            if bytes.contains(&b'%') { percent_decode(bytes).collect() } else { vec![] };
        let mut found = BTreeSet::new();
        for haystack in [bytes, &decoded, &unzip(bytes)] {
            let matches = self.automaton.find_overlapping_iter(haystack);
            let patterns: BTreeSet<_> = matches.map(|it| it.pattern().as_usize()).collect();
            found.extend(patterns.into_iter().map(|index| self.origins[index].clone()));
        }
        found
    }
}

#[test]
fn marker_is_found_in_every_encoding() {
    use std::io::Write as _;
    let text = "Zx9/marker";
    let finder = MarkerFinder::new(&[Sighting { marker: "a".to_owned(), text: text.to_owned() }]);
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    archive.start_file("a", zip::write::SimpleFileOptions::default()).unwrap();
    archive.write_all(text.repeat(9).as_bytes()).unwrap();
    let mut samples = vec![archive.finish().unwrap().into_inner(), b"a=Zx9%2Fmarker".to_vec()];
    for prefix in ["", "a", "ab"] {
        let bytes = format!("{prefix}{text}!").into_bytes();
        let encodings = [BASE64_NOPAD, BASE64URL_NOPAD, data_encoding::HEXUPPER];
        samples.extend(encodings.map(|it| it.encode(&bytes).into_bytes()));
    }
    for sample in samples {
        assert_eq!(finder.find(&sample).len(), 1, "{}", String::from_utf8_lossy(&sample));
    }
    assert!(finder.find(b"Zx9/market").is_empty());
}
