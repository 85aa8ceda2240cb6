//! Unforgeable signatures, enforced by the type system (assumption A4).
//!
//! A [`Pen`] signs in one general's name. It cannot be copied, and a game gives one to each
//! general; the traitors share theirs. A [`Signed`] order has private fields and can be created in
//! two ways only: a pen signs a new order, or countersigns an existing one. So a loyal general's
//! signature is on an order only if he saw exactly this order and signed it:
//!
//! ```compile_fail
//! use synod_simulate::generals::{Order, signature::Signed};
//! // The commander never said so.
//! let forged = Signed { order: Order::Attack, signers: vec![] };
//! ```
//!
//! Left out: cryptography. Real signatures (Ed25519) are in PBFT, `synod_protocols::pbft`.

use std::fmt;

use super::general::{General, Group, Order};

/// The right to sign in one general's name; neither copied nor cloned.
#[derive(Debug)]
pub struct Pen {
    owner: General,
}

impl Pen {
    /// One for each of the generals, in order. Called once for each game.
    pub(super) fn deal(generals: usize) -> Vec<Pen> {
        (0..generals).map(|number| Pen { owner: General(number as u8) }).collect()
    }

    /// The general in whose name it signs.
    #[must_use]
    pub fn owner(&self) -> General {
        self.owner
    }

    /// An order with one signature.
    #[must_use]
    pub fn open(&self, order: Order) -> Signed {
        Signed { order, signers: vec![self.owner] }
    }

    /// The same order with one more signature under the others.
    #[must_use]
    pub fn countersign(&self, signed: &Signed) -> Signed {
        let mut signers = signed.signers.clone();
        signers.push(self.owner);
        Signed { order: signed.order, signers }
    }
}

/// An order and its signers, in order: the paper's `v:0:j1:...:jk`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    order: Order,
    signers: Vec<General>,
}

impl Signed {
    /// The order.
    #[must_use]
    pub fn order(&self) -> Order {
        self.order
    }

    /// The number of signatures.
    #[must_use]
    pub fn signatures(&self) -> usize {
        self.signers.len()
    }

    /// The last signer.
    #[must_use]
    pub fn last(&self) -> General {
        // The constructors leave at least one.
        self.signers[self.signers.len() - 1]
    }

    /// All signers.
    #[must_use]
    pub fn signers(&self) -> Group {
        self.signers.iter().fold(Group::default(), |group, signer| group.with(*signer))
    }

    /// Whether SM accepts it: the commander's signature first, then those of different lieutenants.
    #[must_use]
    pub fn is_proper(&self) -> bool {
        self.signers[0] == General::COMMANDER && self.signers().len() == self.signers.len()
    }
}

impl fmt::Display for Signed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.order)?;
        self.signers.iter().try_for_each(|signer| write!(f, ":{}", signer.0))
    }
}
