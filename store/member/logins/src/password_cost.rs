//! A hash says itself how much time and memory its check takes. The client of a store must not choose any amount.

use argon2::{Params, PasswordHash};
use bcrypt::HashParts;

/// Argon2 with this memory, and with this memory times passes, is about as costly as bcrypt with `ARGON2_COST`.
const ARGON2_KIB: u64 = 64 << 10;
const ARGON2_KIB_PASSES: u64 = 256 << 10;
const ARGON2_COST: u32 = 12;

/// `cost_max` is a cost of bcrypt. An invalid hash costs nothing.
pub fn exceeds(hash: &[u8], cost_max: u32) -> bool {
    let text = std::str::from_utf8(hash).unwrap_or_default();
    if !text.starts_with("$argon2") {
        return text
            .parse()
            .is_ok_and(|parts: HashParts| parts.get_cost() > cost_max);
    }
    let params = PasswordHash::new(text)
        .ok()
        .and_then(|hash| Params::try_from(&hash).ok());
    let factor = 1_u64 << cost_max.saturating_sub(ARGON2_COST).min(32);
    params.is_some_and(|params| {
        let (kib, passes) = (u64::from(params.m_cost()), u64::from(params.t_cost()));
        kib > factor * ARGON2_KIB || kib * passes > factor * ARGON2_KIB_PASSES
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cost_of_both_algorithms_is_limited() {
        let bcrypt = |version: &str, cost: u32| format!("${version}${cost}${}", ".".repeat(53));
        let argon2 =
            |params: &str| format!("$argon2id$v=19${params}$c2FsdHNhbHQ${}", "A".repeat(43));
        for (hash, at_12, at_14) in [
            (bcrypt("2a", 12), false, false),
            (bcrypt("2b", 13), true, false),
            (bcrypt("2y", 31), true, true),
            (argon2("m=19456,t=2,p=1"), false, false),
            (argon2("m=131072,t=1,p=4"), true, false),
            (argon2("t=4000000000,m=8,p=1"), true, true),
            ("no hash".to_owned(), false, false),
        ] {
            assert_eq!(
                [12, 14].map(|max| exceeds(hash.as_bytes(), max)),
                [at_12, at_14],
                "{hash}"
            );
        }
    }
}
