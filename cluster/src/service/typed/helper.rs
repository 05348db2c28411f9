//! The thread that works on clones of a typed service's state, so that the service does not wait for that.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Weak,
        mpsc::{Receiver, Sender, channel},
    },
};

use taranis_runtime::{clock::Now, threads::spawn_batch_thread};

use super::attempts::{Attempt, Attempts};

/// A long computation. Its argument returns whether anybody still waits for the result.
pub type Work<T> = Box<dyn FnOnce(&dyn Fn() -> bool) -> T + Send>;

type Task = Box<dyn FnOnce() + Send>;

/// Runs one piece of work after another. Its thread starts with the first, and ends with the helper.
#[derive(Debug, Default)]
pub(crate) struct Helper {
    tasks: Option<Sender<Task>>,
    /// Whether work is done at once on the calling thread, as virtual time requires.
    is_inline: bool,
    last: Unfinished,
    /// The work on the snapshot that has just begun.
    pub(in crate::service) preparation: Unfinished,
    attempts: Attempts,
    /// How long the last two clones have paused the service, the last one first.
    pub(super) clones_ns: Option<[i64; 2]>,
}

/// Tells whether a piece of work is still queued or running.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unfinished(Weak<()>);

/// The result of work that has been submitted. Dropping it cancels the work.
#[derive(Debug)]
pub struct Job<T> {
    result: Receiver<T>,
    unfinished: Unfinished,
    _interest: Arc<()>,
}

impl Helper {
    pub(in crate::service) fn new(attempts: Attempts) -> Self {
        Self {
            attempts,
            ..Self::default()
        }
    }

    pub(in crate::service) const fn work_inline(&mut self) {
        self.is_inline = true;
    }

    pub(super) const fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    #[inline]
    pub(super) fn is_busy(&self) -> bool {
        self.last.is_pending()
    }

    /// Clones the state for the snapshot of this cluster time, and queues the work on the clone.
    pub(in crate::service) fn prepare_snapshot<T: Send + 'static>(
        &mut self,
        timestamp: i64,
        clone: impl FnOnce() -> Work<T>,
    ) -> io::Result<Job<T>> {
        let work = self.clone_state(self.attempts.begin_snapshot(timestamp), clone);
        let job = self.submit(work)?;
        self.preparation = job.unfinished.clone();
        Ok(job)
    }

    /// Clones the state for a digest, and queues the work on the clone. If the log waits for it, it does not
    /// queue behind a snapshot.
    pub(super) fn begin_digest<T: Send + 'static>(
        &mut self,
        is_awaited: bool,
        clone: impl FnOnce() -> Work<T>,
    ) -> io::Result<Job<T>> {
        let attempt = self.attempts.begin_digest(is_awaited);
        let work = self.clone_state(attempt, clone);
        if is_awaited && self.is_busy() {
            return Self::default().submit(work);
        }
        self.submit(work)
    }

    fn clone_state<T: 'static>(
        &mut self,
        attempt: Attempt,
        clone: impl FnOnce() -> Work<T>,
    ) -> Work<T> {
        // Real durations must not decide anything in virtual time.
        let clock = || {
            if self.is_inline {
                0
            } else {
                Now::read().mono_ns
            }
        };
        let (began_ns, work, ended_ns) = (clock(), clone(), clock());
        let took_ns = ended_ns.saturating_sub(began_ns);
        self.clones_ns = Some([took_ns, self.clones_ns.map_or(took_ns, |it| it[0])]);
        Box::new(move |is_wanted| {
            let _attempt = attempt;
            work(is_wanted)
        })
    }

    /// Queues work. It fails if the thread cannot be started.
    pub(super) fn submit<T: Send + 'static>(&mut self, work: Work<T>) -> io::Result<Job<T>> {
        let ((sender, result), interest, running) = (channel(), Arc::new(()), Arc::new(()));
        let (wanted, unfinished) = (Arc::downgrade(&interest), Arc::downgrade(&running));
        let task: Task = Box::new(move || {
            // After a panic, the job has no result. The panic hook has printed the message.
            let run = || _ = sender.send(work(&|| wanted.strong_count() > 0));
            _ = catch_unwind(AssertUnwindSafe(run));
            drop((sender, running));
        });
        if self.is_inline {
            task();
        } else {
            let sent = self.tasks()?.send(task);
            sent.map_err(|_| io::Error::other("the service's helper thread has ended"))?;
        }
        self.last = Unfinished(unfinished);
        Ok(Job {
            result,
            unfinished: self.last.clone(),
            _interest: interest,
        })
    }

    fn tasks(&mut self) -> io::Result<&Sender<Task>> {
        let tasks = match self.tasks.take() {
            Some(tasks) => tasks,
            None => {
                let (tasks, queue) = channel::<Task>();
                spawn_batch_thread("service-helper", || queue.into_iter().for_each(|it| it()))?;
                tasks
            }
        };
        Ok(self.tasks.insert(tasks))
    }
}

impl Unfinished {
    #[inline]
    pub(in crate::service) fn is_pending(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl<T> Job<T> {
    /// Blocks until the work has ended, and returns its result, or `None` if it has panicked.
    pub fn wait(self) -> Option<T> {
        self.result.recv().ok()
    }

    pub(super) const fn unfinished(&self) -> &Unfinished {
        &self.unfinished
    }
}

#[cfg(feature = "cli")]
impl Helper {
    pub(in crate::service) fn delay_snapshot(&mut self, work: Weak<()>) {
        self.preparation = Unfinished(work);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn work_runs_on_another_thread_which_survives_a_panic_and_an_abandoned_job() {
        let mut helper = Helper::default();
        let endless = |is_wanted: &dyn Fn() -> bool| {
            while is_wanted() {
                thread::yield_now();
            }
        };
        let abandoned = helper.submit(Box::new(endless)).unwrap();
        let panics = helper.submit::<()>(Box::new(|_| panic!("expected")));
        let last = helper.submit(Box::new(|_| thread::current().id())).unwrap();
        assert!(helper.is_busy());
        drop(abandoned);
        assert_eq!(panics.unwrap().wait(), None);
        assert!(last.wait().is_some_and(|id| id != thread::current().id()));
    }
}
