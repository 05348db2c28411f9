//! The `taranis node` command, which runs a cluster member.

use std::process::ExitCode;

use clap::Args;
use taranis_cluster::{
    __private::{Echo, check_example_service, refused},
    node::{NodeBuilder, NodeError, NodeSettings, ProcessRole, ServiceChoice, Supervisor},
    service::ClusteredService,
};
use taranis_runtime::{config::Setting, halt::HaltReason};

use crate::{auction::Auction, settings::SettingsFlags};

/// Run a cluster member until SIGTERM, SIGINT, a client or its consensus module stops it.
///
/// A node consists of a media driver, an archive, a consensus module and a service. The setting
/// process.threading_mode assigns them to threads.
///
/// Flags override AERON_* variables, which override configuration files. Use --print-config to
/// generate such a file.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example of a single-member cluster:\n  taranis node --set cluster.members=0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010"
)]
pub(crate) struct Node {
    #[command(flatten)]
    settings: SettingsFlags,
    /// Use the Taranis or Aeron driver that is running in the driver directory instead of starting
    /// one.
    #[arg(long)]
    no_driver: bool,
    /// Run a service that returns each message, instead of the auction. `taranis-bench load`
    /// measures a cluster of such nodes.
    #[arg(long)]
    echo: bool,
}

impl Node {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let Some(settings) = self.settings.load(ProcessRole::Node)? else {
            return Ok(ExitCode::SUCCESS);
        };
        if self.echo && settings.cluster.parts.service == ServiceChoice::None {
            return Err(refused(
                "--echo runs a service in this process, but cluster.service is `none`; remove one of them".to_owned(),
            ));
        }
        if !self.echo && settings.cluster.parts.service == ServiceChoice::Auction {
            check_example_service(&settings)?;
        }
        if self.no_driver && settings.process.metrics_endpoint.is_some() {
            tracing::warn!(
                "process.metrics_endpoint has no effect with --no-driver; set it for the driver"
            );
        }
        let HaltReason { by, why } = Supervisor::new()?
            .run(|builder| self.run_once(builder, &settings))
            .map_err(|error| error.naming_setting(&settings))?;
        crate::CLI.print_info(&format!("node ended: {by} {why}\n"));
        Ok(ExitCode::SUCCESS)
    }

    /// Starts a node, waits until it stops, and returns the reason.
    fn run_once(
        &self,
        mut builder: NodeBuilder,
        settings: &NodeSettings,
    ) -> Result<HaltReason, NodeError> {
        let service: Option<Box<dyn ClusteredService>> = match settings.cluster.parts.service {
            ServiceChoice::Auction if self.echo => Some(Box::new(Echo)),
            ServiceChoice::Auction => Some(Box::new(Auction::new())),
            ServiceChoice::None => None,
        };
        if !self.no_driver {
            builder.add_driver(settings)?;
        }
        builder.add_archive(settings)?;
        builder.add_member(settings, service)?;
        let running = builder.run(&settings.process)?;
        crate::CLI.print_info(&format!(
            "node {} on {}: {}, {}\n",
            settings.cluster.context.member_id,
            settings.aeron_dir().display(),
            settings.process.threading_mode.show(),
            running.backend()
        ));
        running.wait()
    }
}
