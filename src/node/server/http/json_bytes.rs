//! Keys, owners and other strings of bytes in JSON, which has only text.
//!
//! Valid UTF-8 is a string. All other bytes are `{"base64": ".."}`, which no program can mistake for another name.

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};

pub(super) fn encode(bytes: &[u8]) -> Value {
    str::from_utf8(bytes).map_or_else(|_| json!({ "base64": Base64::encode_string(bytes) }), Value::from)
}

/// The opposite of [`encode`]. `None` if `value` has neither form.
pub(super) fn decode(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.clone().into_bytes()),
        _ => Base64::decode_vec(value["base64"].as_str()?).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_stays_text_and_no_byte_is_lost() {
        for (bytes, value) in [
            (&b""[..], json!("")),
            ("café:订单\0".as_bytes(), json!("café:订单\0")),
            (b"caf\xe9", json!({"base64": "Y2Fm6Q=="})),
        ] {
            assert_eq!((encode(bytes), decode(&value)), (value, Some(bytes.to_vec())));
        }
        for wrong in [json!(null), json!(7), json!([]), json!({"base64": "!"}), json!({"hex": "00"})] {
            assert_eq!(decode(&wrong), None, "{wrong}");
        }
    }
}
