//! The marks of a convergent store's last writes, in a snapshot. A *mark* is a write's clock and
//! origin; it decides between concurrent writes under causal broadcast.

use std::io;

use synod_core::NodeId;

use super::stream::{SnapshotReader, SnapshotWriter};
use crate::marks::{Convergent, DeletedRange, Mark};

impl Convergent {
    /// Writes the section that only format 2 has. The layout is in [`snapshot`](super).
    pub(super) fn write_to(&self, to: &mut SnapshotWriter<'_>) -> io::Result<()> {
        let mark = |to: &mut SnapshotWriter<'_>, mark: &Mark| {
            to.number(mark.clock)?;
            to.number(mark.origin.0)
        };
        to.number(self.node.0)?;
        to.number(self.vector.iter().count() as u64)?;
        for (origin, deliveries) in self.vector.iter() {
            for number in [origin.0, deliveries, self.commands.get(origin)] {
                to.number(number)?;
            }
        }
        to.number(self.floor)?;
        // The order of a hash map depends on its past, and equal states must have equal bytes.
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_unstable();
        to.number(keys.len() as u64)?;
        for (key, known) in keys {
            to.part(key)?;
            mark(to, known)?;
        }
        to.number(self.ranges.len() as u64)?;
        for range in &self.ranges {
            to.part(&range.key)?;
            to.part(&range.range_end)?;
            mark(to, &range.mark)?;
        }
        to.number(self.members.len() as u64)?;
        for (node, known) in &self.members {
            to.number(*node)?;
            mark(to, known)?;
        }
        Ok(())
    }

    /// Reads what [`Convergent::write_to`] wrote.
    pub(super) fn read(from: &mut SnapshotReader<'_>) -> io::Result<Convergent> {
        fn mark(from: &mut SnapshotReader<'_>) -> io::Result<Mark> {
            let clock = from.number("a mark's clock")?;
            Ok(Mark { clock, origin: NodeId(from.number("a mark's origin")?) })
        }
        let mut convergent = Convergent::new(NodeId(from.number("whose history it is")?));
        for _ in 0..from.count("origins")? {
            let origin = NodeId(from.number("origin")?);
            convergent.vector.raise(origin, from.number("deliveries")?);
            convergent.commands.raise(origin, from.number("commands")?);
        }
        convergent.floor = from.number("floor")?;
        for _ in 0..from.count("keys' marks")? {
            let key = from.part("a mark's key")?;
            let mark = mark(from)?;
            convergent.mark_key(key, mark);
        }
        for _ in 0..from.count("ranges' marks")? {
            let key = from.part("a mark's key")?;
            let range_end = from.part("a mark's key")?;
            let mark = mark(from)?;
            convergent.ranges.push(DeletedRange { key, range_end, mark });
        }
        for _ in 0..from.count("members' marks")? {
            let node = from.number("member")?;
            convergent.members.insert(node, mark(from)?);
        }
        Ok(convergent)
    }
}
