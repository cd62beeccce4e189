//! Generates the steps of a sequence from a seed.
//!
//! The generator learns from Apache ZooKeeper's responses which znodes exist, so that most requests
//! succeed. It predicts no response.

use std::collections::VecDeque;

use jute::OpCode;
use testkit::Random;

use super::driver::Output;
use super::exceptions::{self, Sessions};
use super::step::{Action, BASE, CLIENTS, Field, QUOTA_BASE, Request, SUPERUSER, Step, text};
use super::values::{CREDENTIALS, Values};

/// The create flags of each opcode.
const CREATE_MODES: [(OpCode, &[i32]); 4] = [
    (OpCode::Create, &[0, 0, 0, 0, 1, 2, 3]),
    (OpCode::Create2, &[0, 0, 0, 0, 1, 2, 3]),
    (OpCode::CreateContainer, &[4]),
    (OpCode::CreateTtl, &[5, 5, 6]),
];

/// The create flags that append a sequence number.
const SEQUENTIAL_FLAGS: [i32; 3] = [2, 3, 6];

/// The greatest TTL, which is 40 bits of milliseconds.
const MAX_TTL_MS: i64 = (1 << 40) - 1;

/// The paths below [`BASE`] that get quotas. Some are nested, which `zkCli.sh` refuses but a server
/// accepts.
const QUOTA_PATHS: [&str; 6] = ["", "/a", "/a", "/b", "/a/a", "/a/b"];

#[derive(Debug)]
pub(super) struct Generator {
    values: Values,
    sessions: Sessions,
    /// Whether this sequence sets quotas. It then does not pipeline requests: Apache ZooKeeper
    /// checks a quota against the committed writes only, so the result would depend on timing.
    has_quotas: bool,
    /// Whether the current step is a pipeline. It then has no requests for which Apache ZooKeeper's
    /// pending state differs from its committed state.
    is_pipelined: bool,
    /// Whether each client has lost its watches with its connection.
    has_lost_watches: [bool; CLIENTS],
    planned: VecDeque<Step>,
}

impl Generator {
    pub(super) fn new(seed: u64, sessions: Sessions) -> Self {
        Self {
            values: Values { random: Random::new(seed), known_paths: Vec::new() },
            sessions,
            has_quotas: seed % 2 == 1,
            is_pipelined: false,
            has_lost_watches: [false; CLIENTS],
            planned: VecDeque::new(),
        }
    }

    pub(super) fn next_step(&mut self) -> Step {
        loop {
            let step = self.planned.pop_front().unwrap_or_else(|| self.any_step());
            if exceptions::intended_difference(&step, self.sessions).is_none() {
                return step;
            }
        }
    }

