//! Orders the time slices of clients when a thread cannot serve all of them at once.
//!
//! Cheap and costly time slices wait in separate queues, and each queue gets half of the thread's
//! time (a two-class deficit scheduler). A ping therefore does not wait for a thousand costly
//! requests, and no client waits more than twice as long as it would in a single queue.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;

/// The predicted cost of a time slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The slice takes microseconds.
    Low,
    /// The slice may take milliseconds.
    High,
}

/// One queue for each [`Cost`]. While both have items, each gets half of the time.
#[derive(Debug)]
pub struct FairQueue<T>([Queue<T>; 2]);

#[derive(Debug)]
struct Queue<T> {
    items: VecDeque<T>,
    /// The time that this queue has used more than the other.
    debt: Duration,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Queue { items: VecDeque::new(), debt: Duration::ZERO }))
    }
}

impl<T> FairQueue<T> {
    /// Returns the number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.iter().map(|queue| queue.items.len()).sum()
    }

    /// Whether there are no items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends an item to the queue of `cost`.
    pub fn push(&mut self, cost: Cost, item: T) {
        self.0[cost as usize].items.push_back(item);
    }

    /// Removes and returns the item that runs next.
    pub fn pop(&mut self) -> Option<(T, Cost)> {
        let [low, high] = &mut self.0;
        match high.items.is_empty() || (!low.items.is_empty() && low.debt.is_zero()) {
            true => low.items.pop_front().map(|item| (item, Cost::Low)),
            false => high.items.pop_front().map(|item| (item, Cost::High)),
        }
    }

    /// Charges the time that an item took to the queue of `cost`.
    pub fn charge(&mut self, cost: Cost, took: Duration) {
        let (own, other) = match (cost, &mut self.0) {
            (Cost::Low, [own, other]) | (Cost::High, [other, own]) => (own, other),
        };
        // An empty queue accumulates no credit.
        if other.items.is_empty() {
            own.debt = Duration::ZERO;
        }
        own.debt += took.saturating_sub(other.debt);
        other.debt = other.debt.saturating_sub(took);
    }
}

/// The tasks that wait for a time slice on one thread. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ClientScheduler(Rc<RefCell<SchedulerState>>);

#[derive(Debug, Default)]
struct SchedulerState {
    waiters: FairQueue<oneshot::Sender<Slot>>,
    is_slot_taken: bool,
    /// The queue of the running time slice, if it was queued.
    running: Option<Cost>,
}

/// The right to run next. Dropping it starts the time slice and wakes the next waiter.
#[derive(Debug)]
pub struct Slot(Option<(ClientScheduler, Cost)>);

impl ClientScheduler {
    /// Whether no client is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.0.borrow().is_slot_taken
    }

    /// Waits until the caller is next to run.
    pub async fn acquire(&self, cost: Cost) -> Option<Slot> {
        let (sender, receiver) = oneshot::channel();
        self.0.borrow_mut().waiters.push(cost, sender);
        if self.is_empty() {
            self.wake_next();
        }
        receiver.await.ok()
    }

    /// Charges the duration of the most recent time slice to its queue.
    pub fn charge(&self, took: Duration) {
        let state = &mut *self.0.borrow_mut();
        if let Some(cost) = state.running.take() {
            state.waiters.charge(cost, took);
        }
    }

    fn wake_next(&self) {
        let state = &mut *self.0.borrow_mut();
        while let Some((sender, cost)) = state.waiters.pop() {
            match sender.send(Slot(Some((self.clone(), cost)))) {
                Ok(()) => return state.is_slot_taken = true,
                // The waiter's task has ended.
                Err(mut slot) => slot.0 = None,
            }
        }
        state.is_slot_taken = false;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Some((scheduler, cost)) = self.0.take() {
            scheduler.0.borrow_mut().running = Some(cost);
            scheduler.wake_next();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::{JoinHandle, LocalSet, spawn_local, yield_now};

    use super::*;

    /// A scheduler, and the time slices that have run under it.
    #[derive(Clone, Default)]
    struct Thread {
        scheduler: ClientScheduler,
        slices: Rc<RefCell<Vec<Cost>>>,
    }

    impl Thread {
        /// Spawns clients that run `slices` time slices each. A costly slice takes as long as 100
        /// cheap ones.
        fn clients(&self, clients: usize, slices: usize, cost: Cost) -> Vec<JoinHandle<()>> {
            let took = Duration::from_micros(if cost == Cost::Low { 20 } else { 2000 });
            let client = |thread: Self| async move {
                for _ in 0..slices {
                    let slot = thread.scheduler.acquire(cost).await;
                    yield_now().await;
                    drop(slot);
                    thread.slices.borrow_mut().push(cost);
                    thread.scheduler.charge(took);
                    yield_now().await;
                }
            };
            (0..clients).map(|_| spawn_local(client(self.clone()))).collect()
        }

        /// Returns how many time slices of `cost` run before one other client has finished its own.
        fn slices_meanwhile(cost: Cost, own_slices: usize, own: Cost) -> usize {
            let thread = Self::default();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            LocalSet::new().block_on(&runtime, async {
                let _others = thread.clients(1000, 100, cost);
                thread.clients(1, own_slices, own).remove(0).await.unwrap();
            });
            thread.slices.borrow().iter().filter(|it| **it == cost).count()
        }
    }

    #[test]
    fn cheap_client_does_not_wait_for_all_costly_clients() {
        assert!(Thread::slices_meanwhile(Cost::High, 10, Cost::Low) <= 20);
    }

    #[test]
    fn costly_client_is_not_starved_by_cheap_clients() {
        assert!(Thread::slices_meanwhile(Cost::Low, 10, Cost::High) <= 1100);
    }

    /// This also holds for a queue with one client, which is not queued during its own time slice.
    #[tokio::test(flavor = "current_thread")]
    async fn each_queue_gets_half_of_the_thread() {
        for costly in [1, 10] {
            let thread = Thread::default();
            let test = async {
                let _low = thread.clients(100, 1000, Cost::Low);
                thread.clients(costly, 20 / costly, Cost::High).pop().unwrap().await.unwrap();
            };
            LocalSet::new().run_until(test).await;
            let low = thread.slices.borrow().iter().filter(|it| **it == Cost::Low).count();
            assert!(
                (1500..=2100).contains(&low),
                "{low} cheap slices ran during 20 slices of {costly} costly clients"
            );
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn cancelled_waiters_do_not_block_the_queue() {
        let thread = Thread::default();
        let test = async {
            let gone = thread.clients(10, 100, Cost::Low);
            let last = thread.clients(1, 1, Cost::Low).remove(0);
            yield_now().await;
            gone.iter().for_each(JoinHandle::abort);
            last.await.unwrap();
        };
        LocalSet::new().run_until(test).await;
        assert!(thread.scheduler.is_empty());
    }
}
