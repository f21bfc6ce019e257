//! A queue that serves its sources in turn, so that one source's backlog does not delay the others.

use std::collections::VecDeque;

use super::types::{Message, Source};

/// One non-empty FIFO per source. The first is served next.
pub struct FairQueue<B>(VecDeque<(Source, VecDeque<Message<B>>)>);

impl<B> FairQueue<B> {
    pub fn new() -> Self {
        Self(VecDeque::new())
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|(_, messages)| messages.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of messages from each source.
    pub fn sources(&self) -> impl Iterator<Item = (Source, usize)> {
        self.0.iter().map(|(source, messages)| (*source, messages.len()))
    }

    fn fifo(&mut self, source: Source) -> &mut VecDeque<Message<B>> {
        let index = self.0.iter().position(|(other, _)| *other == source).unwrap_or_else(|| {
            self.0.push_back((source, VecDeque::new()));
            self.0.len() - 1
        });
        &mut self.0[index].1
    }

    pub fn push_back(&mut self, message: Message<B>) {
        self.fifo(message.source).push_back(message);
    }

    pub fn push_front(&mut self, message: Message<B>) {
        self.fifo(message.source).push_front(message);
    }

    pub fn pop_front(&mut self) -> Option<Message<B>> {
        let (source, mut messages) = self.0.pop_front()?;
        let message = messages.pop_front();
        if !messages.is_empty() {
            self.0.push_back((source, messages));
        }
        message
    }

    /// Removes the newest message of the source that has the most.
    pub fn pop_overflow(&mut self) -> Option<Message<B>> {
        let (_, longest) = self.0.iter_mut().max_by_key(|(_, messages)| messages.len())?;
        let message = longest.pop_back();
        self.0.retain(|(_, messages)| !messages.is_empty());
        message
    }

    pub fn remove_where(
        &mut self,
        mut matches: impl FnMut(&Message<B>) -> bool,
    ) -> Vec<Message<B>> {
        let fifos = self.0.iter_mut();
        let removed = fifos.flat_map(|(_, all)| remove_where(all, &mut matches)).collect();
        self.0.retain(|(_, messages)| !messages.is_empty());
        removed
    }
}

/// Removes and returns the matching items. Moves nothing in the common case that none match.
pub fn remove_where<T>(all: &mut VecDeque<T>, mut matches: impl FnMut(&T) -> bool) -> VecDeque<T> {
    if !all.iter().any(&mut matches) {
        return VecDeque::new();
    }
    let (out, kept) = all.drain(..).partition(matches);
    *all = kept;
    out
}
