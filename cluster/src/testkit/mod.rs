//! The simulator, the model test, the test kit for services, and the demo with its service.

#[cfg_attr(not(clippy), doc(hidden))]
pub mod auction;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod demo;
pub(crate) mod echo;
pub(crate) mod local_node;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod model_test;
pub mod replay;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod sim;
#[cfg(test)]
pub(crate) mod test_driver;
pub mod testing;
