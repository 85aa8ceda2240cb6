//! Two indexes for the causal checks: the reads of each write, and the writes of each key.
//!
//! Both keep all their lists in one array, one list after another, so that a long history does not
//! need an allocation for each list. List `i` is the range `starts[i]..starts[i + 1]`.

use std::ops::Range;

use crate::reads_from::{Op, ReadsFrom};

/// For each write, the reads that returned its value.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readers {
    /// For each operation, where its list starts in `readers`. One more entry ends the last list.
    starts: Vec<u32>,
    readers: Vec<Op>,
}

impl Readers {
    /// Builds the index by a counting sort, in linear time.
    pub(crate) fn of(reads_from: &ReadsFrom) -> Readers {
        // Count the reads of each write in the entry after its own. The running sum then gives each
        // write the number of reads of all earlier writes, which is where its list starts.
        let mut starts = vec![0u32; reads_from.len() + 1];
        for write in reads_from.ops().filter_map(|op| reads_from.source_write(op)) {
            starts[write as usize + 1] += 1;
        }
        for i in 1..starts.len() {
            starts[i] += starts[i - 1];
        }

        // Put each read into the next free place of its source's list.
        let mut next_free = starts.clone();
        let mut readers = vec![0; starts[reads_from.len()] as usize];
        for op in reads_from.ops() {
            if let Some(write) = reads_from.source_write(op) {
                readers[next_free[write as usize] as usize] = op;
                next_free[write as usize] += 1;
            }
        }
        Readers { starts, readers }
    }

    /// The reads of a write, ascending. Empty for an operation that does not write.
    pub(crate) fn of_write(&self, write: Op) -> &[Op] {
        let start = self.starts[write as usize] as usize;
        let end = self.starts[write as usize + 1] as usize;
        &self.readers[start..end]
    }
}

/// For each key, its writes, in one [`Group`] for each session.
///
/// The past of an operation contains a prefix of each session. So its newest write of a key in each
/// session can be found by one binary search in each group: see [`last_within`](Self::last_within).
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyWrites {
    /// All writes, sorted by key, then by session, then in program order.
    writes: Vec<Op>,
    /// All groups, sorted by key and then by session. A group's index here is its number.
    groups: Vec<Group>,
    /// For each key, where its list starts in `groups`. One more entry ends the last list.
    starts: Vec<u32>,
}

/// The writes of one session to one key. There is at least one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Group {
    /// The number of the session that wrote them.
    pub(crate) session: u32,
    /// `from..to` is the group's range in `KeyWrites::writes`.
    from: u32,
    to: u32,
}

impl KeyWrites {
    /// Builds the index by sorting all writes.
    pub(crate) fn of(reads_from: &ReadsFrom) -> KeyWrites {
        let mut writes: Vec<Op> = reads_from.ops().filter(|&op| reads_from.writes(op)).collect();
        // Operations are numbered session by session, so this also sorts by session and in program
        // order.
        writes.sort_by_key(|&op| (reads_from.key(op), op));

        let mut groups: Vec<Group> = Vec::new();
        let mut starts = vec![0; reads_from.keys() + 1];
        // The key and the session of the last group.
        let mut current = None;
        for (i, &write) in writes.iter().enumerate() {
            let key = reads_from.key(write);
            let session = reads_from.session_of(write) as u32;
            if current != Some((key, session)) {
                current = Some((key, session));
                groups.push(Group { session, from: i as u32, to: i as u32 });
                // The key's list now ends after this group, and there the next key's list starts.
                starts[key as usize + 1] = groups.len() as u32;
            }
            groups.last_mut().expect("a group was just opened").to += 1;
        }
        // The end of the list is still 0 for a key without writes. Its list is empty, so it must
        // end where the previous list ends.
        for i in 1..starts.len() {
            starts[i] = starts[i].max(starts[i - 1]);
        }
        KeyWrites { writes, groups, starts }
    }

    /// One group for each session that writes the key, ascending by session.
    pub(crate) fn groups(&self, key: u32) -> &[Group] {
        &self.groups[self.group_numbers(key)]
    }

    /// How many groups there are over all keys. Groups are numbered from 0.
    pub(crate) fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// The numbers of a key's groups, in the order of [`groups`](Self::groups).
    pub(crate) fn group_numbers(&self, key: u32) -> Range<usize> {
        self.starts[key as usize] as usize..self.starts[key as usize + 1] as usize
    }

    /// The number of the group that a write belongs to.
    pub(crate) fn group_of(&self, reads_from: &ReadsFrom, write: Op) -> usize {
        let key = reads_from.key(write);
        let session = reads_from.session_of(write) as u32;
        let offset = self.groups(key).partition_point(|group| group.session < session);
        self.starts[key as usize] as usize + offset
    }

    /// The writes of a group, in program order.
    pub(crate) fn of_group(&self, group: &Group) -> &[Op] {
        &self.writes[group.from as usize..group.to as usize]
    }

    /// The last write of a group among the first `prefix` operations of its session; `None` if all
    /// its writes come later.
    pub(crate) fn last_within(
        &self,
        reads_from: &ReadsFrom,
        group: &Group,
        prefix: u32,
    ) -> Option<Op> {
        let writes = self.of_group(group);
        // The number of the first operation that is not in the prefix.
        let end = reads_from.session(group.session as usize).start + prefix;
        let count = writes.partition_point(|&write| write < end);
        writes[..count].last().copied()
    }
}
