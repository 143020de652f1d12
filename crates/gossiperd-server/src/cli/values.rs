//! Parsers for the values of flags. Each error says what to write instead.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::str::FromStr;

use bytesize::ByteSize;

/// A number of bytes, with or without a unit: `4GB` is 4,000,000,000, and `4GiB` is 4,294,967,296.
pub fn size(text: &str) -> Result<u64, &'static str> {
    // `ByteSize` would take `1.5` for one byte, and refuse a no-break space before the unit.
    let lacks_unit = text.contains('.') && !text.contains(char::is_alphabetic);
    let size = text.replace(char::is_whitespace, " ").parse().ok().filter(|_| !lacks_unit);
    size.map(|ByteSize(bytes)| bytes)
        .ok_or("write a size such as 500kB, 4GB, or 4GiB, or a number of bytes")
}

/// A whole number, 0 included.
pub fn count<T: FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse().map_err(|_| "write a whole number, such as 3, in digits alone")
}

/// A whole number above 0.
pub fn positive<T: FromStr + PartialOrd + From<u8>>(text: &str) -> Result<T, &'static str> {
    let number = text.parse().ok().filter(|number| *number >= T::from(1));
    number.ok_or("write a whole number from 1 on, in digits alone")
}

/// Like [`positive`].
pub fn non_zero(text: &str) -> Result<NonZeroUsize, &'static str> {
    positive(text).map(|number| NonZeroUsize::new(number).expect("it is positive"))
}

/// An address to listen on.
pub fn socket(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "write an IP address and a port, such as 127.0.0.1:8080 or [::]:7000")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_take_decimal_and_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("+7", 7),
            ("18446744073709551615", u64::MAX),
            ("500kB", 500_000),
            ("4GB", 4_000_000_000),
            ("4 gb", 4_000_000_000),
            ("4\u{a0}GB", 4_000_000_000),
            ("4G", 4_000_000_000),
            ("4GiB", 4 << 30),
            ("1.5MiB", 3 << 19),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "GB", "-1", "-1GB", "4 gigs", "1,5GB", "1.5", "1.5 ", "2.", "4GB4"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
