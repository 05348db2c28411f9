//! "Did you mean" suggestions: finds the known word with the smallest edit distance from a misspelt
//! one.

/// The candidate with the fewest single-character edits from `word`; the first of equals. `None` when all are too far away to
/// have been meant.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .into_iter()
        .map(|candidate| (strsim::levenshtein(word, candidate), candidate))
        .min_by_key(|(edits, _)| *edits)
        .filter(|(edits, _)| *edits <= 1 + word.len() / 3)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_word_that_was_meant() {
        assert_eq!(
            nearest("mtu_lenght", ["term_length", "mtu_length", "mode"]),
            Some("mtu_length")
        );
        assert_eq!(nearest("foo", ["dir", "mtu_length"]), None);
        assert_eq!(nearest("x", []), None);
    }
}
