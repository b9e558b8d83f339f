//! An outgoing gRPC message, made of pieces that may be shared with messages to other clients.

use bytes::Bytes;

/// The unsent bytes of one message.
#[derive(Debug, Default)]
pub(crate) struct Message {
    next: Bytes,
    /// The pieces that follow `next`, in reverse order. No piece is empty.
    rest: Vec<Bytes>,
}

impl Message {
    /// Builds a message from pieces.
    pub(crate) fn from_pieces(pieces: impl IntoIterator<Item = Bytes>) -> Self {
        let mut rest: Vec<_> = pieces.into_iter().filter(|piece| !piece.is_empty()).collect();
        rest.reverse();
        Self { next: rest.pop().unwrap_or_default(), rest }
    }

    pub(crate) fn len(&self) -> usize {
        self.next.len() + self.rest.iter().map(Bytes::len).sum::<usize>()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.next.is_empty()
    }

    /// Removes and returns up to `max` bytes from the start.
    pub(crate) fn take(&mut self, max: usize) -> Bytes {
        let taken = self.next.split_to(max.min(self.next.len()));
        if self.next.is_empty() {
            self.next = self.rest.pop().unwrap_or_default();
        }
        taken
    }

    /// Returns the whole message as one buffer.
    pub(crate) fn into_bytes(mut self) -> Bytes {
        if self.rest.is_empty() {
            return self.next;
        }
        let mut all = Vec::with_capacity(self.len());
        while !self.is_empty() {
            all.extend_from_slice(&self.take(usize::MAX));
        }
        all.into()
    }
}

impl From<Bytes> for Message {
    fn from(next: Bytes) -> Self {
        Self { next, rest: Vec::new() }
    }
}

impl From<Vec<u8>> for Message {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_form_one_message() {
        let message = || Message::from_pieces(["ab", "", "cde", "f"].map(Bytes::from));
        assert_eq!((message().len(), &*message().into_bytes()), (6, &b"abcdef"[..]));
        let mut message = message();
        let mut taken = Vec::new();
        assert_eq!(message.take(0), "");
        while !message.is_empty() {
            taken.push(message.take(2));
        }
        assert_eq!(taken, ["ab", "cd", "e", "f"]);
        assert!(Message::from_pieces([]).is_empty());
    }
}
