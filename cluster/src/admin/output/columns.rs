//! Aligned columns of text.

use std::io::Write as _;

use tabwriter::TabWriter;

/// Formats rows as left-aligned columns that are two spaces apart. No cell may contain a tab or a
/// line break.
pub(crate) fn columns(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut writer = TabWriter::new(Vec::new()).minwidth(0).padding(2);
    for row in rows {
        // Writing into a vector does not fail.
        let _ = writeln!(writer, "{}", row.join("\t"));
    }
    let text = writer.into_inner().unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    text.lines()
        .flat_map(|line| [line.trim_end(), "\n"])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_by_their_width_on_the_screen() {
        let rows = [["né", "a", ""], ["日本", "", "b"]];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(columns(rows), "né    a\n日本     b\n");
    }
}
