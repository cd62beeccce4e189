//! The workload generator. It draws both typical requests and rare but legal ones.

use jute::OpCode;
use jute::data::{Acl, CreateMode, Id, permission};
use jute::event::{AddWatchMode, WatcherType};
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{
    AddWatchRequest, CheckVersionRequest, CreateRequest, DeleteRequest, GivenAcl, PathRequest,
    ReadRequest, SetAclRequest, SetDataRequest, WatchesRequest,
};

use super::{Client, ClientRequest, USERS};
use crate::feature::Feature;

/// The parents of the znodes that clients create. There are few, so that clients conflict.
const PARENTS: [&str; 3] = ["/a", "/b", "/c"];

/// The subtree in which clients change ACLs. All other znodes have the open ACL.
const GUARDED: &str = "/g";

const NAMES: [&str; 4] = ["k", "l", "m", "n"];

/// The maximum padding of an ordinary value.
const VALUE_BYTES_MAX: u64 = 60;

impl Client {
    /// Draws the client's next request.
    pub(crate) fn draw(&mut self, client_id: usize) -> ClientRequest {
        if self.profile.only_reads {
            return self.draw_read(OpCode::Exists);
        }
        if self.profile.pinned_to.is_some() {
            let data = self.value(client_id);
            let write = SetDataRequest { path: "/".into(), data: Some(&data), version: -1 };
            return ClientRequest::new(OpCode::SetData, &write);
        }
        if let Some(request) = self.draw_for_feature() {
            return request;
        }
        let can = |it: &Self, feature| it.can(feature);
        match self.random.below(200) {
            0..30 => self.draw_create(client_id),
            30..74 => self.draw_set(client_id),
            74..88 => self.draw_delete(),
            88..92 if can(self, Feature::Acls) => self.draw_set_acl(),
            92..106 if can(self, Feature::Multi) => self.draw_multi(client_id),
            106..139 => self.draw_read(OpCode::GetData),
            139..157 => self.draw_read(OpCode::Exists),
            157..174 => self.draw_children(),
            174..177 if can(self, Feature::Acls) => self.draw_path(OpCode::GetAcl),
            177..181 if can(self, Feature::MultiRead) => self.draw_multi_read(),
            181 if can(self, Feature::Ephemerals) => self.draw_ephemerals(),
            182 if can(self, Feature::Depth) => self.draw_count(),
            183 => ClientRequest::bare(OpCode::WhoAmI),
            184..188 => self.draw_add_watch(),
            188..192 if can(self, Feature::RemoveWatches) => self.draw_watches(),
            192..198 if can(self, Feature::Sync) => {
                ClientRequest::new(OpCode::Sync, &PathRequest { path: "/a".into() })
            }
            198 if self.random.one_in(8) => ClientRequest::bare(OpCode::CloseSession),
            _ => ClientRequest::bare(OpCode::Ping),
        }
    }

