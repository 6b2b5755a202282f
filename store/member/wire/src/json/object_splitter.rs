//! Splits a text into JSON objects. The text arrives in chunks, and can have white space between
//! the objects.
//!
//! This module only finds the end of an object: the matching closing brace outside of strings. The
//! JSON parser checks the rest.

use bytes::{Bytes, BytesMut};
use tonic::{Code, Status};

use super::invalid_request;

/// The text that has arrived, and the state of the search.
pub struct ObjectSplitter {
    text: BytesMut,
    /// Bytes of the text that were searched.
    scanned: usize,
    /// Open braces and brackets.
    depth: usize,
    in_string: bool,
    after_backslash: bool,
    /// The number of objects, lists and their elements in the current object.
    elements: usize,
    /// The maximum length of an object in bytes.
    limit: usize,
}

impl ObjectSplitter {
    pub fn new(limit: usize) -> ObjectSplitter {
        ObjectSplitter {
            text: BytesMut::new(),
            scanned: 0,
            depth: 0,
            in_string: false,
            after_backslash: false,
            elements: 0,
            limit,
        }
    }

    pub fn push(&mut self, chunk: &[u8]) {
        self.text.extend_from_slice(chunk);
    }

    /// Bytes of the incomplete object.
    pub fn buffered_bytes(&self) -> usize {
        self.text.len()
    }

    /// The number of elements in the object that `next` has just returned.
    pub fn elements(&self) -> usize {
        self.elements
    }

    /// Returns the next complete object, or `None` if more text is needed.
    pub fn next_object(&mut self) -> Result<Option<Bytes>, Status> {
        if self.scanned == 0 {
            let spaces = self.text.iter().take_while(|byte| is_space(**byte)).count();
            let _ = self.text.split_to(spaces);
            match self.text.first() {
                None => return Ok(None),
                Some(b'{') => self.elements = 0,
                Some(other) => {
                    let found = char::from(*other);
                    return Err(invalid_request(format!(
                        "expected an object, found {found:?}"
                    )));
                }
            }
        }
        while let Some(byte) = self.text.get(self.scanned) {
            let byte = *byte;
            self.scanned += 1;
            if self.scanned > self.limit {
                let limit = self.limit;
                let text = format!("mainstay: the request is larger than {limit} bytes of JSON");
                return Err(Status::new(Code::ResourceExhausted, text));
            }
            if self.read_byte(byte) {
                let object = self.text.split_to(self.scanned).freeze();
                self.scanned = 0;
                return Ok(Some(object));
            }
        }
        Ok(None)
    }

    /// Reads one byte. Returns true if it ends the object.
    fn read_byte(&mut self, byte: u8) -> bool {
        if self.in_string {
            match byte {
                _ if self.after_backslash => self.after_backslash = false,
                b'\\' => self.after_backslash = true,
                b'"' => self.in_string = false,
                _ => {}
            }
            return false;
        }
        match byte {
            b'"' => self.in_string = true,
            b'{' | b'[' => {
                self.depth += 1;
                self.elements += 1;
            }
            b',' => self.elements += 1,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }

    /// Call this at the end of the text. Fails if an object is incomplete.
    pub fn end(&self) -> Result<(), Status> {
        if self.text.is_empty() {
            Ok(())
        } else {
            Err(invalid_request("the body ends inside an object"))
        }
    }
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(chunks: &[&[u8]], limit: usize) -> Result<Vec<String>, Status> {
        let mut splitter = ObjectSplitter::new(limit);
        let mut objects = Vec::new();
        for chunk in chunks {
            splitter.push(chunk);
            while let Some(object) = splitter.next_object()? {
                objects.push(String::from_utf8_lossy(&object).into_owned());
            }
        }
        splitter.end()?;
        Ok(objects)
    }

    #[test]
    fn objects_are_found_however_the_text_is_split() {
        let text = br#" {"a":"}\"{"}{"b":[{},{"c":1}]}
            {} "#;
        let expected = [r#"{"a":"}\"{"}"#, r#"{"b":[{},{"c":1}]}"#, "{}"];
        for at in 0..=text.len() {
            let (left, right) = text.split_at(at);
            assert_eq!(split(&[left, right], 100).unwrap(), expected, "cut at {at}");
        }
        assert!(split(&[b" \r\n\t"], 10).unwrap().is_empty());
    }

    #[test]
    fn elements_are_counted_outside_of_strings() {
        let mut splitter = ObjectSplitter::new(100);
        splitter.push(br#"{"a":[{},{},{}],"b":",,{["}{}"#);
        assert!(splitter.next_object().unwrap().is_some());
        assert_eq!(splitter.elements(), 5 + 3);
        assert!(splitter.next_object().unwrap().is_some());
        assert_eq!(splitter.elements(), 1);
    }

    #[test]
    fn text_that_is_not_a_json_object_is_refused() {
        for text in ["null", "[{}]", "{}x", "{\"a\":", "{\"a\":\"}"] {
            let refusal = split(&[text.as_bytes()], 100).unwrap_err();
            assert_eq!(refusal.code(), Code::InvalidArgument, "{text}");
        }
    }

    #[test]
    fn an_object_above_the_limit_is_refused() {
        let refusal = split(&[b"{\"a\":\"", &[b'x'; 50]], 40).unwrap_err();
        assert_eq!(refusal.code(), Code::ResourceExhausted);
        assert_eq!(split(&[b"{\"a\":1}", b"{\"a\":1}"], 7).unwrap().len(), 2);
    }
}
