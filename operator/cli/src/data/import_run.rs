//! Checks and writes the znodes of a source, for `import` and `restore --path`.

use std::fmt;

use anyhow::Result;
use client::{Error, ErrorCode, OwnedAcl};
use planner::stored::from_backup_json::REQUEST_BYTES_DEFAULT;
use serde::Serialize;
use serde_json::json;

use super::context::Context;
use super::import_acl::Importer;
use super::import_counters::{Counters, Outcome};
use super::import_plan::{Item, Plan, State};
use super::import_source::ZnodeSource;
use super::import_survey::Survey;
use super::import_tenant::TenantChroot;
use super::import_writer::Writer;
use crate::console::{Console, Progress};
use crate::exit::Code;
use crate::request_error::Explain as _;

/// What happens to an existing znode that differs from the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Existing {
    Overwrite,
    Keep,
    Conflict,
}

#[derive(Debug)]
pub(crate) struct Run<'a> {
    pub(crate) context: Context<'a>,
    /// The name of the command, for messages.
    pub(crate) verb: &'static str,
    /// The path that the source's root gets, if it is not its own.
    pub(crate) target: Option<&'a str>,
    /// The ACL that new znodes get instead of the source's.
    pub(crate) acl: Option<&'a [OwnedAcl]>,
    pub(crate) existing: Existing,
    /// The value of `--max-sequence-steps`.
    pub(crate) steps_max: u32,
    pub(crate) is_dry_run: bool,
}

/// What the comparison of a whole source has found.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) counts: Counts,
    importer: Importer,
    survey: Survey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Create,
    /// Replaces the temporary ACL of an interrupted command.
    Finish,
    Overwrite,
    Skip,
    Conflict,
    None,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct Counts {
    created: u64,
    overwritten: u64,
    pub(crate) skipped: u64,
    pub(crate) conflicts: u64,
    unchanged: u64,
}

impl Counts {
    fn add(&mut self, action: Action) {
        *match action {
            Action::Create | Action::Finish => &mut self.created,
            Action::Overwrite => &mut self.overwritten,
            Action::Skip => &mut self.skipped,
            Action::Conflict => &mut self.conflicts,
            Action::None => &mut self.unchanged,
        } += 1;
    }

    fn total(&self) -> u64 {
        self.created + self.overwritten + self.skipped + self.conflicts + self.unchanged
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { created, overwritten, skipped, unchanged, .. } = self;
        write!(
            f,
            "{created} created, {overwritten} overwritten, {skipped} skipped, {unchanged} unchanged"
        )
    }
}