    fn parent(&mut self) -> &'static str {
        match self.random.below(8) {
            0 if self.can(Feature::Acls) => GUARDED,
            _ => self.random.pick(&PARENTS),
        }
    }

    pub(super) fn path(&mut self) -> String {
        let parent = self.parent();
        let name = self.random.pick(&NAMES);
        match self.random.below(10) {
            0 | 1 => parent.to_owned(),
            2 if self.can(Feature::Depth) => {
                format!("{parent}/{name}/{}", self.random.pick(&NAMES))
            }
            _ => format!("{parent}/{name}"),
        }
    }

    /// Returns a unique value.
    fn value(&mut self, client_id: usize) -> Vec<u8> {
        self.values += 1;
        let padding = match &mut self.profile.large {
            Some(large) if large.left > 0 && self.random.one_in(large.one_in) => {
                large.left -= 1;
                large.bytes_max - self.random.below(large.bytes_max / 2)
            }
            _ => self.random.below(VALUE_BYTES_MAX),
        };
        let mut value = format!("{client_id}.{}", self.values).into_bytes();
        value.resize(value.len() + padding as usize, b'-');
        value
    }

    /// Returns -1, which matches any version, or the last version that the client read.
    pub(super) fn version(&mut self, path: &str) -> i32 {
        match self.versions.get(path) {
            Some(version) if self.random.one_in(3) && self.can(Feature::Versions) => *version,
            _ => -1,
        }
    }

    fn draw_create(&mut self, client_id: usize) -> ClientRequest {
        let modes = [
            CreateMode::Persistent,
            CreateMode::Persistent,
            CreateMode::Ephemeral,
            CreateMode::EphemeralSequential,
            CreateMode::PersistentSequential,
        ];
        let mode = self.random.pick(&modes);
        let mode = match mode {
            CreateMode::Ephemeral if !self.can(Feature::Ephemerals) => CreateMode::Persistent,
            _ if mode.is_sequential() && !self.can(Feature::Sequences) => CreateMode::Persistent,
            _ => mode,
        };
        let path = match mode {
            CreateMode::EphemeralSequential => format!("{}/s-", self.random.pick(&PARENTS)),
            // No client deletes these znodes, so keep them under one parent.
            CreateMode::PersistentSequential if self.random.one_in(4) => "/c/p-".to_owned(),
            _ => self.path(),
        };
        // The shared parents must be persistent. Other persistent sequential znodes are avoided, to
        // keep child lists short.
        let is_parent = PARENTS.contains(&path.as_str()) || path == GUARDED;
        let is_one_too_many = mode == CreateMode::PersistentSequential && path != "/c/p-";
        let mode = if is_parent || is_one_too_many { CreateMode::Persistent } else { mode };
        let op = match mode {
            CreateMode::Persistent if self.random.one_in(8) && self.can(Feature::Containers) => {
                OpCode::CreateContainer
            }
            _ if self.random.one_in(2) => OpCode::Create2,
            _ => OpCode::Create,
        };
        let data = self.value(client_id);
        let acl = Some(vec![GivenAcl::OPEN]);
        let flags = if op == OpCode::CreateContainer { CreateMode::Container } else { mode };
        ClientRequest::new(
            op,
            &CreateRequest { path: (&path).into(), data: Some(&data), acl, flags: flags.code() },
        )
    }

    pub(crate) fn draw_set(&mut self, client_id: usize) -> ClientRequest {
        let (path, data) = (self.path(), self.value(client_id));
        let version = self.version(&path);
        // Null data differs from empty data.
        let data = if self.random.one_in(30) { None } else { Some(&data[..]) };
        ClientRequest::new(OpCode::SetData, &SetDataRequest { path: (&path).into(), data, version })
    }

    fn draw_delete(&mut self) -> ClientRequest {
        let path = self.path();
        let version = self.version(&path);
        ClientRequest::new(OpCode::Delete, &DeleteRequest { path: (&path).into(), version })
    }

    fn draw_set_acl(&mut self) -> ClientRequest {
        let name = self.random.pick(&NAMES);
        let path = match self.random.below(3) {
            0 => GUARDED.to_owned(),
            _ => format!("{GUARDED}/{name}"),
        };
        let entry =
            |perms, scheme, id: &'static str| Acl { perms, id: Id { scheme, id: id.into() } };
        let (_, user) = &USERS[self.random.below(USERS.len() as u64) as usize];
        let all = permission::ALL;
        // One user always keeps all permissions, so that the change can be undone.
        let ann = entry(all, "digest", USERS[0].1.id);
        let acl = match self.random.below(7) {
            0 | 1 => vec![Acl::OPEN],
            2 => vec![entry(all, "auth", "")],
            3 => vec![ann, entry(permission::READ, "world", "anyone")],
            4 => vec![entry(all & !permission::READ, "ip", "127.0.0.0/8"), ann],
            5 => vec![entry(all, user.scheme, user.id), entry(all, user.scheme, user.id), ann],
            _ => vec![entry(permission::READ | permission::WRITE, "ip", "10.0.0.0/8"), ann],
        };
        let acl = if self.random.one_in(20) { Vec::new() } else { acl };
        ClientRequest::new(
            OpCode::SetAcl,
            &SetAclRequest {
                path: (&path).into(),
                acl: Some(acl.iter().map(GivenAcl::from).collect()),
                version: -1,
            },
        )
    }

    /// Draws a multi that usually can succeed. It creates a znode that only this client uses, whose
    /// presence shows whether the multi took effect.
    fn draw_multi(&mut self, client_id: usize) -> ClientRequest {
        let mine = format!("{}/x{client_id}", self.random.pick(&PARENTS));
        let paths: Vec<_> = (0..4).map(|_| self.path()).collect();
        let (first, second) = (self.value(client_id), self.value(client_id));
        let acl = || Some(vec![GivenAcl::OPEN]);
        let create = |path, data, mode: CreateMode| {
            let flags = mode.code();
            CreateRequest { path, data: Some(data), acl: acl(), flags }
        };
        let mut ops = vec![MultiOp::Create(create((&mine).into(), &first, CreateMode::Persistent))];
        for path in &paths[..self.random.below(4) as usize] {
            let version = self.version(path);
            ops.push(match self.random.below(6) {
                0 if self.can(Feature::Checks) => {
                    MultiOp::Check(CheckVersionRequest { path: path.into(), version })
                }
                1 => MultiOp::Delete(DeleteRequest { path: path.into(), version }),
                2 if self.can(Feature::Ephemerals) => {
                    MultiOp::Create2(create(path.into(), &second, CreateMode::Ephemeral))
                }
                3 if self.can(Feature::Sequences) => {
                    let mode = CreateMode::EphemeralSequential;
                    MultiOp::Create(create("/b/s-".into(), &second, mode))
                }
                _ => MultiOp::SetData(SetDataRequest {
                    path: path.into(),
                    data: Some(&second),
                    version,
                }),
            });
        }
        match self.random.below(4) {
            0 | 1 => ops.push(MultiOp::Delete(DeleteRequest { path: (&mine).into(), version: 0 })),
            2 => {
                let version = self.random.pick(&[0, 0, 1]);
                ops.push(MultiOp::SetData(SetDataRequest {
                    path: (&mine).into(),
                    data: None,
                    version,
                }));
                ops.push(MultiOp::Delete(DeleteRequest { path: (&mine).into(), version: 1 }));
            }
            // Leave the znode in place, so that the next multi with this path fails at its first
            // operation.
            _ => {}
        }
        ClientRequest::new(OpCode::Multi, &MultiRequest { ops })
    }

    fn watches(&mut self) -> bool {
        self.random.one_in(4) && self.can(Feature::OneShotWatches)
    }

    fn draw_read(&mut self, op: OpCode) -> ClientRequest {
        let (path, watch) = (self.path(), self.watches());
        ClientRequest::new(op, &ReadRequest { path: (&path).into(), watch })
    }

    fn draw_children(&mut self) -> ClientRequest {
        let (path, watch) = (self.parent(), self.watches());
        let op = self.random.pick(&[OpCode::GetChildren, OpCode::GetChildren2]);
        ClientRequest::new(op, &ReadRequest { path: path.into(), watch })
    }

    fn draw_path(&mut self, op: OpCode) -> ClientRequest {
        let name = self.random.pick(&NAMES);
        let path = if self.random.one_in(2) { format!("{GUARDED}/{name}") } else { self.path() };
        ClientRequest::new(op, &PathRequest { path: (&path).into() })
    }

    fn draw_multi_read(&mut self) -> ClientRequest {
        let paths: Vec<_> = (0..1 + self.random.below(4)).map(|_| self.path()).collect();
        let mut read = |path| match self.random.one_in(2) {
            true => MultiOp::GetData(ReadRequest { path, watch: false }),
            false => MultiOp::GetChildren(ReadRequest { path, watch: false }),
        };
        let ops = paths.iter().map(|path| read(path.into())).collect();
        ClientRequest::new(OpCode::MultiRead, &MultiRequest { ops })
    }

    fn draw_ephemerals(&mut self) -> ClientRequest {
        let path = self.random.pick(&["/", "/a", "/b/s-", "/c/"]);
        ClientRequest::new(OpCode::GetEphemerals, &PathRequest { path: path.into() })
    }

    fn draw_count(&mut self) -> ClientRequest {
        let path = self.random.pick(&["/", "/a", "/b", "/c", "/a/k"]);
        ClientRequest::new(OpCode::GetAllChildrenNumber, &PathRequest { path: path.into() })
    }

    fn draw_add_watch(&mut self) -> ClientRequest {
        let (persistent, recursive) =
            (self.can(Feature::PersistentWatches), self.can(Feature::RecursiveWatches));
        let mode = match self.random.below(2) {
            0 if persistent => AddWatchMode::Persistent,
            1 if recursive => AddWatchMode::PersistentRecursive,
            _ => return ClientRequest::bare(OpCode::Ping),
        };
        let path = match self.random.below(6) {
            0 => "/".to_owned(),
            _ => self.path(),
        };
        ClientRequest::new(
            OpCode::AddWatch,
            &AddWatchRequest { path: (&path).into(), mode: mode.code() },
        )
    }

    /// Draws a request that checks or removes a watch, usually one that the client has set.
    fn draw_watches(&mut self) -> ClientRequest {
        let count = self.watches.paths().count() as u64;
        let one = if count == 0 { 0 } else { self.random.below(count) };
        let known = self.watches.paths().nth(one as usize).map(str::to_owned);
        let path = match known {
            Some(path) if !self.random.one_in(8) => path,
            _ => self.path(),
        };
        let kinds = WatcherType::ALL;
        let kind = kinds[self.random.below(kinds.len() as u64) as usize];
        let watcher_type = if self.random.one_in(40) { 6 } else { kind.code() };
        let op = self.random.pick(&[OpCode::CheckWatches, OpCode::RemoveWatches]);
        ClientRequest::new(op, &WatchesRequest { path: (&path).into(), watcher_type })
    }
}
