//! Functions that can wait without blocking the operating system's thread.
//!
//! A wait outside of any coroutine continues the other coroutines of the same runtime until it is
//! over. So a task may call a function that waits for a thread, as with tokio's `block_in_place`,
//! but no time passes meanwhile.

use std::cell::RefCell;
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use generator::{Generator, Gn};
use parking_lot::Mutex;
use tokio::runtime::{Handle, Id};

/// Size of a stack in words. Only the part that is used needs memory.
const STACK_WORDS: usize = (2 << 20) / size_of::<usize>();
/// After so many rounds, a wait outside of any coroutine would never end.
const MAX_ROUNDS: usize = 10_000;

thread_local! {
    /// Wakes the task of the coroutine that is running.
    static CURRENT: RefCell<Option<Waker>> = const { RefCell::new(None) };
    /// The coroutines that have not ended, with their runtimes.
    static COROUTINES: RefCell<Vec<(Id, Weak<Stack>)>> = const { RefCell::new(Vec::new()) };
}

struct Stack {
    /// None while the coroutine is running, and after it has ended.
    suspended: Mutex<Option<Generator<'static, (), ()>>>,
    /// Wakes the task; set when the task was polled.
    waker: Mutex<Waker>,
}

/// A function that runs in the task which polls this.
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
        // A coroutine that has not ended is unwound, which calls the destructors of its variables.
        // They must not wait.
        let suspended = self.stack.suspended.lock().take();
        let _restore = RestoreCurrent(CURRENT.take());
        drop(suspended);
    }
}

/// Sets [`CURRENT`] again, also after a panic.
struct RestoreCurrent(Option<Waker>);

impl Drop for RestoreCurrent {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Stack {
    /// Continues the coroutine until it waits or ends. A panic in it continues in the caller.
    fn resume(&self) {
        // The lock is not held meanwhile, because the coroutine may end with its task.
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

/// Waits for a future in a coroutine or, if no time has to pass, in a task.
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
