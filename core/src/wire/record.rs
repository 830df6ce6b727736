//! The `records!` macro, which defines Jute record structs together with their encoding.

/// Defines structs that implement `Encode` and `Decode` by processing their fields in declaration order.
macro_rules! records {
    ($($(#[$meta:meta])* pub struct $name:ident { $($(#[$field_meta:meta])* pub $field:ident: $type:ty,)* })*) => {$(
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
        pub struct $name { $($(#[$field_meta])* pub $field: $type,)* }

        impl $crate::wire::jute::Encode for $name {
            fn encode(&self, out: &mut bytes::BytesMut) {
                $($crate::wire::jute::Encode::encode(&self.$field, out);)*
            }
        }

        impl $crate::wire::jute::Decode for $name {
            fn decode(reader: &mut $crate::wire::jute::JuteReader<'_>) -> Result<Self, $crate::wire::jute::DecodeError> {
                Ok($name { $($field: $crate::wire::jute::Decode::decode(reader)?,)* })
            }
        }
    )*};
}
