//! Runs the fuzz targets on random mutations of `fuzz/corpus`. For longer, coverage-guided runs,
//! use `scripts/fuzz`.

use std::path::Path;

use crate::common::random;
use rand::Rng;
use rand::rngs::StdRng;

#[path = "../../../fuzz/targets/mod.rs"]
mod targets;

const INPUTS: usize = 20_000;

/// Picks an input and changes, deletes, repeats or splices some of its bytes.
fn mutate(random: &mut StdRng, corpus: &[Vec<u8>]) -> Vec<u8> {
    let mut input = corpus[random.random_range(0..corpus.len())].clone();
    for _ in 0..random.random_range(1..=4) {
        let from = random.random_range(0..=input.len());
        let until = random.random_range(from..=input.len().min(from + 16));
        let other = &corpus[random.random_range(0..corpus.len())];
        let begin = random.random_range(0..=other.len());
        let part = match random.random_range(0..4) {
            0 => Vec::new(),
            1 => vec![random.random()],
            2 => input[from..until].repeat(2),
            _ => other[begin..other.len().min(begin + 16)].to_vec(),
        };
        input.splice(from..until, part);
    }
    input
}

#[test]
fn parsers_keep_their_invariants_on_mutated_input() {
    let mut random = random();
    for (name, target) in targets::TARGETS {
        let folder = Path::new("fuzz/corpus").join(name);
        let mut files: Vec<_> =
            folder.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        let corpus: Vec<Vec<u8>> =
            files.into_iter().map(|file| std::fs::read(file).unwrap()).collect();
        corpus.iter().for_each(|input| target(input));
        for _ in 0..INPUTS {
            let input = mutate(&mut random, &corpus);
            let tried = std::panic::catch_unwind(|| target(&input));
            assert!(tried.is_ok(), "{name}: {:?}", String::from_utf8_lossy(&input));
        }
    }
}
