//! Separates the name in an operation from its other fields, without decoding those.

use super::{tag, take_ids};
use crate::format::fields::{Field, put_with, take_field};

/// The key, the request, or the topic that an operation concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Subject<'a> {
    /// It sets or removes this key.
    Key(&'a str),
    /// It is a message with this idempotency key.
    Request(&'a str),
    /// It removes its topic.
    Topic,
}

impl<'a> Subject<'a> {
    /// Copies the fields of a message to `rest`, but with an empty name and without the author. The copy has the same
    /// [`Meaning`](super::Meaning), except for that name.
    ///
    /// Returns `None` if the fields have no meaning. The caller must then ignore the copy.
    pub(crate) fn split_off(mut fields: &'a [u8], rest: &mut Vec<u8>) -> Option<Self> {
        let (mut main, mut uncopied) = (None, fields);
        while !fields.is_empty() {
            let before = &uncopied[..uncopied.len() - fields.len()];
            match take_field(&mut fields)? {
                Field::Bytes(tag @ (tag::KEY | tag::REQUEST), name) => {
                    rest.extend_from_slice(before);
                    put_with(rest, tag, |_| ());
                    (main, uncopied) = (Some((tag, name)), fields);
                }
                Field::Bytes(tag::AUTHOR, _) => {
                    rest.extend_from_slice(before);
                    uncopied = fields;
                }
                Field::Bytes(tag::CLEARED, ids) => main = Some((tag::CLEARED, ids)),
                _ => {}
            }
        }
        rest.extend_from_slice(uncopied);
        match main? {
            (tag::KEY, key) => str::from_utf8(key).ok().map(Self::Key),
            (tag::REQUEST, name) => str::from_utf8(name).ok().map(Self::Request),
            (_, ids) => take_ids(ids).ok().map(|_| Self::Topic),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::format::fields::put;
    use crate::format::meaning::Meaning;

    /// A field with any tag of a message, and with content that may be malformed for that tag.
    fn field() -> impl Strategy<Value = Vec<u8>> {
        let text = prop_oneof![vec(0..0x80_u8, 0..4), vec(any::<u8>(), 0..30)];
        (0..24_u64, prop::option::of(text), any::<u64>()).prop_map(|(tag, text, number)| {
            let mut field = Vec::new();
            match text {
                Some(text) => put_with(&mut field, tag % 14, |out| out.extend(text)),
                None => put(&mut field, tag, number),
            }
            field
        })
    }

    proptest! {
        #[test]
        fn the_subject_and_the_rest_have_the_meaning_of_all_fields(
            fields in vec(field(), 0..16),
            cut in prop_oneof![4 => Just(0), 1 => 0..4_usize],
        ) {
            let (fields, mut rest) = (fields.concat(), Vec::new());
            let fields = &fields[..fields.len().saturating_sub(cut)];
            let subject = Subject::split_off(fields, &mut rest);
            let meaning = Meaning::decode(fields).unwrap_or_default();
            let (expected, name) = match &meaning {
                Some(Meaning::Value { key, .. }) => (Some(Subject::Key(key)), &**key),
                Some(Meaning::Request { name, .. }) => (Some(Subject::Request(name)), &**name),
                Some(Meaning::Clear { .. }) => (Some(Subject::Topic), ""),
                None => (None, ""),
            };
            prop_assert_eq!(subject, expected);
            if subject.is_some() {
                prop_assert!(rest.len() + name.len() <= fields.len());
                prop_assert_eq!(&Meaning::decode_with(&rest, |_| name.into()).unwrap(), &meaning);
            }
        }
    }
}
