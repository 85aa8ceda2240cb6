//! The timer on other systems: the runtime's. Requests may start a millisecond late, which counts
//! as latency.

use std::pin::Pin;
use std::task::Context;
use std::time::{Duration, Instant};

use tokio::time::{Sleep, sleep};

/// Wakes its task at a given time.
pub(crate) struct Alarm(Pin<Box<Sleep>>);

impl Alarm {
    pub(crate) fn new() -> std::io::Result<Alarm> {
        Ok(Alarm(Box::pin(sleep(Duration::ZERO))))
    }

    /// Wakes the task at `due`, or soon after.
    pub(crate) fn wake_at(
        &mut self,
        due: Instant,
        context: &mut Context<'_>,
    ) -> std::io::Result<()> {
        self.0.as_mut().reset(due.into());
        if self.0.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;

    #[tokio::test]
    async fn wakes_its_task_when_due() {
        let (mut alarm, due) = (Alarm::new().unwrap(), Instant::now() + Duration::from_millis(20));
        let waiting = poll_fn(|context| {
            if Instant::now() >= due {
                return Poll::Ready(());
            }
            alarm.wake_at(due, context).unwrap();
            Poll::Pending
        });
        tokio::time::timeout(Duration::from_secs(10), waiting).await.unwrap();
        assert!(due.elapsed() < Duration::from_secs(5), "the timeout woke the task, not the alarm");
    }
}
