//! Reads of single keys on one connection: those that arrive together share a fence.

use std::task::{Context, Poll, ready};

use futures_util::stream::{FuturesUnordered, StreamExt};

use crate::backend::Backend;
use crate::call::payload::Payload;
use crate::service::Service;
use crate::service::short::{PendingRead, ReadProgress, ReadStep};
use crate::status::Status;

/// The reads of a connection that have begun.
pub(super) struct Reads<'a> {
    /// Those that arrived since the last fence was requested.
    arrived: Vec<PendingRead<'a>>,
    steps: FuturesUnordered<ReadStep<'a>>,
    /// Those whose fence is done, and its result.
    fenced: std::vec::IntoIter<PendingRead<'a>>,
    result: Result<(), Status>,
    count: usize,
}

impl<'a> Reads<'a> {
    pub(super) fn new() -> Reads<'a> {
        Reads {
            arrived: Vec::new(),
            steps: FuturesUnordered::new(),
            fenced: Vec::new().into_iter(),
            result: Ok(()),
            count: 0,
        }
    }

    /// The number of reads without an answer.
    pub(super) fn len(&self) -> usize {
        self.count
    }

    /// Adds a read that waits for the next fence.
    pub(super) fn push(&mut self, read: PendingRead<'a>) {
        self.count += 1;
        self.arrived.push(read);
    }

    /// Adds a step of a read that needs no further fence.
    pub(super) fn push_step(&mut self, step: ReadStep<'a>) {
        self.count += 1;
        self.steps.push(step);
    }

    /// Requests a fence for the reads that have arrived.
    pub(super) fn request_fence<B: Backend>(&mut self, service: &'a Service<B>) {
        if !self.arrived.is_empty() {
            self.steps.push(service.fence_reads(std::mem::take(&mut self.arrived)));
        }
    }

    /// The next answer, with its stream.
    pub(super) fn poll_next<B: Backend>(
        &mut self,
        service: &'a Service<B>,
        context: &mut Context<'_>,
    ) -> Poll<(u32, Result<Payload, Status>)> {
        loop {
            if let Some(read) = self.fenced.next() {
                match service.end_read(read, &self.result) {
                    Ok(answer) => {
                        self.count -= 1;
                        return Poll::Ready(answer);
                    }
                    Err(step) => self.steps.push(step),
                }
                continue;
            }
            match ready!(self.steps.poll_next_unpin(context)) {
                Some(ReadProgress::Fenced(reads, result)) => {
                    (self.fenced, self.result) = (reads.into_iter(), result);
                }
                Some(ReadProgress::Answered(stream, answer)) => {
                    self.count -= 1;
                    return Poll::Ready((stream, answer));
                }
                None => return Poll::Pending,
            }
        }
    }
}