impl Run<'_> {
    fn action(&self, item: &Item) -> Action {
        match (item.state, self.existing) {
            (State::Missing, _) => Action::Create,
            (State::Same, _) if item.is_unfinished => Action::Finish,
            (State::Same, _) => Action::None,
            (State::Different { .. }, Existing::Overwrite) => Action::Overwrite,
            (State::Different { .. }, Existing::Keep) => Action::Skip,
            (State::Different { .. }, Existing::Conflict) => Action::Conflict,
        }
    }

    /// Reads the whole source and compares it with the ensemble. A dry run prints each action.
    pub(crate) async fn check(&self, source: &mut dyn ZnodeSource) -> Result<Checked> {
        let Context { session, console, .. } = self.context;
        let importer = Importer { identities: session.known_identities().await? };
        let mut plan = Plan::new(session, &importer, source, self.target, self.acl)?;
        plan.infers_missing = true;
        let target = session.absolute(&plan.target);
        if let Some(parent) = tree::path::parent(&target)
            && session.at_root().stat(parent).await == Err(Error::Zookeeper(ErrorCode::NoNode))
        {
            let chroot = TenantChroot::around(session, &target).await;
            let advice = chroot.and_then(|chroot| chroot.advice_if_missing());
            let advice = advice.as_deref().unwrap_or("Create it with `zab create -p`");
            return Err(Code::NotFound.error(format!(
                "cannot {} {target}: its parent does not exist. {advice}",
                self.verb
            )));
        }
        let (bar, mut counts) =
            (console.progress("Checking", Progress::Counter), Counts::default());
        let mut survey = Survey::default();
        let mut largest = (0, String::new());
        while let items = plan.next().await?
            && !items.is_empty()
        {
            for item in &items {
                let action = self.action(item);
                counts.add(action);
                let has_other_data = matches!(item.state, State::Different { data: Some(_), .. });
                survey.add(item, has_other_data && action == Action::Overwrite);
                let bytes = item.request_bytes(session);
                if bytes > largest.0 && matches!(action, Action::Create | Action::Overwrite) {
                    largest = (bytes, item.znode.path.clone());
                }
                if self.is_dry_run && action != Action::None {
                    console.show(&to_json(item, action), || describe(item, action))?;
                } else if action == Action::Conflict {
                    report(console, item, action);
                }
            }
            bar.inc(items.len() as u64);
        }
        self.check_size(largest.0, &largest.1).await?;
        survey.close_to(0);
        Ok(Checked { counts, importer, survey })
    }

    /// Fails if the server is known to refuse the write of `path`, and warns if that is likely.
    async fn check_size(&self, bytes: u64, path: &str) -> Result<()> {
        match self.context.session.limit.compare(bytes).await {
            Err(Error::TooLarge { limit: None, .. }) => {
                self.context.console.warn(format_args!(
                    "the request for {path} has {bytes} bytes, but jute.maxbuffer allows \
                     {REQUEST_BYTES_DEFAULT} by default. The {} needs a server with a higher limit",
                    self.verb
                ));
                Ok(())
            }
            result => result.explain(self.verb, path),
        }
    }

    /// Writes the source that was checked, unless this is a dry run.
    pub(crate) async fn apply(
        &self,
        source: &mut dyn ZnodeSource,
        checked: Checked,
    ) -> Result<(Counts, Outcome)> {
        let Checked { mut counts, importer, survey } = checked;
        let mut counters = Counters::new(self.context, survey, self.steps_max).await?;
        if self.is_dry_run {
            counters.rehearse();
        } else {
            counts = self.write(source, &importer, &mut counters, counts.total()).await?;
        }
        Ok((counts, counters.finish()))
    }

    /// Compares again, and writes. `total` is the number of znodes that the check counted.
    async fn write(
        &self,
        source: &mut dyn ZnodeSource,
        importer: &Importer,
        counters: &mut Counters<'_>,
        total: u64,
    ) -> Result<Counts> {
        let context = self.context;
        let bar = context.console.progress("Writing", Progress::Items(total));
        let mut plan = Plan::new(context.session, importer, source, self.target, self.acl)?;
        let keeps_existing = self.existing == Existing::Keep;
        let mut writer = Writer::new(context.session, importer, counters, keeps_existing);
        let mut counts = Counts::default();
        let written = async {
            while let items = plan.next().await?
                && !items.is_empty()
            {
                for mut item in items {
                    let action = self.action(&item);
                    match action {
                        Action::Create | Action::None => {}
                        Action::Finish | Action::Overwrite => {
                            report(context.console, &item, action)
                        }
                        Action::Skip => {
                            report(context.console, &item, action);
                            item.state = State::Same;
                        }
                        Action::Conflict => {
                            let message = format!("another client has changed {}", item.znode.path);
                            return Err(Code::Conflict.error(message));
                        }
                    }
                    counts.add(action);
                    writer.start(item);
                }
                writer.wait().await?;
                bar.set_position(counts.total());
            }
            writer.finish().await
        };
        let written = written.await;
        if let Err(error) = written {
            // The first failure explains any later one.
            let _ = writer.abort().await;
            return Err(error);
        }
        for path in &writer.preempted {
            context
                .console
                .warn(format_args!("kept {path}, which another client has just created"));
            (counts.created, counts.skipped) = (counts.created - 1, counts.skipped + 1);
        }
        Ok(counts)
    }
}

/// Uses standard error, so that a closed pipe cannot stop an import halfway.
fn report(console: &Console, item: &Item, action: Action) {
    match console.is_json() {
        true => console.note(to_json(item, action)),
        false => console.note(describe(item, action)),
    }
}

fn differences(item: &Item) -> Vec<&'static str> {
    let State::Different { data, acl } = item.state else { return Vec::new() };
    [data.map(|_| "data"), acl.map(|_| "acl")].into_iter().flatten().collect()
}

fn verb(action: Action) -> String {
    format!("{action:?}").to_lowercase()
}

fn describe(item: &Item, action: Action) -> String {
    let text = format!("{} {}", verb(action), item.znode.path);
    match differences(item).join(" and ") {
        parts if parts.is_empty() => text,
        parts => format!("{text} (different {parts})"),
    }
}

fn to_json(item: &Item, action: Action) -> serde_json::Value {
    json!({"path": item.znode.path, "action": verb(action), "differences": differences(item)})
}
