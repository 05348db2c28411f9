//! The types of other crates, except for their collections. Each has the bytes that its crate gives postcard
//! through serde, whatever features that crate has.

/// Implements `Data` for a buffer that dereferences to its bytes.
#[cfg(any(feature = "bytes", feature = "serde_bytes"))]
macro_rules! buffer {
    ($type:ty, $from:expr) => {
        super::standard::data! {
            impl[] $type,
            |it, to| super::standard::write_bytes(it, to),
            |from, _| from.slice().map($from),
            |shapes| Vec::<u8>::shape(shapes)
        }
    };
}

#[cfg(feature = "bytes")]
buffer!(bytes::Bytes, Self::copy_from_slice);
#[cfg(feature = "bytes")]
buffer!(bytes::BytesMut, Self::from);
#[cfg(feature = "serde_bytes")]
buffer!(serde_bytes::ByteBuf, Self::from);

#[cfg(feature = "uuid")]
mod of_uuid {
    use crate::typed::data::standard::{data, write_bytes};

    data! {
        impl[] uuid::Uuid,
        |it, to| write_bytes(it.as_bytes(), to),
        |from, _| Self::from_slice(from.slice()?).map_err(|_| Invalid::Value),
        |shapes| shapes.uuid()
    }
}

#[cfg(feature = "ordered-float")]
mod of_ordered_float {
    use ordered_float::{FloatCore, NotNan, OrderedFloat};

    use crate::typed::data::standard::{data, stored_as};

    stored_as!(impl[T: Data + FloatCore] OrderedFloat<T>, T, |it| it.0, |float| Some(Self(float)));
    stored_as!(impl[T: Data + FloatCore] NotNan<T>, T, |it| it.into_inner(), |float| Self::new(float).ok());
}

#[cfg(feature = "rust_decimal")]
mod of_rust_decimal {
    use rust_decimal::Decimal;

    use crate::typed::data::standard::data;

    data! {
        impl[] Decimal,
        |it, to| {
            let bits = u128::from_le_bytes(it.serialize());
            to.text([bits as u64, (bits >> 64) as u64], it);
        },
        |from, _| {
            let text = from.short_slice()?;
            let mut decimal = match usual(text) {
                Some(decimal) => decimal,
                None => parse(text, from.is_of_service()).ok_or(Invalid::Value)?,
            };
            // `rust_decimal` writes the sign of a zero, and does not read it.
            if decimal.is_zero() && !from.is_former {
                decimal.set_sign_negative(text.starts_with(b"-"));
            }
            Ok(decimal)
        },
        |shapes| String::shape(shapes)
    }

    /// Reads up to 18 digits with an optional point between them, at a third of the cost of [`parse`].
    #[inline]
    fn usual(text: &[u8]) -> Option<Decimal> {
        let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |it| (-1, it));
        if !(1..=18).contains(&digits.len()) {
            return None;
        }
        let (mut number, mut scale) = (0, 0);
        for (at, byte) in digits.iter().enumerate() {
            match byte.wrapping_sub(b'0') {
                digit @ 0..=9 => number = number * 10 + i64::from(digit),
                _ if *byte == b'.' && scale == 0 && (1..digits.len() - 1).contains(&at) => {
                    scale = digits.len() - 1 - at
                }
                _ => return None,
            }
        }
        Some(Decimal::new(sign * number, scale as u32))
    }

    #[cold]
    fn parse(text: &[u8], is_of_service: bool) -> Option<Decimal> {
        let text = str::from_utf8(text).ok()?;
        let mut decimal = text
            .parse()
            .or_else(|_| Decimal::from_scientific(text))
            .ok()?;
        // `rescale` can exceed the 28 places that `rust_decimal` reads. Such a value is not safe in all arithmetic.
        if decimal.scale() == 28 && is_of_service {
            decimal.rescale(text.split_once('.').map_or(28, |it| it.1.len() as u32));
        }
        Some(decimal)
    }

    #[cfg(test)]
    #[test]
    fn usual_texts_have_the_bits_that_the_library_gives_them() {
        const BYTES: &[u8] = b"000123456789999..-+_e";
        let (mut rng, mut count) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..200_000 {
            let text =
                Vec::from_iter((0..rng.usize(..22)).map(|_| BYTES[rng.usize(..BYTES.len())]));
            if let Some(decimal) = usual(&text) {
                assert_eq!(
                    Some(decimal.serialize()),
                    parse(&text, false).map(|it| it.serialize()),
                    "{text:?}"
                );
                count += 1;
            }
        }
        assert!(count > 10_000, "{count}");
    }
}

