//! `kubectl metastore undelete`: creates the deleted objects of a namespace again
//! (docs/decisions/0098-undelete-through-the-api.md).
//!
//! The command talks to two API servers: the *live* one, and a second one that serves *the past*
//! from a backup of the same Kubernetes. It reads both (`survey`), decides what happens to each
//! object (`plan`), writes if the user has passed `--yes` (`apply`), and prints a `report`.
//!
//! All writes go through the live API server. Nothing is deleted or replaced. The only existing
//! objects that change are released volumes, and copies that this command has created and not yet
//! finished.

mod apply;
mod content;
mod kind;
mod plan;
mod report;
mod server;
mod state;
mod survey;
mod volume;

#[cfg(test)]
mod tests;

use anyhow::{Context as _, ensure};

use crate::common_arguments::KubeArgs;
use crate::kubernetes::KubeClient;
use crate::output::print_line;
use plan::{Options, plan};
use report::{Report, Run};
use server::Server;
use state::check_identities;
use survey::Survey;

const EXAMPLES: &str = "\
Examples:
  kubectl metastore undelete --from-context past --namespace shop          prints the plan
  kubectl metastore undelete --from-context past --namespace shop --yes    carries it out
  kubectl metastore undelete --from-context past --namespace shop --only secret/db --yes

The page \"Deleted data\" of the manual shows how to serve the past.
With --yes, the exit code is 1 if an object is held, refused or unreadable.";

#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UndeleteArgs {
    /// Context of the kubeconfig whose API server serves the past.
    #[arg(long, value_name = "CONTEXT")]
    from_context: String,
    /// Carry out the plan.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    options: Options,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", value_parser = ["table", "json"], default_value = "table")]
    output: String,
}

pub(crate) async fn undelete(
    kubernetes: &KubeClient,
    target: &KubeArgs,
    args: &UndeleteArgs,
) -> anyhow::Result<()> {
    let namespace = &kubernetes.namespace;
    let live_server = Server {
        client: kubernetes.client(),
        namespace: namespace.clone(),
        description: "the live cluster".to_owned(),
    };
    let past_server = connect_to_past(target, &args.from_context, namespace).await?;

    // The order matters: `check_identities` needs the past to be read after the live cluster.
    let live_identity = live_server.identify().await?;
    let past_identity = past_server.identify().await?;
    check_identities(&past_identity, &live_identity)?;

    let options = &args.options;
    let (past, mut live) = Survey::read(&past_server, &live_server, options).await?;
    for selector in options.only.iter().chain(&options.skip) {
        past.check_selector(selector)?;
    }

    // `apply` makes its own plans, and updates `live`. So the plan in the report shows what is left
    // to do afterwards.
    let mut written = None;
    if args.yes {
        let result = apply::apply(&live_server, &past, &mut live, options).await;
        written = Some(result.context("interrupted; run the same command again to continue")?);
    }

    let run = Run {
        namespace,
        past_revision: past_identity.revision,
        past: &past,
        live: &live,
        written: written.as_ref(),
    };
    let report = Report::new(&plan(&past, &live, options), &run);
    if args.output == "json" {
        print_line(&serde_json::to_string_pretty(&report)?)?;
    } else {
        print_line(&report.to_text())?;
    }

    ensure!(
        !args.yes || report.is_complete(),
        "some objects of {namespace} have not returned"
    );
    Ok(())
}

async fn connect_to_past(
    live: &KubeArgs,
    context: &str,
    namespace: &str,
) -> anyhow::Result<Server> {
    let target = KubeArgs {
        namespace: None,
        context: Some(context.to_owned()),
        kubeconfig: live.kubeconfig.clone(),
    };
    let description = format!("the context {context}");
    let past = KubeClient::connect(&target).await;
    Ok(Server {
        client: past.context(description.clone())?.client(),
        namespace: namespace.to_owned(),
        description,
    })
}
