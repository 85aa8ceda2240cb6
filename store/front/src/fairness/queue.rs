//! Hierarchical fair queueing (after Demers, Keshav and Shenker, 1989), with eviction from flows
//! above their share.
//!
//! Flows form a tree. Each branch serves the child whose next item would finish first if all
//! children were served at once, so a cheap item of an idle flow goes next. A node stays a plain
//! queue until a second flow reaches it.
//!
//! An item has two sizes, in units that the caller chooses. Its *work* is the cost of serving it,
//! and its *space* is the room that it takes while it waits.

use std::collections::{BTreeSet, VecDeque};

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::flow::Flow;

/// The virtual time of one unit of work. It is large, so that integer division among many children
/// loses little.
const TICKS: u64 = 1 << 16;

/// A queue that serves its flows in equal shares, and each flow in order of arrival. Each subtree
/// is such a queue, too.
pub(crate) struct FairQueue<T> {
    /// The sum of the space of all entries. It is 0 only if there is none.
    space: usize,
    content: Content<T>,
}

struct Entry<T> {
    item: T,
    work: u32,
    space: u32,
}

enum Content<T> {
    Empty,
    Leaf(Flow, VecDeque<Entry<T>>),
    Branch(Box<Branch<T>>),
}

/// A node with several flows below it. A child's ID is the hash that its flows have at this level.
///
/// Invariant: no child is empty, and `order` has each child's `finish` and ID.
struct Branch<T> {
    children: HashMap<u64, Child<T>, FixedState>,
    order: BTreeSet<(u64, u64)>,
    /// The virtual time: the service, in ticks, that a child would have received by now if it had
    /// always had items waiting.
    now: u64,
    /// The ID of the child that was last seen with at least its share of the space. It may be
    /// outdated, but spares most evictions a search.
    longest: u64,
}

/// A subtree, and the virtual times of its next item.
struct Child<T> {
    queue: FairQueue<T>,
    start: u64,
    finish: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        FairQueue { space: 0, content: Content::Empty }
    }
}

impl<T> FairQueue<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.space == 0
    }

    pub(crate) fn space(&self) -> usize {
        self.space
    }

    /// Adds an item to a queue whose items are alike.
    pub(crate) fn push(&mut self, flow: Flow, item: T) {
        self.push_weighted(flow, item, 1, 1);
    }

    /// Adds an item. Flows get equal shares of `work`, and eviction compares their `space`. Both
    /// must be above 0.
    pub(crate) fn push_weighted(&mut self, flow: Flow, item: T, work: u32, space: u32) {
        assert!(work > 0 && space > 0, "every item counts");
        self.insert(0, flow, Entry { item, work, space });
    }

    /// Takes the item whose turn it is.
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.take_next().map(|entry| entry.item)
    }

    /// Takes the newest item of a flow that, at every level, holds at least an equal share of the
    /// space.
    pub(super) fn evict(&mut self) -> Option<T> {
        self.take_excess().map(|entry| entry.item)
    }

    /// Whether [`FairQueue::evict`] may take from this flow.
    pub(super) fn has_its_share(&self, flow: &Flow) -> bool {
        let mut node = self;
        for id in &flow.0 {
            let Content::Branch(branch) = &node.content else { break };
            match branch.children.get(id) {
                Some(child) if child.queue.space * branch.children.len() >= node.space => {
                    node = &child.queue
                }
                _ => return false,
            }
        }
        matches!(&node.content, Content::Leaf(own, _) if own == flow)
    }

    /// Adds an entry to a subtree whose flows agree in all levels before `level`.
    fn insert(&mut self, level: usize, flow: Flow, entry: Entry<T>) {
        let space = self.space + entry.space as usize;
        match &mut self.content {
            Content::Empty => self.content = Content::Leaf(flow, VecDeque::from([entry])),
            Content::Leaf(own, entries) if *own == flow => entries.push_back(entry),
            // A second flow has arrived, so the leaf becomes the first child of a branch.
            Content::Leaf(own, _) => {
                let id = own.0[level];
                let mut branch = Branch {
                    children: HashMap::default(),
                    order: BTreeSet::new(),
                    now: 0,
                    longest: id,
                };
                branch.adopt(id, std::mem::take(self));
                branch.insert(level, flow, entry, space);
                self.content = Content::Branch(Box::new(branch));
            }
            Content::Branch(branch) => branch.insert(level, flow, entry, space),
        }
        self.space = space;
    }

    /// The virtual time that the next item takes.
    fn next_ticks(&self) -> u64 {
        match &self.content {
            Content::Empty => 0,
            Content::Leaf(_, entries) => u64::from(entries[0].work) * TICKS,
            Content::Branch(branch) => {
                branch.order.first().map_or(0, |(finish, id)| finish - branch.children[id].start)
            }
        }
    }

    fn take_next(&mut self) -> Option<Entry<T>> {
        let entry = match &mut self.content {
            Content::Empty => return None,
            Content::Leaf(_, entries) => entries.pop_front()?,
            Content::Branch(branch) => branch.take_next()?,
        };
        self.subtract(&entry);
        Some(entry)
    }

    fn take_excess(&mut self) -> Option<Entry<T>> {
        let entry = match &mut self.content {
            Content::Empty => return None,
            Content::Leaf(_, entries) => entries.pop_back()?,
            Content::Branch(branch) => branch.take_excess(self.space)?,
        };
        self.subtract(&entry);
        Some(entry)
    }

    /// Accounts for an entry that has left this subtree.
    fn subtract(&mut self, entry: &Entry<T>) {
        self.space -= entry.space as usize;
        if self.is_empty() {
            self.content = Content::Empty;
        }
    }
}

