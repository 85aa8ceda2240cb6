//! The marks of a convergent store's last writes, in a snapshot.

use std::io;

use bytes::Bytes;
use synod_core::NodeId;

use super::stream::{Source, Writer};
use crate::marks::{Convergent, DeletedRange, Mark};

impl Convergent {
    pub(super) fn write_to(&self, to: &mut Writer<'_>) -> io::Result<()> {
        let mark = |to: &mut Writer<'_>, mark: &Mark| {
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
        let mut keys: Vec<_> = self.keys.iter().collect();
        keys.sort_unstable();
        to.number(keys.len() as u64)?;
        for (key, known) in keys {
            to.number(key.len() as u64)?;
            to.bytes(key)?;
            mark(to, known)?;
        }
        to.number(self.ranges.len() as u64)?;
        for range in &self.ranges {
            for bytes in [&range.key, &range.range_end] {
                to.number(bytes.len() as u64)?;
                to.bytes(bytes)?;
            }
            mark(to, &range.mark)?;
        }
        to.number(self.members.len() as u64)?;
        for (node, known) in &self.members {
            to.number(*node)?;
            mark(to, known)?;
        }
        Ok(())
    }

    pub(super) fn read(from: &mut Source<'_>) -> io::Result<Convergent> {
        fn mark(from: &mut Source<'_>) -> io::Result<Mark> {
            let clock = from.number("a mark's clock")?;
            Ok(Mark { clock, origin: NodeId(from.number("a mark's origin")?) })
        }
        fn bytes(from: &mut Source<'_>) -> io::Result<Bytes> {
            let length = from.count("a mark's key")?;
            Ok(Bytes::copy_from_slice(from.take(length)?))
        }
        let mut convergent = Convergent::new(NodeId(from.number("whose history it is")?));
        for _ in 0..from.count("origins")? {
            let origin = NodeId(from.number("origin")?);
            convergent.vector.raise(origin, from.number("deliveries")?);
            convergent.commands.raise(origin, from.number("commands")?);
        }
        convergent.floor = from.number("floor")?;
        for _ in 0..from.count("keys' marks")? {
            let key = bytes(from)?;
            let mark = mark(from)?;
            convergent.note(key, mark);
        }
        for _ in 0..from.count("ranges' marks")? {
            let (key, range_end) = (bytes(from)?, bytes(from)?);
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
