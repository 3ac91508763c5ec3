//! The values of records, which show their ID and any corruption.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::history::RecordId;

fn padding(id: RecordId) -> usize {
    usize::try_from(id.sequence * 37 % 200).expect("the length is below 200")
}

fn filler(id: RecordId) -> u8 {
    id.sequence.to_le_bytes()[0] ^ 0x5a
}

/// Encodes a record's value: its id, followed by padding derived from it.
pub(super) fn encode_value(id: RecordId) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_u32(id.producer);
    bytes.put_u32(id.sequence);
    bytes.put_bytes(filler(id), padding(id));
    bytes.freeze()
}

pub(super) fn parse_value(mut value: Bytes) -> Result<RecordId, String> {
    if value.len() < 8 {
        return Err(format!("a value of {} bytes", value.len()));
    }
    let id = RecordId { producer: value.get_u32(), sequence: value.get_u32() };
    if value.len() != padding(id) || value.iter().any(|byte| *byte != filler(id)) {
        return Err(format!("not the value of {id}"));
    }
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_encodes_its_id_and_detects_corruption() {
        let id = RecordId { producer: 7, sequence: 300 };
        assert_eq!(parse_value(encode_value(id)), Ok(id));
        let mut bad = encode_value(id).to_vec();
        bad[9] ^= 1;
        assert!(parse_value(bad.into()).is_err());
        assert!(parse_value(Bytes::from_static(&[0; 7])).is_err());
    }
}
