//! Relates the matches in a config that has secrets to the lines of its stored content.

use super::matching::{MatchedLine, Needle};
use crate::domain::config::masking::ContentVersion;
use crate::domain::config::masking::view::{MaskedView, PLACEHOLDER};

/// Replaces the line numbers of matches in a view with those of the stored content. Removes them if
/// the caller may not read that content.
pub(super) fn renumber(
    lines: &mut [MatchedLine],
    view: &MaskedView,
    readable: Option<&ContentVersion>,
) {
    let readable = readable.filter(|_| view.hidden().is_none());
    let numbers = readable.map(|it| view.source_lines(&it.text())).unwrap_or_default();
    for line in lines {
        line.number = line.number.and_then(|it| numbers.get(it.checked_sub(1)?)).copied();
    }
}

/// Replaces the text of matches in the stored content with what the view shows of their lines. No
/// match is dropped, so that a search still finds every use of a password.
pub(super) fn conceal(
    lines: &mut [MatchedLine],
    needle: &Needle,
    view: &MaskedView,
    version: &ContentVersion,
) {
    let text = view.text();
    let numbered = view.source_lines(&version.text()).into_iter().zip(text.lines());
    let shown: Vec<_> = numbered.filter(|(_, text)| *text != "---").collect();
    for line in lines {
        let Some(number) = line.number else { continue };
        let candidates = || shown.iter().filter(|(it, _)| *it == number).map(|(_, text)| *text);
        let next = shown.iter().find(|(it, _)| *it > number).map_or("", |(_, text)| *text);
        if candidates().next().is_none() && is_parent_key(line, next) {
            continue;
        }
        let matched = candidates().find_map(|it| Some((it, needle.find(it.as_bytes(), 0)?)));
        let other = || (candidates().next().unwrap_or(PLACEHOLDER), 0..0);
        let (text, found) = matched.unwrap_or_else(other);
        *line = MatchedLine::new(Some(number), text.as_bytes(), found);
    }
}

/// Returns whether a line only opens a mapping, whose name the view's `next` line has in its path.
fn is_parent_key(line: &MatchedLine, next: &str) -> bool {
    let text = [&*line.before, &*line.found, &*line.after].concat();
    let text = text.trim().trim_end_matches(['{', '[', ' ']);
    let name = text.strip_suffix(':').or_else(|| text.strip_suffix(']')).unwrap_or_default();
    let name = name.trim_matches(['"', '[', ']', '-', ' ']);
    !name.is_empty() && next.split_once(" = ").is_some_and(|(path, _)| path.contains(name))
}

#[cfg(test)]
mod tests {
    use quorate_core::content::ContentType;

    use super::*;
    use crate::domain::config::masking::ConfigMasking;

    const YAML: &str = "# was Zq7old\ndb:\n  host: db1\n  password: Zq7new\n  key: |\n    Zq7:\n\
                        ---\nport: 80 # Zq7\n";

    fn parse(data_id: &str, text: &'static str) -> (ContentVersion, MaskedView) {
        let version = ContentVersion { content: text.into(), content_type: ContentType::Text };
        let view = ConfigMasking::built_in().view(data_id, &version);
        (version, view)
    }

    #[test]
    fn concealed_matches_keep_their_lines_and_show_only_the_view() {
        for (data_id, text, searched, expected) in [
            ("a.yaml", YAML, "zq7", "1 *|4 db.password = *|6 *|8 port = 80"),
            ("a.yaml", YAML, "db", "2 db:|3 db.host = db1"),
            ("a.yaml", YAML, "db.password", "4 db.password = *"),
            ("a.json", r#"{"password": "Zq7", "port": 80}"#, "port", "1 port = 80"),
            ("a.xml", "<db>\n<port>80</port><password>Zq7</password></db>", "port", "2 *"),
        ] {
            let (version, view) = parse(data_id, text);
            let needle = Needle::new(searched).unwrap();
            let mut lines = needle.search(data_id, &version, None, 10).lines;
            conceal(&mut lines, &needle, &view, &version);
            let show = |it: &MatchedLine| {
                format!("{} {}{}{}", it.number.unwrap(), it.before, it.found, it.after)
            };
            let shown = Vec::from_iter(lines.iter().map(show)).join("|");
            assert_eq!(shown.replace(PLACEHOLDER, "*"), expected, "{searched}");
        }
    }

    #[test]
    fn match_in_view_has_stored_line_number_only_for_reader() {
        let (version, view) = parse("a.yaml", YAML);
        for (readable, expected) in [(Some(&version), Some(8)), (None, None)] {
            let needle = Needle::new("port").unwrap();
            let mut lines = needle.search("a.yaml", &version, Some(&view), 10).lines;
            renumber(&mut lines, &view, readable);
            assert_eq!(Vec::from_iter(lines.iter().map(|it| it.number)), [expected]);
        }
    }
}
