//! A test kit that runs your service on three simulated members, inside an ordinary `#[test]`.
//!
//! The members are real nodes, with a media driver, an archive and a consensus module each. They
//! run on the test's thread in virtual time, and use no socket, file or clock. A seed decides every
//! delay and fault.
//!
//! Whatever a test does, the kit compares what each instance of the service does for each event of
//! the log. It thereby detects a service that is not deterministic, and a snapshot that does not
//! restore the same state. The service needs no extra methods for that.
//!
//! ```
//! use taranis_cluster::service::{ClientSession, Cluster, ClusteredService, ServiceError};
//! use taranis_cluster::testing::ServiceTest;
//!
//! #[derive(Default)]
//! struct Count(u8);
//!
//! impl ClusteredService for Count {
//!     fn on_session_message(
//!         &mut self,
//!         cluster: &mut Cluster<'_>,
//!         session: Option<ClientSession>,
//!         _timestamp: i64,
//!         _message: &[u8],
//!     ) -> Result<(), ServiceError> {
//!         self.0 += 1;
//!         if let Some(session) = session {
//!             session.send(cluster, &[self.0])?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! ServiceTest::new(Count::default).run(|cluster| {
//!     let client = cluster.connect()?;
//!     assert_eq!(cluster.request(client, "one")?, [1]);
//!     let leader = cluster.leader()?;
//!     cluster.kill(leader)?;
//!     assert_eq!(cluster.request(client, "two")?, [2]);
//!     cluster.restart(leader)
//! })?;
//! # Ok::<(), taranis_cluster::testing::Failure>(())
//! ```
//!
//! Start with [`ServiceTest`]. A script acts on a [`TestCluster`], and ends with a [`Failure`] if
//! the kit finds something wrong.

mod client_host;
mod clients;
pub mod cluster;
mod comparison;
mod failure;
mod members;
mod queries;
mod random;
mod recorder;
mod rejections;
mod seed;
mod service_test;
mod settings;
mod testbed;
mod upgrades;

pub use clients::TestClient;
pub use cluster::TestCluster;
pub use failure::text_of_panic;
pub use failure::{Failure, FailureKind};
pub use service_test::ServiceTest;
pub use taranis_runtime::cycle::Rng;
