//! Memory that the DMARC record parser takes for hostile records of size n and 10 n.
//!
//! The parser is compiled into this test, because the library links the programs' global allocator
//! and allocations can only be counted with another one.
#[expect(dead_code, unreachable_pub, reason = "only the parser is used here")]
#[path = "../src/dmarc/record.rs"]
mod record;

#[test]
fn a_record_takes_linear_memory() {
    for shape in [";", ";p=reject", ";X=Y", ",x", ",mailto:%", "=", "\u{fc}"] {
        for n in [600, 6000] {
            let text = format!("v=DMARC1; rua={}", shape.repeat(n));
            let parse = || assert!(record::Record::parse(text.as_bytes()).is_some());
            let bytes = allocation_counter::measure(parse).bytes_total;
            assert!(bytes <= 2 * text.len() as u64, "{shape}: {bytes} for {n}");
        }
    }
}