impl<T> Branch<T> {
    /// Adds a child. It starts at the current virtual time, so it gets no credit for having been
    /// idle.
    fn adopt(&mut self, id: u64, queue: FairQueue<T>) {
        let finish = self.now + queue.next_ticks();
        self.order.insert((finish, id));
        self.children.insert(id, Child { queue, start: self.now, finish });
    }

    /// Adds an entry to its child. `space` is the space of this branch including the entry.
    fn insert(&mut self, level: usize, flow: Flow, entry: Entry<T>, space: usize) {
        let id = flow.0[level];
        let siblings = self.children.len();
        if let Some(child) = self.children.get_mut(&id) {
            child.queue.insert(level + 1, flow, entry);
            if child.queue.space * siblings >= space {
                self.longest = id;
            }
            return;
        }
        let mut queue = FairQueue::default();
        queue.insert(level + 1, flow, entry);
        self.adopt(id, queue);
    }

    fn take_next(&mut self) -> Option<Entry<T>> {
        let waiting = self.children.len() as u64;
        let (_, id) = self.order.pop_first()?;
        let child = self.children.get_mut(&id).expect("the order names only children");
        let entry = child.queue.take_next().expect("no child is empty");
        let ticks = u64::from(entry.work) * TICKS;
        // Served at once, all waiting children would have shared this work. Virtual time advances
        // by one such share, stays within the served item, and never goes back.
        let advanced = self.now + ticks / waiting;
        let within_item = advanced.clamp(child.start, child.start + ticks);
        self.now = self.now.max(within_item);
        if child.queue.is_empty() {
            self.children.remove(&id);
        } else {
            child.start += ticks;
            child.finish = child.start + child.queue.next_ticks();
            self.order.insert((child.finish, id));
        }
        Some(entry)
    }

    /// Takes an entry from a child that holds at least an equal share of this branch's `space`.
    fn take_excess(&mut self, space: usize) -> Option<Entry<T>> {
        let share = space.div_ceil(self.children.len());
        if self.children.get(&self.longest).is_none_or(|child| child.queue.space < share) {
            self.longest = *self.children.iter().find(|(_, child)| child.queue.space >= share)?.0;
        }
        let child = self.children.get_mut(&self.longest)?;
        let entry = child.queue.take_excess();
        if child.queue.is_empty() {
            self.order.remove(&(child.finish, self.longest));
            self.children.remove(&self.longest);
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use synod_core::Rng;

    use super::super::flow::ClientId;
    use super::*;

    fn flow(user: &str, connection: u64, key: &str) -> Flow {
        ClientId::new(user, connection).flow(key.as_bytes())
    }

    /// A quiet flow is neither evicted nor kept waiting, however the flood spreads over the levels
    /// below it.
    #[test]
    fn a_quiet_flow_passes_a_flood() {
        let floods: [fn(u64) -> Flow; 5] = [
            |n| flow("other", n, "/app/leases/a"),
            |n| flow("me", 2, &format!("/{n}/a")),
            |n| flow("me", 1, &format!("/app/events/{n}/a")),
            |n| flow("me", 1, &format!("/app/leases/other/{n}")),
            |n| flow("me", 1, &format!("flat{n}")),
        ];
        for flood in floods {
            let mut queue = FairQueue::default();
            (0..1000).for_each(|n| queue.push(flood(n), "flood"));
            (0..100).for_each(|_| _ = queue.pop());
            queue.push(flow("me", 1, "/app/leases/a"), "quiet");
            assert!(!queue.has_its_share(&flow("me", 1, "/app/leases/a")));
            assert!((0..1000).any(|n| queue.has_its_share(&flood(n))));
            assert!((0..800).all(|_| queue.evict() == Some("flood")));
            assert!((0..2).any(|_| queue.pop() == Some("quiet")));
        }
    }

    /// Shares are of work: a small request passes a crowd of large ones, which do not starve
    /// either.
    #[test]
    fn shares_are_of_work() {
        let mut queue = FairQueue::default();
        (1..=50).for_each(|n| queue.push_weighted(flow("", n, "k"), "large", 100, 1));
        queue.pop();
        (0..1000).for_each(|_| queue.push(flow("", 0, "k"), "small"));
        let served: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();
        assert!(!served[..90].contains(&"large") && !served[150..].contains(&"large"));
    }

    /// Every item leaves exactly once, and each flow is served in its order.
    #[test]
    fn nothing_is_lost_or_reordered() {
        let mut rng = Rng::new(1);
        let mut queue = FairQueue::default();
        let mut model = vec![VecDeque::new(); 24];
        for item in 0..20_000 {
            if rng.below(2) == 0 {
                let n = rng.below(24);
                let flow = flow(&(n % 2).to_string(), n % 4, &format!("{}/{n}/", n % 8));
                queue.push_weighted(flow, (n as usize, item), 1 + rng.below(9) as u32, 2);
                model[n as usize].push_back(item);
            } else if rng.below(3) == 0
                && let Some((n, item)) = queue.evict()
            {
                assert_eq!(model[n].pop_back(), Some(item));
            } else if let Some((n, item)) = queue.pop() {
                assert_eq!(model[n].pop_front(), Some(item));
            }
            assert_eq!(queue.space(), 2 * model.iter().map(VecDeque::len).sum::<usize>());
        }
    }
}
