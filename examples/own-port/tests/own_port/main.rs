//! Both services as real processes, and the code in the guide of the library.

mod guide;
mod services;
