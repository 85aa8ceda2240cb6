//! Parsing of flag values: URLs, durations, numbers, with a one-sentence error for each. Also the
//! derivation of member IDs, and the redaction of secret flags.

mod ids;
mod secrets;
mod units;
mod urls;

pub use ids::{added_member_id, first_eight};
pub(crate) use secrets::for_strangers;
pub use secrets::without_secrets;
pub use synod_net::{Address, ConfigError, Place, Scheme};
pub use units::{boolean, duration, integer, size, time_in};
pub use urls::{bind_list, list};
