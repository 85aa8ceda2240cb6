//! The bounded search on Raft and Multi-Paxos: the code that ships passes it, and its mutants do
//! not.

mod mutants;
mod replay;
mod searches;
mod shipped;
mod witness;

// Most of a search's time goes into copying replicas, which is faster with this allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
