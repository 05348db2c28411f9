//! The simulator, the model test, the test kit for services, and the demo with its service.

pub mod auction;
pub mod demo;
pub mod echo;
pub mod local_node;
pub mod model_test;
pub mod replay;
pub mod sim;
#[cfg(test)]
pub(crate) mod test_driver;
pub mod testing;
