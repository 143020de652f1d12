//! The record that remains of an expired value.

use super::{Layout, Record};
use crate::format::fields::put;
use crate::format::meaning::{MEANINGS, Meaning, number_len};

impl Record {
    /// The *bare* form of a value with a TTL, which has no payload. Any other message stays as it is.
    ///
    /// It takes the place of the expired value under the same id, and has the same time and version. So it beats exactly
    /// the changes that the value beats, and never a renewal. Its TTL is 0, and another field has the original one. Earlier
    /// releases skip that field, and see a removal of the key, so no node can take it for an empty value.
    #[must_use]
    pub fn bare(&self) -> Self {
        let Some(numbers) = self.meaning().and_then(|meaning| meaning.bare_fields()) else {
            return self.clone();
        };
        let mut fields = Vec::new();
        for (tag, number) in numbers {
            put(&mut fields, tag, number);
        }
        Self(self.0.slice(..self.payload_start())).with_fields(MEANINGS, &fields)
    }

    /// Whether it is the [bare](Self::bare) form of a value.
    #[must_use]
    pub fn is_bare(&self) -> bool {
        self.meaning().is_some_and(|meaning| meaning.is_bare())
    }

    /// The size of the [bare](Self::bare) form, if the message has this meaning and is a value with a TTL or bare.
    /// Otherwise it is 0. The payload may be cut off.
    pub(crate) fn bare_len(&self, meaning: Option<&Meaning>) -> u32 {
        meaning.and_then(|meaning| Some(self.operation()?.layout.bare_len(meaning))).unwrap_or(0)
    }
}

impl Layout {
    /// See [`Record::bare_len`].
    pub(crate) fn bare_len(self, meaning: &Meaning) -> u32 {
        let Some(numbers) = meaning.bare_fields() else {
            return if meaning.is_bare() { self.payload_start } else { 0 };
        };
        let added: u32 = numbers.iter().map(|&(_, number)| 1 + number_len(number)).sum();
        let old_len = u64::from(self.fields_len);
        let prefix_grows = number_len(old_len + u64::from(added)) - number_len(old_len);
        self.payload_start + added + prefix_grows
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::format::meaning::HOUR_MS;
    use crate::format::record::Previous;
    use crate::model::numbers::Version;

    proptest! {
        #[test]
        fn a_bare_value_is_a_removal_that_keeps_everything_but_the_payload(
            key in "[a-z]{1,200}",
            version: u64,
            ttl_ms in prop_oneof![1..100_000_u64, 1..=u64::MAX],
        ) {
            let meaning = Meaning::versioned(&key, Version(version), Some(ttl_ms));
            let value = Record::new("t", 5, b"payload")
                .with_author("ann")
                .with_fields(MEANINGS, &meaning.encode())
                .after(Previous { incarnation: 3, sequence: 4 });
            let bare = value.bare();

            let Some(Meaning::Value { key: kept, version: rank, lifetime_ms, guards_ms, extras }) =
                bare.meaning()
            else {
                panic!("it is a change of a key");
            };
            prop_assert_eq!((&*kept, rank.0, lifetime_ms), (&*key, version, Some(0)));
            prop_assert_eq!(guards_ms, ttl_ms.saturating_add(HOUR_MS as u64));
            prop_assert_eq!(extras.expired_ttl_ms.map(u64::from), Some(ttl_ms));
            let rest = |it: &Record| (it.topic().to_owned(), it.time_ms(), it.previous(), it.author());
            prop_assert_eq!(rest(&bare), rest(&value));
            prop_assert!(bare.payload().is_empty() && bare.is_bare() && !value.is_bare());
            prop_assert_eq!(&bare.bare(), &bare);
            for record in [&value, &bare] {
                prop_assert_eq!(record.bare_len(record.meaning().as_ref()) as usize, bare.0.len());
            }
        }
    }
}
