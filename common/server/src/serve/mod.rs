//! Accepts a server's connections, and limits their number and age.
//!
//! [`listen`] yields connections that have completed the TLS handshake. At the connection limit, an existing connection
//! is evicted to admit the new one, so that one client cannot lock others out. Connections also have a maximum age,
//! which makes clients reconnect and pick up renewed certificates.

mod connection;
mod connection_table;
mod guarded_body;
mod limits;
mod listener;

pub use connection::{ConnectInfo, Connection};
pub use connection_table::{RunningRequest, client_network};
pub use guarded_body::hold_until_sent;
pub use limits::ConnectionLimits;
pub use listener::{Security, listen};
