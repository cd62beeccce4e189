//! `restore`, `backup verify` and `backup log`.

mod archiving;
mod generated;

mod damage;
mod directory;
mod subtree;