#[cfg(feature = "chrono")]
mod of_chrono {
    use chrono::{
        DateTime, Datelike as _, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat,
        TimeDelta, Timelike as _, Utc,
    };

    use crate::typed::data::{
        Form,
        standard::{data, stored_as},
    };

    /// The length of an offset with seconds, such as `+05:30:15`.
    const OFFSET_LENGTH: usize = 9;

    fn day(date: NaiveDate) -> u64 {
        date.num_days_from_ce().cast_unsigned().into()
    }

    fn nanosecond(time: NaiveTime) -> u64 {
        u64::from(time.num_seconds_from_midnight()) << 32 | u64::from(time.nanosecond())
    }

    fn words(instant: NaiveDateTime, offset: i32) -> [u64; 2] {
        let offset = u64::from(offset.cast_unsigned()) << 32;
        [offset | day(instant.date()), nanosecond(instant.time())]
    }

    /// Implements `Data` for types that parse what their `Debug` writes.
    macro_rules! texts {
        ($($type:ty, |$it:ident| $words:expr;)*) => {$(
            data! {
                impl[] $type,
                |$it, to| to.text($words, format_args!("{:?}", $it)),
                |from, _| from.short_text()?.parse().map_err(|_| Invalid::Value),
                |shapes| String::shape(shapes)
            }
        )*};
    }

    texts! {
        NaiveDate, |it| [day(*it), 0];
        NaiveTime, |it| [0, nanosecond(*it)];
        NaiveDateTime, |it| words(*it, 0);
        DateTime<Utc>, |it| words(it.naive_utc(), 0);
    }

    data! {
        impl[] DateTime<FixedOffset>,
        |it, to| {
            let offset = it.offset().local_minus_utc();
            let words = words(it.naive_utc(), offset);
            match to.form() {
                _ if offset == 0 => to.text(words, format_args!("{:?}", it.to_utc())),
                // This rounds the offset to minutes, and so changes the instant.
                Form::Former => to.text(words, it.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
                _ => to.text(words, format_args!("{it:?}")),
            }
        },
        |from, _| {
            let text = from.short_text()?;
            let parse = |text: &str| text.parse().ok().or_else(|| parse_with_seconds(text).filter(|_| !from.is_former));
            let at_limit = || parse_at_limit(text, parse).filter(|_| !from.is_before_mark);
            parse(text).or_else(at_limit).ok_or(Invalid::Value)
        },
        |shapes| String::shape(shapes)
    }

    /// Parses an instant whose offset puts its local time beyond the first or the last year. The calendar repeats after
    /// 400 years.
    fn parse_at_limit(
        text: &str,
        parse: impl Fn(&str) -> Option<DateTime<FixedOffset>>,
    ) -> Option<DateTime<FixedOffset>> {
        let (year, rest) = text.split_at_checked("+262143".len())?;
        let year: i32 = year.parse().ok()?;
        let nearer = parse(&format!("{:+}{rest}", year - 400 * year.signum()))?;
        let utc = nearer.naive_utc();
        let utc = utc.with_year(utc.year() + 400 * year.signum())?;
        Some(DateTime::from_naive_utc_and_offset(utc, *nearer.offset()))
    }

    /// Parses an instant whose offset has seconds, which `chrono` writes and does not read.
    fn parse_with_seconds(text: &str) -> Option<DateTime<FixedOffset>> {
        let (local, offset) = text.split_at_checked(text.len().checked_sub(OFFSET_LENGTH)?)?;
        let sign = [("+", 1), ("-", -1)]
            .into_iter()
            .find(|it| offset.starts_with(it.0))?;
        let seconds = offset[1..]
            .parse::<NaiveTime>()
            .ok()?
            .num_seconds_from_midnight();
        let offset = FixedOffset::east_opt(sign.1 * seconds.cast_signed())?;
        local
            .parse::<NaiveDateTime>()
            .ok()?
            .and_local_timezone(offset)
            .single()
    }

    stored_as! {
        impl[] TimeDelta, (i64, i32),
        |it| match it.subsec_nanos() {
            nanos @ ..0 => (it.num_seconds() - 1, nanos + 1_000_000_000),
            nanos => (it.num_seconds(), nanos),
        },
        |(seconds, nanos)| Self::new(seconds, nanos.cast_unsigned())
    }
}

#[cfg(feature = "time")]
mod of_time {
    use time::{Date, Duration, OffsetDateTime, PrimitiveDateTime, Time, UtcDateTime, UtcOffset};

