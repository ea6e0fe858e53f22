//! Blocks a thread on a future that other threads complete. It enters no runtime, so it also works inside an
//! asynchronous test.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Instant;

use tokio::task::coop::unconstrained;

/// A waker that unparks the blocked thread.
struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Waits for a future that other threads complete.
pub fn wait<F: Future>(future: F) -> F::Output {
    wait_until(None, future).expect("a wait without a deadline cannot time out")
}

/// Like [`wait`], but returns `None` if the future is not complete by the deadline.
pub fn wait_until<F: Future>(deadline: Option<Instant>, future: F) -> Option<F::Output> {
    // Opts out of Tokio's cooperative budget. A task that has used up its budget is woken only when the runtime on this
    // thread runs again.
    let mut future = pin!(unconstrained(future));
    let waker = Waker::from(Arc::new(ThreadWaker(std::thread::current())));
    let mut context = Context::from_waker(&waker);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return Some(output);
        }
        match deadline {
            None => std::thread::park(),
            Some(deadline) => match deadline.checked_duration_since(Instant::now()) {
                Some(left) if !left.is_zero() => std::thread::park_timeout(left),
                _ => return None,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn waits_for_another_thread_until_the_deadline() {
        let (sender, receiver) = oneshot::channel();
        let other = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(5));
            sender.send(7)
        });
        assert_eq!(wait(receiver), Ok(7));
        other.join().unwrap().unwrap();
        let soon = Instant::now() + Duration::from_millis(5);
        assert_eq!(wait_until(Some(soon), std::future::pending::<()>()), None);
        assert!(Instant::now() >= soon);
    }

    #[tokio::test]
    async fn it_works_on_the_thread_of_a_runtime() {
        let (sender, receiver) = oneshot::channel();
        let other = std::thread::spawn(move || sender.send(7));
        assert_eq!(wait(receiver), Ok(7));
        other.join().unwrap().unwrap();
    }
}
