//! "Did you mean" suggestions: finds the known word with the smallest edit distance from a misspelt
//! one.

/// Returns the candidate with the smallest edit distance from `word`, or the first one in a tie.
/// Returns `None` if no candidate is close enough to be plausible.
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
    fn the_nearest_word_is_found_for_a_misspelling() {
        assert_eq!(
            nearest("mtu_lenght", ["term_length", "mtu_length", "mode"]),
            Some("mtu_length")
        );
        assert_eq!(nearest("foo", ["dir", "mtu_length"]), None);
        assert_eq!(nearest("x", []), None);
    }
}
