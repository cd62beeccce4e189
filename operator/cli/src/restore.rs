//! `restore`: rebuilds the data of one point in an archive, as a data directory or as a subtree of
//! a running ensemble. The files of a stopped server are another source for a data directory.

mod options;
mod source;

mod load;
mod server_files;

mod directory;
mod subtree;

use anyhow::Result;

pub(crate) use self::options::Options;
use crate::data::stat_text;
use crate::invocation::Invocation;

pub(crate) fn run(options: &Options, invocation: &Invocation<'_>) -> Result<()> {
    if let Some(time) = options.relative_time_ms().map(stat_text::time) {
        invocation.console.note(format_args!("To repeat this restore, pass --to {time}"));
    }
    let result = match (&options.directory.data_dir, &options.subtree.path) {
        (Some(data_dir), _) => directory::run(options, data_dir, invocation),
        (None, Some(path)) => subtree::run(options, path, invocation),
        (None, None) => unreachable!("clap requires --data-dir or --path"),
    };
    options.result_file.write(&result)?;
    result.map(|_| ())
}
