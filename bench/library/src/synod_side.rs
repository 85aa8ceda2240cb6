//! The Synod side: the public API with its default settings.

use anyhow::Result;
use synod::{Config, Node, StateMachine};

use crate::counter::{Add, Counter};
use crate::library::{Args, Member};

impl StateMachine for Counter {
    type Command = Add;
    type Reply = u64;

    fn apply(&mut self, command: Add) -> u64 {
        self.add(command)
    }
}

pub struct SynodMember(Node<Counter>);

impl Member for SynodMember {
    async fn start(args: &Args) -> Result<Self> {
        let config = Config::new(args.id, &args.dir, args.members()).create_new(args.id == 1);
        Ok(SynodMember(Node::start(config, Counter::default()).await?))
    }

    async fn leader(&self) -> Option<u64> {
        self.0.status().leader
    }

    async fn propose_all(&self, commands: Vec<Add>) -> Result<()> {
        let replies: Vec<_> = commands.into_iter().map(|command| self.0.propose(command)).collect();
        for reply in replies {
            reply.await?;
        }
        Ok(())
    }

    async fn counter(&self) -> Result<Counter> {
        Ok(self.0.read(|counter| *counter).await?)
    }
}