    use crate::typed::data::standard::{data, stored_as};

    /// The year, the day of the year, the hour, the minute, the second and the nanosecond.
    type Parts = (i32, u16, u8, u8, u8, u32);

    fn parts(date: Date, time: Time) -> Parts {
        let (hour, minute, second, nanos) = time.as_hms_nano();
        (date.year(), date.ordinal(), hour, minute, second, nanos)
    }

    fn from_parts((year, day, hour, minute, second, nanos): Parts) -> Option<PrimitiveDateTime> {
        let date = Date::from_ordinal_date(year, day).ok()?;
        date.with_hms_nano(hour, minute, second, nanos).ok()
    }

    stored_as!(impl[] Date, (i32, u16), |it| it.to_ordinal_date(), |it| Self::from_ordinal_date(it.0, it.1).ok());
    stored_as! {
        impl[] Time, (u8, u8, u8, u32), |it| it.as_hms_nano(), |it| Self::from_hms_nano(it.0, it.1, it.2, it.3).ok()
    }
    stored_as!(impl[] UtcOffset, (i8, i8, i8), |it| it.as_hms(), |it| Self::from_hms(it.0, it.1, it.2).ok());
    stored_as!(impl[] PrimitiveDateTime, Parts, |it| parts(it.date(), it.time()), |it| from_parts(it));
    stored_as! {
        impl[] UtcDateTime, Parts, |it| parts(it.date(), it.time()), |it| from_parts(it).map(PrimitiveDateTime::as_utc)
    }
    stored_as! {
        impl[] OffsetDateTime, (i32, u16, u8, u8, u8, u32, i8, i8, i8),
        |it| {
            let (own, offset) = (parts(it.date(), it.time()), it.offset().as_hms());
            (own.0, own.1, own.2, own.3, own.4, own.5, offset.0, offset.1, offset.2)
        },
        |it| from_parts((it.0, it.1, it.2, it.3, it.4, it.5))
            .zip(UtcOffset::from_hms(it.6, it.7, it.8).ok())
            .map(|(local, offset)| local.assume_offset(offset))
    }
    stored_as! {
        impl[] Duration, (i64, i32),
        |it| (it.whole_seconds(), it.subsec_nanoseconds()),
        |(seconds, nanos)| (nanos.unsigned_abs() < 1_000_000_000).then(|| Self::new(seconds, nanos))
    }
}

#[cfg(all(test, feature = "compact_str"))]
#[test]
fn a_compact_string_has_the_bytes_the_digest_and_the_shape_of_a_string() {
    use compact_str::CompactString;

    use crate::typed::{Data, decode, digest::of_whole, encode, shape::ShapeBuilder};

    for text in ["", "né", &"x".repeat(24), &"é".repeat(100)] {
        let (compact, string) = (CompactString::from(text), text.to_owned());
        let bytes = encode(&string).unwrap();
        assert_eq!(encode(&compact).unwrap(), bytes);
        assert_eq!(decode::<CompactString>(&bytes).unwrap(), compact);
        assert_eq!(
            of_whole(&compact, 999, &|| true),
            of_whole(&string, 999, &|| true)
        );
    }
    let [compact, string] =
        [CompactString::shape, String::shape].map(|it| ShapeBuilder::build(&[it]).to_bytes());
    assert_eq!(compact, string);
}