    /// Updates the known paths from the output of `step`.
    pub(super) fn observe(&mut self, step: &Step, output: &Output) {
        let Action::Send(requests) = &step.action else { return };
        let known = &mut self.values.known_paths;
        let responses = output.frames.iter().filter(|frame| !frame.outcome.starts_with("Node"));
        for (request, frame) in requests.iter().zip(responses) {
            let is_gone = frame.outcome == "Delete ok" || frame.outcome.ends_with("NoNode");
            if let (true, Some(Field::Text(path))) = (is_gone, request.fields.first()) {
                known.retain(|known| known != path);
            }
            if frame.outcome.starts_with("Create") || frame.outcome == "Multi ok" {
                known.extend(frame.names.iter().filter(|path| path.starts_with(BASE)).cloned());
            }
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.values.random.below(bound)
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        self.values.random.pick(values)
    }

    fn any_step(&mut self) -> Step {
        let client = self.values.index(CLIENTS);
        if self.has_lost_watches[client] {
            // The client stays away for some steps, so that it misses events.
            if self.below(4) > 0 {
                return self.any_step();
            }
            self.has_lost_watches[client] = false;
            return Step { client, action: Action::Send(vec![self.set_watches()]) };
        }
        let action = match self.below(200) {
            0..4 => {
                self.has_lost_watches[client] = true;
                let actions = [Action::Disconnect, Action::Move, Action::WrongPassword];
                actions[self.pick(&[0, 0, 0, 1, 2])].clone()
            }
            4 => Action::ResumeClosed,
            5..17 => Action::Send(vec![self.session_request()]),
            17..37 if self.has_quotas => Action::Send(vec![self.quota_request(client)]),
            17..37 => Action::Send(self.pipeline()),
            _ => Action::Send(vec![self.request()]),
        };
        Step { client, action }
    }

    fn pipeline(&mut self) -> Vec<Request> {
        self.is_pipelined = true;
        let requests = (0..2 + self.below(7)).map(|_| self.request()).collect();
        self.is_pipelined = false;
        requests
    }

    /// Returns a request that is never pipelined, because servers handle it out of order or close
    /// the connection after it.
    fn session_request(&mut self) -> Request {
        match self.below(40) {
            0..6 => Request::new(OpCode::CloseSession, []),
            6..22 => Request::auth("digest", self.pick(&CREDENTIALS)),
            22 | 23 => Request::auth("digest", SUPERUSER),
            24 => Request::auth(self.pick(&["ip", "digest"]), self.pick(&["", "name", ":"])),
            25 => Request::auth(self.pick(&["world", "unknown"]), "anyone"),
            26..29 => Request::new(OpCode::Ping, []),
            29 => Request::new(OpCode::Sasl, [text("")]),
            30 => Request::new(
                OpCode::Reconfig,
                [Field::Null, text("9"), Field::Null, Field::Long(-1)],
            ),
            31 => self.check(),
            32 => Request::new(self.pick(&[OpCode::CreateSession, OpCode::DeleteContainer]), []),
            _ => self.set_watches(),
        }
    }

    fn request(&mut self) -> Request {
        match self.below(100) {
            0..18 => self.create(),
            18..28 => self.delete(),
            28..38 => self.set_data(),
            38..42 => {
                let values = &mut self.values;
                Request::new(
                    OpCode::SetAcl,
                    [values.path_to_change(), values.acl(), values.version()],
                )
            }
            42..52 => self.multi(OpCode::Multi, Self::multi_write),
            52..55 => self.multi(OpCode::MultiRead, Self::multi_read),
            55..78 => {
                let ops =
                    [OpCode::Exists, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2];
                self.watching_read(&ops)
            }
            78..87 => {
                let ops =
                    [OpCode::GetAcl, OpCode::GetAcl, OpCode::GetAllChildrenNumber, OpCode::Sync];
                Request::new(self.pick(&ops), [self.values.path_to_read()])
            }
            87 | 88 => {
                let prefix = [self.values.path_to_read(), text(BASE), text(" / "), Field::Null];
                Request::new(OpCode::GetEphemerals, [prefix[self.values.index(4)].clone()])
            }
            89 => Request::new(OpCode::WhoAmI, []),
            90..94 => self.watch_request(OpCode::AddWatch, &[0, 1]),
            94..97 => self.watch_request(OpCode::CheckWatches, &[1, 2, 3, 3, 4, 5]),
            _ => self.watch_request(OpCode::RemoveWatches, &[1, 2, 3, 3, 4, 5]),
        }
    }

    fn create(&mut self) -> Request {
        let (op, modes) = CREATE_MODES[self.pick(&[0, 0, 0, 1, 1, 1, 2, 3])];
        let is_mismatched = !self.is_pipelined && self.below(20) == 0;
        let flags = self.pick(if is_mismatched { &[-1, 0, 1, 2, 3, 4, 5, 6, 7] } else { modes });
        let values = &mut self.values;
        let path = values.path_to_create(SEQUENTIAL_FLAGS.contains(&flags));
        let mut fields = vec![path, values.data(), values.acl(), Field::Int(flags)];
        if op == OpCode::CreateTtl {
            let is_odd = !self.is_pipelined && self.below(6) == 0;
            let odd = self.pick(&[-1, 0, MAX_TTL_MS + 1, i64::MAX]);
            fields.push(Field::Long(if is_odd {
                odd
            } else {
                self.pick(&[1, 60_000, MAX_TTL_MS])
            }));
        }
        Request::new(op, fields)
    }

    fn delete(&mut self) -> Request {
        Request::new(OpCode::Delete, [self.values.path_to_delete(), self.values.version()])
    }

    fn set_data(&mut self) -> Request {
        let values = &mut self.values;
        Request::new(OpCode::SetData, [values.path_to_change(), values.data(), values.version()])
    }

    fn check(&mut self) -> Request {
        Request::new(OpCode::Check, [self.values.path_to_read(), self.values.version()])
    }

    fn watching_read(&mut self, ops: &[OpCode]) -> Request {
        Request::new(self.pick(ops), [self.values.path_to_read(), Field::Flag(self.below(3) > 0)])
    }

    fn watch_request(&mut self, op: OpCode, modes: &[i32]) -> Request {
        let mode = if self.below(30) == 0 { self.pick(&[-1, 0, 2, 6]) } else { self.pick(modes) };
        Request::new(op, [self.values.path_to_read(), Field::Int(mode)])
    }

    fn set_watches(&mut self) -> Request {
        let (op, lists) = self.pick(&[(OpCode::SetWatches, 3), (OpCode::SetWatches2, 5)]);
        let mut fields = vec![match self.below(10) {
            0 => Field::Long(self.pick(&[0, i64::MAX])),
            _ => Field::LastSeenZxid,
        }];
        for list in 0..lists {
            // The lists hold data, existence, child, persistent and recursive watches.
            let most = if list < 3 { 4 } else { 1 };
            let path = if list == 1 { Values::child_path } else { Values::valid_path };
            fields.push(Field::Paths(self.values.several(most, path)));
        }
        Request::new(op, fields)
    }

    /// Returns a multi. Its operations may use the paths of the earlier ones.
    fn multi(&mut self, op: OpCode, operation: fn(&mut Self) -> Request) -> Request {
        let known_paths = self.values.known_paths.clone();
        let mut operations = Vec::new();
        for _ in 0..self.pick(&[0, 1, 1, 2, 2, 2, 3, 3, 4, 6]) {
            let request = operation(self);
            if let Some(Field::Text(path)) = request.fields.first()
                && path.starts_with(BASE)
                && self.below(3) == 0
            {
                self.values.known_paths = vec![path.clone(); 3];
            }
            operations.push(request);
        }
        self.values.known_paths = known_paths;
        Request::new(op, [Field::Operations(operations)])
    }

    fn multi_write(&mut self) -> Request {
        match self.below(100) {
            0..40 => self.create(),
            40..60 => self.delete(),
            60..85 => self.set_data(),
            85 if !self.is_pipelined => self.watching_read(&[OpCode::GetData, OpCode::Exists]),
            _ => self.check(),
        }
    }

    fn multi_read(&mut self) -> Request {
        match self.below(60) {
            0 => self.check(),
            _ => self.watching_read(&[OpCode::GetData, OpCode::GetChildren]),
        }
    }

    /// Returns a request that sets, changes, reads or deletes a quota. Any further requests of that
    /// change become the next steps.
    fn quota_request(&mut self, client: usize) -> Request {
        let path = format!("{QUOTA_BASE}{}", self.pick(&QUOTA_PATHS));
        let (limits, stats) =
            (format!("{path}/zookeeper_limits"), format!("{path}/zookeeper_stats"));
        let data = self.values.quota_limits();
        let mut requests = match self.below(20) {
            0..3 => vec![
                Request::create(&format!("{QUOTA_BASE}/a"), ""),
                Request::create(&path, ""),
                Request::create(&limits, &data),
                Request::create(&stats, "count=0,bytes=0"),
            ],
            3..6 => {
                vec![Request::new(OpCode::SetData, [text(&limits), text(&data), Field::Int(-1)])]
            }
            6 | 7 => vec![Request::delete(&limits), Request::delete(&stats)],
            8 => vec![Request::delete(if self.below(2) == 0 { &limits } else { &stats })],
            _ => vec![Request::new(OpCode::GetData, [text(&stats), Field::Flag(true)])],
        };
        let first = requests.remove(0);
        let step = |request| Step { client, action: Action::Send(vec![request]) };
        self.planned.extend(requests.into_iter().map(step));
        first
    }
}
