//! Messages that a user writes in hexadecimal digits.

/// Decodes hexadecimal digits, between which there may be white space.
///
/// # Errors
/// Names the first character that is no digit, or else the odd number of digits.
pub fn from_hex(text: &[u8]) -> Result<Vec<u8>, String> {
    let mut digits = text.to_vec();
    digits.retain(|byte| !byte.is_ascii_whitespace());
    hex::decode(&digits).map_err(|_| match digits.iter().find(|it| !it.is_ascii_hexdigit()) {
        Some(other) => format!("`{}` is not a hexadecimal digit", other.escape_ascii()),
        None => format!("it has {} digits; expected two for each byte", digits.len()),
    })
}
