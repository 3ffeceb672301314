//! Decodes the strings of HTTP/2 headers that are compressed with the Huffman code of RFC 7541,
//! appendix B. The filter for `:authority` needs this to read that header.

const MAX_CODE_BITS: usize = 30;

/// The length of each character's code. The code is canonical: shorter codes come first, and those
/// of one length are in the order of the characters.
const CODE_BITS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, // 0x00
    28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28, // 0x10
    6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, // 0x20
    5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, // 0x30
    13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, // 0x40
    7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, // 0x50
    15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, // 0x60
    6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, // 0x70
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, // 0x80
    24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, // 0x90
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, // 0xa0
    21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, // 0xb0
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, // 0xc0
    19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, // 0xd0
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, // 0xe0
    26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, // 0xf0
];

/// The characters in the order of their codes, and the number of codes of each length.
const CODES: ([u8; 256], [u32; MAX_CODE_BITS + 1]) = sort_codes();

const fn sort_codes() -> ([u8; 256], [u32; MAX_CODE_BITS + 1]) {
    let mut characters = [0; 256];
    let mut counts = [0; MAX_CODE_BITS + 1];
    let mut bits = 1;
    let mut sorted = 0;

    while bits <= MAX_CODE_BITS {
        let mut character = 0;
        while character < CODE_BITS.len() {
            if CODE_BITS[character] as usize == bits {
                characters[sorted] = character as u8;
                sorted += 1;
                counts[bits] += 1;
            }
            character += 1;
        }
        bits += 1;
    }

    (characters, counts)
}

/// Returns the decoded string; `None` if it is invalid.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<u8>> {
    let (characters, counts) = &CODES;
    let mut decoded = Vec::with_capacity(bytes.len() * 8 / 5);

    // `code` has the `bits` bits that were read of the current character. `first` is the first code
    // of that length, and `before` the number of shorter codes.
    let mut code = 0;
    let mut first = 0;
    let mut before = 0;
    let mut bits = 0;

    for byte in bytes {
        for shift in (0..8).rev() {
            code = code << 1 | u32::from(byte >> shift & 1);
            first <<= 1;
            bits += 1;
            let count = *counts.get(bits)?;
            if code - first < count {
                decoded.push(characters[(before + code - first) as usize]);
                code = 0;
                first = 0;
                before = 0;
                bits = 0;
            } else {
                first += count;
                before += count;
            }
        }
    }

    // The rest of the last byte must be filled with ones.
    (bits < 8 && code + 1 == 1 << bits).then_some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_the_examples_of_the_standard() {
        let host = [
            0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff,
        ];
        assert_eq!(decode(&host).as_deref(), Some(&b"www.example.com"[..]));
        let value = [0x25, 0xa8, 0x49, 0xe9, 0x5b, 0xb8, 0xe8, 0xb4, 0xbf];
        assert_eq!(decode(&value).as_deref(), Some(&b"custom-value"[..]));
        assert_eq!(decode(&[]).as_deref(), Some(&b""[..]));
    }

    #[test]
    fn invalid_strings_are_rejected() {
        assert_eq!(decode(&[0xff]), None);
        assert_eq!(decode(&[0xff; 5]), None);
        assert_eq!(decode(&[0xf0]), None);
    }
}
