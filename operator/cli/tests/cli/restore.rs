//! `restore`, `backup verify` and `backup log`.

mod archiving;
mod generated;

mod damage;
mod directory;
mod server_files;
mod subtree;
