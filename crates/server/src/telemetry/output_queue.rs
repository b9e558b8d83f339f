//! The queues in front of a node's standard output and standard error. A thread writes each queue,
//! so an output that stalls or fails costs lines, but never blocks or panics the code that logs.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use prometheus_client::metrics::counter::Counter;
use rustix::io::Errno;

/// Maximum size of the queued lines. It holds about a second of the client log at full load.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// Delay before writing again to a full output that another process has made non-blocking.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// The queue of one output.
pub(super) struct OutputQueue {
    state: Mutex<QueueState>,
    changed: Condvar,
    dropped: Counter,
}

#[derive(Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The time at which the writer took the line that it is writing.
    writing_since: Option<Instant>,
    /// The number of dropped lines that the log has not reported yet.
    unreported: u64,
}

impl OutputQueue {
    /// Starts the thread that writes to `output`. `dropped` counts the lost lines.
    pub(super) fn start(
        output: impl AsFd + Send + 'static,
        dropped: Counter,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self { state: Mutex::default(), changed: Condvar::new(), dropped });
        let writer = Arc::clone(&queue);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || writer.write_lines(output.as_fd()))?;
        Ok(queue)
    }

    /// Queues a line, or drops it if the queue is full.
    pub(super) fn push(&self, line: Vec<u8>) {
        let mut state = self.state.lock();
        if state.bytes + line.len() > MAX_QUEUED_BYTES {
            return self.count_dropped(&mut state);
        }
        state.bytes += line.len();
        state.lines.push_back(line);
        self.changed.notify_all();
    }

    /// Waits until the queued lines are written, for at most `timeout`. Also returns once a write has
    /// been blocked for `stall`, so an output that has already stalled causes no further delay.
    pub(super) fn flush(&self, timeout: Duration, stall: Duration) {
        let deadline = Instant::now() + timeout;
        let mut state = self.state.lock();
        while state.writing_since.is_some() || !state.lines.is_empty() {
            let until = deadline.min(state.writing_since.unwrap_or_else(Instant::now) + stall);
            if until <= Instant::now() {
                return;
            }
            self.changed.wait_until(&mut state, until);
        }
    }

    /// Returns the number of lines that would be lost without a report if the process ended now.
    pub(super) fn unwritten(&self) -> u64 {
        let state = self.state.lock();
        state.unreported + state.lines.len() as u64 + u64::from(state.writing_since.is_some())
    }

    fn count_dropped(&self, state: &mut QueueState) {
        state.unreported += 1;
        self.dropped.inc();
    }

    fn write_lines(&self, output: BorrowedFd<'_>) {
        let mut state = self.state.lock();
        loop {
            let Some(line) = state.lines.pop_front() else {
                state.writing_since = None;
                self.changed.notify_all();
                self.changed.wait(&mut state);
                continue;
            };
            state.bytes -= line.len();
            state.writing_since = Some(Instant::now());
            if MutexGuard::unlocked(&mut state, || write_line(output, &line)).is_err() {
                self.count_dropped(&mut state);
            } else if state.lines.is_empty() && state.unreported > 0 {
                let lines = std::mem::take(&mut state.unreported);
                MutexGuard::unlocked(&mut state, || {
                    tracing::error!(lines, "log lines dropped: the output stalled or failed");
                });
            }
        }
    }
}

/// Writes each line separately, so that the lines of processes that share a pipe do not mix.
fn write_line(output: BorrowedFd<'_>, mut line: &[u8]) -> Result<(), Errno> {
    while !line.is_empty() {
        match rustix::io::write(output, line) {
            Ok(0) => return Err(Errno::IO),
            Ok(written) => line = line.get(written..).unwrap_or_default(),
            Err(Errno::AGAIN | Errno::INTR) => std::thread::sleep(RETRY_DELAY),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The subscriber passes each line in one call.
impl io::Write for &OutputQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::net::UnixStream;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn line(number: usize) -> Vec<u8> {
        format!("{number:01023}\n").into_bytes()
    }

    #[test]
    fn slow_output_receives_every_line_in_order() {
        for is_nonblocking in [false, true] {
            let (output, reader) = UnixStream::pair().unwrap();
            output.set_nonblocking(is_nonblocking).unwrap();
            let queue = OutputQueue::start(output, Counter::default()).unwrap();
            // This is more than the socket holds.
            (0..2000).for_each(|number| queue.push(line(number)));
            let lines = BufReader::new(reader).lines().take(2000);
            assert!(lines.map(|line| line.unwrap().parse::<usize>().unwrap()).eq(0..2000));
            queue.flush(LONG, LONG);
            assert_eq!(queue.dropped.get(), 0);
        }
    }

    #[test]
    fn stalled_output_drops_only_lines_beyond_limit() {
        let (output, reader) = UnixStream::pair().unwrap();
        let queue = OutputQueue::start(output, Counter::default()).unwrap();
        let sent = 2 * MAX_QUEUED_BYTES / 1024;
        (0..sent).for_each(|number| queue.push(line(number)));
        queue.flush(LONG, Duration::from_millis(1));
        assert!(queue.state.lock().bytes <= MAX_QUEUED_BYTES);
        let kept = sent - usize::try_from(queue.dropped.get()).unwrap();
        assert!((sent / 2..sent).contains(&kept), "{kept}");
        assert_eq!(BufReader::new(&reader).lines().take(kept).count(), kept);
        queue.flush(LONG, LONG);
        let state = queue.state.lock();
        assert_eq!((state.bytes, state.unreported), (0, 0));
    }

    #[test]
    fn flush_waits_while_slow_output_makes_progress() {
        let (output, reader) = UnixStream::pair().unwrap();
        let queue = OutputQueue::start(output, Counter::default()).unwrap();
        (0..2000).for_each(|number| queue.push(line(number)));
        // Reading takes longer than a write may stall.
        let lines = BufReader::new(reader).lines().take(2000);
        std::thread::spawn(|| lines.for_each(|_| std::thread::sleep(Duration::from_millis(2))));
        queue.flush(LONG, Duration::from_secs(3));
        assert_eq!(queue.unwritten(), 0);
    }

    #[test]
    fn closed_output_drops_and_counts_lines() {
        let (output, reader) = UnixStream::pair().unwrap();
        reader.shutdown(std::net::Shutdown::Both).unwrap();
        let queue = OutputQueue::start(output, Counter::default()).unwrap();
        (0..3).for_each(|number| queue.push(line(number)));
        queue.flush(LONG, LONG);
        assert_eq!((queue.dropped.get(), queue.unwritten()), (3, 3));
    }
}
