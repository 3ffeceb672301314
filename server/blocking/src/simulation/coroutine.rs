//! Coroutines: functions with their own stack, which can wait without blocking the operating
//! system's thread. A simulation runs each thread of a member as such a coroutine, inside a tokio
//! task.
//!
//! Code that is not in a coroutine can call [`wait`] too. That call runs the coroutines of the same
//! runtime until the wait is over. So an ordinary task may call a function that waits for a
//! simulated thread, as with tokio's `block_in_place`, but no simulated time passes meanwhile.

use std::cell::RefCell;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use generator::{Generator, Gn};
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

/// Size of a stack in words. Only the part that is used needs memory.
const STACK_WORDS: usize = (2 << 20) / size_of::<usize>();
/// A wait outside of any coroutine panics if it is not over after all coroutines were resumed this
/// many times, because it would never end.
const MAX_ROUNDS: usize = 10_000;

thread_local! {
    /// The waker of the task whose coroutine is running, or `None` outside of any coroutine.
    static CURRENT: RefCell<Option<Waker>> = const { RefCell::new(None) };
    /// The coroutines that have not ended, with their runtimes.
    static COROUTINES: RefCell<Vec<(Id, Weak<Stack>)>> = const { RefCell::new(Vec::new()) };
}

/// The execution state of one coroutine.
struct Stack {
    /// The suspended function. It is `None` while the coroutine is running, and after it has ended.
    suspended: Mutex<Option<Generator<'static, (), ()>>>,
    /// The waker of the coroutine's task. It is set whenever the task is polled.
    waker: Mutex<Waker>,
}

/// A future that runs a function as a coroutine, in the task that polls the future.
pub(super) struct Coroutine<T> {
    stack: Arc<Stack>,
    output: Arc<Mutex<Option<T>>>,
}

impl<T: Send + 'static> Coroutine<T> {
    /// Creates a coroutine for a task of the current runtime.
    pub(super) fn new(function: impl FnOnce() -> T + Send + 'static) -> Self {
        let output = Arc::new(Mutex::new(None));
        let slot = output.clone();
        let suspended = Gn::new_opt(STACK_WORDS, move || {
            let result = function();
            *slot.lock() = Some(result);
        });
        let stack = Arc::new(Stack {
            suspended: Mutex::new(Some(suspended)),
            waker: Mutex::new(Waker::noop().clone()),
        });

        let entry = (Handle::current().id(), Arc::downgrade(&stack));
        COROUTINES.with_borrow_mut(|coroutines| {
            coroutines.retain(|(_, stack)| stack.strong_count() > 0);
            coroutines.push(entry);
        });

        Self { stack, output }
    }
}

impl<T> Future for Coroutine<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.stack.waker.lock().clone_from(context.waker());
        self.stack.resume();
        match self.output.lock().take() {
            Some(output) => Poll::Ready(output),
            None => Poll::Pending,
        }
    }
}

impl<T> Drop for Coroutine<T> {
    fn drop(&mut self) {
        // Dropping a coroutine that has not ended unwinds its stack, which calls the destructors of
        // its variables. These destructors must not wait.
        let suspended = self.stack.suspended.lock().take();
        let _restore = RestoreCurrent(CURRENT.take());
        drop(suspended);
    }
}

/// Restores the previous value of [`CURRENT`] when it is dropped, also after a panic.
struct RestoreCurrent(Option<Waker>);

impl Drop for RestoreCurrent {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Stack {
    /// Continues the coroutine until it waits or ends. A panic in it continues in the caller.
    fn resume(&self) {
        // The lock is not held while the coroutine runs, because the coroutine may end with its
        // task.
        let Some(mut running) = self.suspended.lock().take() else {
            return;
        };
        let waker = self.waker.lock().clone();
        let restore = RestoreCurrent(CURRENT.replace(Some(waker)));
        running.resume();
        drop(restore);

        if !running.is_done() {
            *self.suspended.lock() = Some(running);
        }
    }
}

/// Returns whether the caller is a coroutine.
pub(super) fn is_running() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Waits for a future, and returns its output. A coroutine is suspended meanwhile. A caller outside
/// of any coroutine can only wait for something that needs no simulated time.
pub(super) fn wait<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    if !is_running() {
        return wait_in_task(future);
    }
    loop {
        let waker = CURRENT.with_borrow(Clone::clone);
        let waker = waker.expect("a coroutine is only continued by its task");
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        #[expect(deprecated, reason = "the generator's scope is not known here")]
        generator::yield_with(());
    }
}

/// Waits outside of any coroutine: runs the coroutines of this runtime until the future is ready.
fn wait_in_task<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..MAX_ROUNDS {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        resume_all();
    }
    panic!("a task waits for a thread that does not continue before the task does");
}

/// Continues all coroutines of the current runtime, in the order in which they were created.
fn resume_all() {
    let runtime = Handle::current().id();
    let stacks: Vec<_> = COROUTINES.with_borrow(|coroutines| {
        let current = coroutines.iter().filter(|(id, _)| *id == runtime);
        current.filter_map(|(_, stack)| stack.upgrade()).collect()
    });
    for stack in stacks {
        stack.resume();
        // The coroutine may have ended, which its task notices when it is polled.
        stack.waker.lock().wake_by_ref();
    }
}
