//! Tests that memory use is linear, by comparing hostile input of size n and 10 n.
use sealane_message::{Edits, Header, HeaderBuffer, Limits, MAX_NAME_BYTES, Scanner, address};

const HEADER_SHAPES: [&str; 7] = ["A:\r\n", " x\r\n", "x\n", "x", " ", "\r", "Subject: x\r\n"];
const N: usize = 900;

/// Returns the total bytes that `work` allocates, so that repeated copying shows up too.
fn allocated(work: impl FnOnce()) -> u64 {
    allocation_counter::measure(work).bytes_total
}

#[test]
fn reading_a_whole_header_allocates_nothing() {
    for shape in HEADER_SHAPES {
        for n in [N, 10 * N] {
            let message = shape.repeat(n);
            let bytes = allocated(|| {
                let header = Header::parse_within(message.as_bytes(), Limits::DEFAULT).unwrap();
                let length: usize = header.fields().map(|field| field.raw().len()).sum();
                assert_eq!(length, message.len());
            });
            assert_eq!(bytes, 0, "{shape:?}");
        }
    }
}

#[test]
fn the_scanner_keeps_one_name_and_reports_at_most_two_events_for_a_byte() {
    for shape in HEADER_SHAPES {
        for (n, size) in [(N, 1), (10 * N, 1), (10 * N, 700)] {
            let message = shape.repeat(n);
            let mut events = 0;
            let memory = allocation_counter::measure(|| {
                let mut scanner = Scanner::default();
                for chunk in message.as_bytes().chunks(size) {
                    scanner.push(chunk, |_| events += 1);
                }
            });
            assert!(memory.bytes_max <= 4 * MAX_NAME_BYTES as u64, "{shape:?}");
            assert!(events <= 2 * message.len(), "{shape:?}");
        }
    }
}

#[test]
fn a_buffer_stops_growing_at_its_limit() {
    let limits = Limits { max_bytes: 500, ..Limits::DEFAULT };
    for shape in HEADER_SHAPES {
        let [small, large] = [N, 10 * N].map(|n| {
            let message = shape.repeat(n);
            allocated(|| assert!(HeaderBuffer::new(limits).push(message.as_bytes()).is_err()))
        });
        assert_eq!(small, large, "{shape:?}");
    }
}

#[test]
fn a_long_replacement_is_written_once() {
    for n in [N, 10 * N] {
        let subject = format!("Subject: {}", "x".repeat(n));
        let message = "Subject: x\r\nA: b\r\n".repeat(n);
        let edits = Edits::default().replace(subject.as_bytes()).unwrap();
        let bytes = allocated(|| drop(edits.apply(message.as_bytes())));
        assert!(bytes < 4 * message.len() as u64, "{bytes} for {n}");
    }
}

#[test]
fn address_lists_take_linear_memory_and_no_stack() {
    for shape in ["a@b,", "<a@b>,", "(", "(a)", "\"", "\\", "<", "[", "a,", "a.", "@a,", "g:;", "=?a?q?", "(<"] {
        let [small, large] = [N, 10 * N].map(|n| {
            let value = format!("{} <a@b>", shape.repeat(n));
            allocated(|| {
                drop((address::parse(&value), address::recover(&value)));
                drop(address::recipients(&value, address::Source::Header(&|_| None)));
                address::mentioned_domains(&value).for_each(drop);
            })
        });
        // Vectors double, so ten times the input can take sixteen times the memory.
        assert!(large <= 17 * small, "{shape:?}: {small} and {large}");
    }
    let nested = format!("{}{} a@b", "(".repeat(1 << 20), ")".repeat(1 << 20));
    assert_eq!(address::parse(&nested).unwrap().mailboxes.len(), 1);
}
