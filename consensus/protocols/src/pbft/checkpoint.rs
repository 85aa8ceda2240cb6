//! Checkpoints and watermarks (4.3): once a quorum has executed everything up to a sequence number,
//! earlier messages can be discarded. Such a checkpoint is *stable*, and is the *low watermark*.
//! The *high watermark*, the last usable sequence number, lies `window` above it.
//!
//! A checkpoint's digest covers the history: the state machine is deterministic, so equal histories
//! give equal states. It promises that the replica can provide the state, so it is sent once all
//! earlier decisions are durable.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_core::{Index, NodeId, Output, mutant};

use super::keys::{Signature, Subject};
use super::message::{Certificate, Message, Point, Record};
use super::{Mutant, Pbft};

impl Pbft {
    /// Sends a checkpoint if one is due at this replica's position, reached by execution, by a
    /// peer's snapshot or by a restart: in each case it can provide the state. At the end of the
    /// window, progress stops until a quorum has sent theirs.
    pub(super) fn take_checkpoint(&mut self, out: &mut Output<Self>) {
        let point = self.head.point;
        if point.at <= self.stable.point.at
            || !point.at.0.is_multiple_of(self.options.checkpoint_every)
        {
            return;
        }
        let signature = self.keys.sign(Subject::Checkpoint, point.digest());
        self.note_checkpoint(self.id, point, signature, out);
        self.multicast(&Message::Checkpoint { point, signature }, out);
    }

    /// Counts another replica's checkpoint, if it is signed and at a possible position.
    pub(super) fn on_checkpoint(
        &mut self,
        from: NodeId,
        point: Point,
        signature: Signature,
        out: &mut Output<Self>,
    ) {
        // The limits keep a liar from filling memory with checkpoints at arbitrary positions.
        let limit = Index(self.high_watermark().0 + self.options.window);
        let is_expected = point.at > self.stable.point.at
            && point.at <= limit
            && point.at.0.is_multiple_of(self.options.checkpoint_every);
        if is_expected && self.keys.verify(from, Subject::Checkpoint, point.digest(), &signature) {
            self.note_checkpoint(from, point, signature, out);
        }
    }

    /// Adds a signature. The checkpoint is stable once a quorum has signed the same history: then
    /// f + 1 correct replicas have it, which is enough to convince a lagging one.
    fn note_checkpoint(
        &mut self,
        from: NodeId,
        point: Point,
        signature: Signature,
        out: &mut Output<Self>,
    ) {
        let signed = self.checkpoints.entry(point.at).or_default();
        signed.insert(from, (point.history, signature));
        let signatures: Vec<(NodeId, Signature)> = signed
            .iter()
            .filter(|(_, (history, _))| *history == point.history)
            .map(|(node, (_, signature))| (*node, *signature))
            .collect();
        if signatures.len() >= self.quorums.strong() {
            self.stabilise(Arc::new(Certificate { point, signatures }), out);
        }
    }

    /// Handles a proof that a checkpoint is stable.
    pub(super) fn on_stable(&mut self, certificate: Arc<Certificate>, out: &mut Output<Self>) {
        if certificate.point.at > self.stable.point.at && self.proves(&certificate) {
            self.stabilise(certificate, out);
        }
    }

    /// Whether a quorum of distinct replicas has signed the certificate's checkpoint.
    pub(super) fn proves(&self, certificate: &Certificate) -> bool {
        let point = certificate.point;
        // All replicas start from the same empty history, so that needs no proof.
        if point.at == Index::ZERO {
            return point == Point::default() && certificate.signatures.is_empty();
        }
        // The number of signatures is limited before they are verified, which is expensive.
        let signatures = &certificate.signatures;
        if !(self.quorums.strong()..=self.voters.len()).contains(&signatures.len()) {
            return false;
        }
        if !self.are_distinct(signatures.iter().map(|(signer, _)| *signer)) {
            return false;
        }
        signatures.iter().all(|(signer, signature)| {
            self.voters.contains(signer)
                && self.keys.verify(*signer, Subject::Checkpoint, point.digest(), signature)
        })
    }

    /// Whether no signer of a proof appears twice. Otherwise one liar could be a whole quorum.
    pub(super) fn are_distinct(&self, signers: impl ExactSizeIterator<Item = NodeId>) -> bool {
        mutant!(self, RepeatedSigner => return true);
        let count = signers.len();
        signers.collect::<BTreeSet<_>>().len() == count
    }

    /// Records a stable checkpoint, and raises the low watermark to it.
    ///
    /// The slots up to the checkpoint are dropped, executed or not: the signers can provide their
    /// decisions, as proposals or as a snapshot.
    pub(super) fn stabilise(&mut self, certificate: Arc<Certificate>, out: &mut Output<Self>) {
        let at = certificate.point.at;
        if at <= self.stable.point.at {
            return;
        }
        out.record(Record::Stable(certificate.clone()));
        self.adopt_stable(certificate);
    }

    /// Raises the low watermark in memory only, as is needed when records are replayed.
    pub(super) fn adopt_stable(&mut self, certificate: Arc<Certificate>) {
        let above = certificate.point.at.next();
        self.slots = self.slots.split_off(&above);
        self.checkpoints = self.checkpoints.split_off(&above);
        self.selection = self.selection.split_off(&above);
        self.next = self.next.max(above);
        self.stable = certificate;
    }

    /// This replica's latest checkpoint that is not stable yet, to be sent again.
    pub(super) fn own_checkpoint(&self) -> Option<(Point, Signature)> {
        self.checkpoints.iter().rev().find_map(|(at, signed)| {
            let (history, signature) = *signed.get(&self.id)?;
            Some((Point { at: *at, history }, signature))
        })
    }
}
