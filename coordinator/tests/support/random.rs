//! Generates random messages.

use rand::RngExt;
use rand::rngs::StdRng;

/// Returns random bytes. Half of the time they form a protobuf message, with random field numbers, types and lengths.
pub(crate) fn message(rng: &mut StdRng) -> Vec<u8> {
    let mut bytes = Vec::new();
    if rng.random() {
        let length = rng.random_range(0..200);
        bytes.extend((0..length).map(|_| rng.random::<u8>()));
        return bytes;
    }

    for _ in 0..rng.random_range(1..6) {
        let field_number = rng.random_range(1..8u32);
        let wire_type = [0, 1, 2, 2, 2, 5][rng.random_range(0..6)];
        bytes.push((field_number << 3 | wire_type) as u8);
        match wire_type {
            0 => prost::encoding::encode_varint(rng.random(), &mut bytes),
            1 => bytes.extend(rng.random::<[u8; 8]>()),
            5 => bytes.extend(rng.random::<[u8; 4]>()),
            _ => {
                // A collection name, random text, or a nested message.
                let payload = match rng.random_range(0..4) {
                    0 => b"c".to_vec(),
                    1 => (0..rng.random_range(0..40))
                        .map(|_| rng.random_range(32..127u8))
                        .collect(),
                    _ => message(rng),
                };
                prost::encoding::encode_varint(payload.len() as u64, &mut bytes);
                bytes.extend(payload);
            }
        }
    }
    bytes
}
