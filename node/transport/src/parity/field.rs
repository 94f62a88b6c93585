//! Arithmetic in GF(2⁸): addition is XOR, and every byte except zero has an inverse.

/// Lookup tables for multiplication: the powers of 2, and the logarithm of each non-zero byte. The powers are stored
/// twice, so that a sum of logarithms needs no modulo.
static TABLES: LogTables = tables();

struct LogTables {
    powers: [u8; 510],
    logarithms: [u8; 256],
}

const fn tables() -> LogTables {
    let mut tables = LogTables {
        powers: [0; 510],
        logarithms: [0; 256],
    };
    let (mut power, mut exponent) = (1_u16, 0);
    while exponent < 255 {
        tables.powers[exponent] = power as u8;
        tables.powers[exponent + 255] = power as u8;
        tables.logarithms[power as usize] = exponent as u8;
        power <<= 1;
        if power > 255 {
            power ^= 0x11d;
        }
        exponent += 1;
    }
    tables
}

pub(super) fn product(a: u8, b: u8) -> u8 {
    if a == 0 || b == 0 {
        return 0;
    }
    let logarithm = |byte: u8| usize::from(TABLES.logarithms[usize::from(byte)]);
    TABLES.powers[logarithm(a) + logarithm(b)]
}

/// Returns the multiplicative inverse of `byte`, which must not be zero.
pub(super) fn inverse(byte: u8) -> u8 {
    assert!(byte != 0, "zero has no inverse");
    TABLES.powers[255 - usize::from(TABLES.logarithms[usize::from(byte)])]
}

/// Adds `factor` times `bytes` to `sum`, up to the length of the shorter slice.
pub(super) fn add_multiple(sum: &mut [u8], factor: u8, bytes: &[u8]) {
    let products: [u8; 256] = std::array::from_fn(|byte| product(factor, byte as u8));
    for (sum, byte) in sum.iter_mut().zip(bytes) {
        *sum ^= products[usize::from(*byte)];
    }
}
