//! Spelling suggestions for unknown names.

/// One edit is tolerated per this many letters of the known name, up to two edits.
const LETTERS_PER_EDIT: usize = 3;

/// Returns the known name closest to `given`, ignoring case and punctuation, if it is within two
/// edits.
pub fn closest_name<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let given = letters(given);
    known
        .into_iter()
        .map(|name| (distance(&given, &letters(name)), name))
        .filter(|(distance, name)| *distance <= (name.len() / LETTERS_PER_EDIT).min(2))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

fn letters(name: &str) -> Vec<char> {
    let plain = name.chars().filter(|c| c.is_alphanumeric());
    plain.flat_map(char::to_lowercase).take(64).collect()
}

/// Returns the Levenshtein distance.
fn distance(a: &[char], b: &[char]) -> usize {
    // The distances from the part of `a` read so far to each prefix of `b`.
    let mut row: Vec<usize> = (1..=b.len()).collect();
    for (read, x) in a.iter().enumerate() {
        let mut corner = read;
        let mut left = read + 1;
        for (y, above) in b.iter().zip(&mut row) {
            let here = (corner + usize::from(x != y)).min(left.min(*above) + 1);
            corner = std::mem::replace(above, here);
            left = here;
        }
    }
    row.last().copied().unwrap_or(a.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_known_by_most_of_its_letters() {
        let known = ["kind", "name", "recipients", "route", "implicitTls", "port"];
        for (given, wanted) in [
            ("recipient", Some("recipients")),
            ("Kind", Some("kind")),
            ("implicit_tls", Some("implicitTls")),
            ("recpients", Some("recipients")),
            ("names", Some("name")),
            ("colour", None),
            ("host", None),
            ("", None),
        ] {
            assert_eq!(closest_name(given, known), wanted, "{given}");
        }
    }

    #[test]
    fn distance_counts_letters() {
        let of = |a, b| distance(&letters(a), &letters(b));
        assert_eq!(of("kitten", "sitting"), 3);
        assert_eq!(of("", "abc"), 3);
        assert_eq!(of("abc", ""), 3);
        assert_eq!(of("abc", "abc"), 0);
    }
}
