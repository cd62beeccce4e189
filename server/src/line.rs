//! In which order clients have their turns when a thread has no time for all of them.
//!
//! Those who ask for little and those who may ask for much stand in a queue each, and either has
//! half of the thread. So a thousand costly requests do not make a ping wait for a thousand turns,
//! and nobody waits more than twice as long as in one queue.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

/// What a turn looks like before it is had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// Microseconds.
    Low,
    /// Perhaps milliseconds.
    High,
}

/// Those who wait on one thread. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Line(Rc<RefCell<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    /// By their [`Cost`].
    queues: [Queue; 2],
    has_first: bool,
    /// Whose turn it is, if it has stood in line.
    served: Option<Cost>,
}

#[derive(Debug, Default)]
struct Queue {
    calls: VecDeque<oneshot::Sender<First>>,
    /// What it has had of the thread more than the other.
    debt: Duration,
}

/// The first place. Its turn begins when it is dropped, and the next is called.
#[derive(Debug)]
pub struct First(Option<(Line, Cost)>);

impl Line {
    /// Whether nobody stands in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.0.borrow().has_first
    }

    /// Waits for the first place.
    pub async fn stand(&self, cost: Cost) -> Option<First> {
        let (call, called) = oneshot::channel();
        self.0.borrow_mut().queues[cost as usize].calls.push_back(call);
        if self.is_empty() {
            self.call_next();
        }
        called.await.ok()
    }

    /// The turn that began last has taken so long.
    pub fn spend(&self, took: Duration) {
        let waiting = &mut *self.0.borrow_mut();
        let (own, other) = match (waiting.served.take(), &mut waiting.queues) {
            (None, _) => return,
            (Some(Cost::Low), [own, other]) | (Some(Cost::High), [other, own]) => (own, other),
        };
        // Nobody saves up by staying away.
        if other.calls.is_empty() {
            own.debt = Duration::ZERO;
        }
        own.debt += took.saturating_sub(other.debt);
        other.debt = other.debt.saturating_sub(took);
    }

    fn call_next(&self) {
        let waiting = &mut *self.0.borrow_mut();
        while let Some((call, cost)) = waiting.next() {
            match call.send(First(Some((self.clone(), cost)))) {
                Ok(()) => return waiting.has_first = true,
                // Its task has ended.
                Err(mut first) => first.0 = None,
            }
        }
        waiting.has_first = false;
    }
}

impl Waiting {
    fn next(&mut self) -> Option<(oneshot::Sender<First>, Cost)> {
        let [low, high] = &mut self.queues;
        match high.calls.is_empty() || (!low.calls.is_empty() && low.debt.is_zero()) {
            true => low.calls.pop_front().map(|call| (call, Cost::Low)),
            false => high.calls.pop_front().map(|call| (call, Cost::High)),
        }
    }
}

impl Drop for First {
    fn drop(&mut self) {
        if let Some((line, cost)) = self.0.take() {
            line.0.borrow_mut().served = Some(cost);
            line.call_next();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};

    use super::*;

    /// A line, and the turns that were had in it.
    #[derive(Clone, Default)]
    struct Thread {
        line: Line,
        turns: Rc<RefCell<Vec<Cost>>>,
    }

    impl Thread {
        /// So many clients have so many turns each; a costly one takes as long as a hundred others.
        fn clients(&self, clients: usize, turns: usize, cost: Cost) -> Vec<JoinHandle<()>> {
            let took = Duration::from_micros(if cost == Cost::Low { 20 } else { 2000 });
            let client = |thread: Self| async move {
                for _ in 0..turns {
                    let first = thread.line.stand(cost).await;
                    yield_now().await;
                    drop(first);
                    thread.turns.borrow_mut().push(cost);
                    thread.line.spend(took);
                    yield_now().await;
                }
            };
            (0..clients).map(|_| spawn_local(client(self.clone()))).collect()
        }

        /// The turns of this cost that were had until one client is through with its own.
        fn turns_meanwhile(cost: Cost, own_turns: usize, own: Cost) -> usize {
            let thread = Self::default();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            LocalSet::new().block_on(&runtime, async {
                let _others = thread.clients(1000, 100, cost);
                thread.clients(1, own_turns, own).remove(0).await.unwrap();
            });
            thread.turns.borrow().iter().filter(|it| **it == cost).count()
        }
    }

    #[test]
    fn who_asks_for_little_does_not_wait_for_all_who_ask_for_much() {
        assert!(Thread::turns_meanwhile(Cost::High, 10, Cost::Low) <= 20);
    }

    #[test]
    fn who_asks_for_much_is_not_kept_waiting_by_all_who_ask_for_little() {
        assert!(Thread::turns_meanwhile(Cost::Low, 10, Cost::High) <= 1100);
    }

    /// Also when its only client is not in it during its own turn.
    #[tokio::test(flavor = "current_thread")]
    async fn either_queue_has_half_of_the_thread() {
        for costly in [1, 10] {
            let thread = Thread::default();
            let test = async {
                let _low = thread.clients(100, 1000, Cost::Low);
                thread.clients(costly, 20 / costly, Cost::High).pop().unwrap().await.unwrap();
            };
            LocalSet::new().run_until(test).await;
            let low = thread.turns.borrow().iter().filter(|it| **it == Cost::Low).count();
            assert!((1500..=2100).contains(&low), "{low} turns beside 20 of {costly} clients");
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn whoever_is_gone_holds_nobody_up() {
        let thread = Thread::default();
        let test = async {
            let gone = thread.clients(10, 100, Cost::Low);
            let last = thread.clients(1, 1, Cost::Low).remove(0);
            yield_now().await;
            gone.iter().for_each(JoinHandle::abort);
            last.await.unwrap();
        };
        LocalSet::new().run_until(test).await;
        assert!(thread.line.is_empty());
    }
}
