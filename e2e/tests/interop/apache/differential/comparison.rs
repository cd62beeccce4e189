//! Runs sequences on both servers, and shrinks a sequence on which they differ.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::driver::Driver;
use super::exceptions::{Sessions, Topology};
use super::generator::Generator;
use super::step::{Action, Field, Request, Step};

/// The number of requests in a sequence. The tree has a few dozen znodes by the end.
pub(super) const SEQUENCE_REQUESTS: u64 = 500;

/// How long shrinking may go on. A difference that depends on timing shrinks slowly.
const SHRINK_TIME: Duration = Duration::from_secs(60);

/// How often each operation had each result, and how often each event type occurred.
pub(super) type Coverage = BTreeMap<String, u64>;

/// A server's lines for each step, followed by its final tree.
type Transcript = Vec<Vec<String>>;

/// The client addresses of the two servers, which have the same settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Servers {
    pub(super) java: SocketAddr,
    pub(super) zab: SocketAddr,
    pub(super) sessions: Sessions,
    pub(super) topology: Topology,
}

/// A sequence on whose last step, or on whose final tree, the servers differ.
#[derive(Debug)]
struct Difference {
    steps: Vec<Step>,
    java: Transcript,
    zab: Transcript,
    /// The position of the first difference in the transcripts.
    position: usize,
}

impl Servers {
    /// Runs the sequence of `seed`. Returns a short trace if the servers differ.
    pub(super) fn compare(self, seed: u64, coverage: &mut Coverage) -> Result<Option<String>> {
        let generator = Generator::new(seed, self.sessions);
        let (steps, java) =
            generate(self.java, self.topology, generator, coverage).context("Apache ZooKeeper")?;
        let zab = replay(self.zab, self.topology, &steps).context("zab-server")?;
        let Some(difference) = Difference::find(steps, java, zab) else { return Ok(None) };
        println!("seed {seed} differs; shrinking its {} steps", difference.steps.len());
        Ok(Some(self.shrink(difference)?.trace()))
    }

    fn difference(self, steps: Vec<Step>) -> Result<Option<Difference>> {
        let java = replay(self.java, self.topology, &steps).context("Apache ZooKeeper")?;
        let zab = replay(self.zab, self.topology, &steps).context("zab-server")?;
        Ok(Difference::find(steps, java, zab))
    }

    /// Removes steps, and then requests and operations within steps, while a difference remains.
    fn shrink(self, mut shortest: Difference) -> Result<Difference> {
        let deadline = Instant::now() + SHRINK_TIME;
        let mut size = shortest.steps.len();
        while size > 1 {
            size = size.div_ceil(2);
            let mut end = shortest.steps.len();
            while end > 0 && Instant::now() < deadline {
                let start = end.saturating_sub(size);
                let mut steps = shortest.steps.clone();
                steps.drain(start..end);
                shortest = self.difference(steps)?.unwrap_or(shortest);
                end = start.min(shortest.steps.len());
            }
        }
        'shorter: loop {
            for steps in smaller_sequences(&shortest.steps) {
                if deadline < Instant::now() {
                    break;
                }
                if let Some(difference) = self.difference(steps)? {
                    shortest = difference;
                    continue 'shorter;
                }
            }
            return Ok(shortest);
        }
    }
}

fn generate(
    address: SocketAddr,
    topology: Topology,
    mut generator: Generator,
    coverage: &mut Coverage,
) -> Result<(Vec<Step>, Transcript)> {
    let mut driver = Driver::start(address, topology)?;
    let (mut steps, mut transcript, mut requests) = (Vec::new(), Vec::new(), 0);
    while requests < SEQUENCE_REQUESTS {
        let step = generator.next_step();
        let output = driver.run(&step).with_context(|| step.to_string())?;
        generator.observe(&step, &output);
        if let Action::Send(sent) = &step.action {
            requests += sent.len() as u64;
        }
        for frame in output.frames {
            *coverage.entry(frame.outcome).or_default() += 1;
        }
        transcript.push(output.lines);
        steps.push(step);
    }
    transcript.push(driver.finish()?);
    Ok((steps, transcript))
}

fn replay(address: SocketAddr, topology: Topology, steps: &[Step]) -> Result<Transcript> {
    let mut driver = Driver::start(address, topology)?;
    let mut transcript = Vec::new();
    for step in steps {
        transcript.push(driver.run(step).with_context(|| step.to_string())?.lines);
    }
    transcript.push(driver.finish()?);
    Ok(transcript)
}

/// Returns each sequence that lacks one step, one request or one operation of a multi.
fn smaller_sequences(steps: &[Step]) -> Vec<Vec<Step>> {
    let mut sequences: Vec<_> = each_without_one(steps).collect();
    for (index, step) in steps.iter().enumerate() {
        let Action::Send(requests) = &step.action else { continue };
        for requests in smaller_requests(requests) {
            let mut steps = steps.to_vec();
            steps[index].action = Action::Send(requests);
            sequences.push(steps);
        }
    }
    sequences
}

fn smaller_requests(requests: &[Request]) -> Vec<Vec<Request>> {
    let mut lists: Vec<_> = each_without_one(requests).filter(|list| !list.is_empty()).collect();
    for (index, request) in requests.iter().enumerate() {
        let [Field::Operations(operations)] = &request.fields[..] else { continue };
        for operations in each_without_one(operations) {
            let mut requests = requests.to_vec();
            requests[index].fields = vec![Field::Operations(operations)];
            lists.push(requests);
        }
    }
    lists
}

fn each_without_one<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..items.len()).map(|index| [&items[..index], &items[index + 1..]].concat())
}

impl Difference {
    fn find(mut steps: Vec<Step>, java: Transcript, zab: Transcript) -> Option<Self> {
        let position = java.iter().zip(&zab).position(|(java, zab)| java != zab)?;
        steps.truncate(position + 1);
        Some(Self { steps, java, zab, position })
    }

    /// Lists the steps with their output, and both servers' output where it differs.
    fn trace(&self) -> String {
        let mut trace = String::new();
        for (index, (java, zab)) in self.java.iter().zip(&self.zab).enumerate() {
            let step = self.steps.get(index);
            let title = step.map_or("the final tree".to_owned(), Step::to_string);
            writeln!(trace, "#{} {title}", index + 1).unwrap();
            if index < self.position {
                java.iter().for_each(|line| writeln!(trace, "    {line}").unwrap());
                continue;
            }
            for (name, own, other) in [("Apache ZooKeeper", java, zab), ("zab-server", zab, java)] {
                writeln!(trace, "  {name}:").unwrap();
                // A step is shown whole, because the order of its lines matters.
                for line in own.iter().filter(|line| step.is_some() || !other.contains(line)) {
                    writeln!(trace, "    {line}").unwrap();
                }
            }
            break;
        }
        trace
    }
}
