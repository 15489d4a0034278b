//! Resolves YAML scalars by the rules of go-yaml 2, which kubectl uses.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use granit_parser::Tag;
use serde_json::Number;

use super::{Data, Error};

/// The prefix that `!!` expands to.
pub(super) const TYPES: &str = "tag:yaml.org,2002:";

pub(super) fn read(text: &str, plain: bool, tag: Option<&Tag>, line: u32) -> Result<Data, Error> {
    let Some(tag) = tag else {
        return if plain { resolve(text, line) } else { Ok(Data::Text(text.into())) };
    };
    // A bare `!` disables type resolution.
    if tag.original() == "!" {
        return Ok(Data::Text(text.into()));
    }
    if tag.suffix_in_namespace(TYPES).as_deref() == Some("binary") {
        return binary(text, line);
    }
    let found = match tag.core_suffix() {
        Some("str") => return Ok(Data::Text(text.into())),
        Some(expected) => (expected, resolve(text, line)?),
        None => {
            return Err(Error::new(line, format!("tag {} is not supported", tag.original())));
        }
    };
    match found {
        ("null", data @ Data::Null) | ("bool", data @ Data::Bool(..)) => Ok(data),
        ("float", data @ Data::Number(..)) => Ok(data),
        ("int", Data::Number(number, text)) if !number.is_f64() => Ok(Data::Number(number, text)),
        (expected, _) => Err(Error::new(line, format!("cannot read {text:?} as !!{expected}"))),
    }
}

/// Whether go-yaml converts a scalar with this tag. With any other, it is text.
pub(super) fn is_typed(tag: &Tag) -> bool {
    matches!(tag.suffix_in_namespace(TYPES).as_deref(), Some("null" | "bool" | "int" | "float" | "binary"))
}

/// The key that kubectl makes of a plain scalar, if that is a float: Go's `%g` of a 32-bit number.
pub(super) fn float_key(text: &str) -> Option<String> {
    if !matches!(text.as_bytes(), [b'0'..=b'9' | b'+' | b'-' | b'.', ..]) {
        return None;
    }
    if is_not_finite(text) {
        return Some(text.trim_start_matches('+').to_lowercase());
    }
    let plain = text.replace('_', "");
    if !looks_like_float(&plain) || integer(plain.trim_start_matches(['+', '-']), false).is_some() {
        return None;
    }
    let value: f32 = plain.parse().ok()?;
    let scientific = format!("{value:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    Some(if (-4..6).contains(&exponent) { value.to_string() } else { format!("{mantissa}e{exponent:+03}") })
}

fn is_not_finite(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    matches!(unsigned, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN")
}

/// kubectl decodes a `!!binary` value and treats the result as a string.
fn binary(text: &str, line: u32) -> Result<Data, Error> {
    let packed: Vec<u8> = text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    let bytes = BASE64.decode(packed).map_err(|_| Error::new(line, "the !!binary value is not valid base64"))?;
    let not_utf8 =
        "the !!binary value is not UTF-8 text; remove the tag, and put it in a Secret's data or in binaryData";
    String::from_utf8(bytes).map(Data::Text).map_err(|_| Error::new(line, not_utf8))
}

fn resolve(text: &str, line: u32) -> Result<Data, Error> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Ok(Data::Null),
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            return Ok(Data::Bool(true, text.into()));
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            return Ok(Data::Bool(false, text.into()));
        }
        _ => {}
    }
    if is_not_finite(text) {
        return Err(Error::new(line, format!("{text} cannot be represented in JSON; quote it")));
    }
    let number = match text.as_bytes().first() {
        Some(b'.') if text[1..].split('_').all(|digits| !digits.is_empty()) => float(&text.replace('_', "")),
        // A date does not parse as a number and stays a string, as in go-yaml.
        Some(b'0'..=b'9' | b'+' | b'-') => number(text),
        _ => None,
    };
    Ok(number.map_or_else(|| Data::Text(text.into()), |number| Data::Number(number, text.into())))
}

/// Follows go-yaml: removes underscores, then tries Go's `ParseInt` with base 0, then a float.
fn number(text: &str) -> Option<Number> {
    let plain = text.replace('_', "");
    if let Some(value) = plain.strip_prefix("0b").and_then(|signed| i64::from_str_radix(signed, 2).ok()) {
        return Some(value.into());
    }
    let (negative, digits) = match plain.as_bytes().first()? {
        b'-' => (true, &plain[1..]),
        b'+' => (false, &plain[1..]),
        _ => (false, &plain[..]),
    };
    integer(digits, negative).or_else(|| float(&plain))
}

fn integer(digits: &str, negative: bool) -> Option<Number> {
    let (digits, radix) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&digits[2..], 16),
        [b'0', b'o' | b'O', ..] => (&digits[2..], 8),
        [b'0', b'b' | b'B', ..] => (&digits[2..], 2),
        [b'0', _, ..] => (&digits[1..], 8),
        _ => (digits, 10),
    };
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    let value = u64::from_str_radix(digits, radix).ok()?;
    if !negative {
        return Some(Number::from(value));
    }
    0i64.checked_sub_unsigned(value).map(Number::from)
}

/// A float without a fractional part becomes an integer, as when Go writes it to JSON.
fn float(text: &str) -> Option<Number> {
    if !looks_like_float(text) {
        return None;
    }
    let value: f64 = text.parse().ok()?;
    from_f64(value)
}

/// Converts a float to JSON. Like Go, writes whole numbers without a decimal point.
pub(super) fn from_f64(value: f64) -> Option<Number> {
    const EXACT: f64 = 9_007_199_254_740_992.0;
    if value.fract() == 0.0 && value.abs() <= EXACT {
        #[allow(clippy::cast_possible_truncation, reason = "within 2^53, without a fraction")]
        return Some(Number::from(value as i64));
    }
    Number::from_f64(value)
}

/// `[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?`
fn looks_like_float(text: &str) -> bool {
    let text = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = match text.find(['e', 'E']) {
        Some(offset) => (&text[..offset], Some(&text[offset + 1..])),
        None => (text, None),
    };
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_valid_exponent = exponent.is_none_or(|exponent| {
        let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        !exponent.is_empty() && digits(exponent)
    });
    digits(whole) && digits(fraction) && !(whole.is_empty() && fraction.is_empty()) && is_valid_exponent
}
