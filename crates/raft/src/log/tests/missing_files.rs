//! Files of an open log that another process deletes, moves or replaces.

use std::fs;
use std::path::PathBuf;

use super::*;

impl TestLog {
    /// Moves the log's directory into `parent`, and returns its new path.
    fn move_into(&self, parent: &TempDir) -> PathBuf {
        let moved = parent.path().join("moved");
        fs::rename(self.dir.path(), &moved).unwrap();
        moved
    }

    fn wait_until_stalled(&self) {
        wait_until("the missing segment is noticed", || self.handle.missing_segment().is_some());
        wait_until("the writer is blocked", || self.handle.busy_for() > Duration::from_millis(600));
        assert!(self.handle.failure().is_none());
    }
}

#[tokio::test]
async fn idle_log_saves_no_vote_until_its_own_segment_returns() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..3, 1)).await.unwrap();
    let aside = tempfile::tempdir().unwrap();
    let original = aside.path().join("original");
    let (_, path) = segment::list(log.dir.path()).unwrap().remove(0);
    fs::rename(&path, &original).unwrap();
    fs::copy(&original, &path).unwrap();
    assert!(log.handle.is_missing().await);
    log.wait_until_stalled();

    let vote = Vote::new(7, 1);
    let mut saved = Box::pin(log.store.save_vote(&vote));
    tokio::time::timeout(Duration::from_millis(700), &mut saved).await.unwrap_err();
    fs::rename(&original, &path).unwrap();
    saved.await.unwrap();
    assert!(!log.handle.is_missing().await);
    assert_eq!(log.reopen().await.reader.read_vote().await.unwrap(), Some(vote));
}

#[tokio::test]
async fn rollover_and_purge_wait_for_moved_directory_and_leave_its_replacement_alone() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..200, 100)).await.unwrap();
    let before = log.segments();
    let aside = tempfile::tempdir().unwrap();
    let moved = log.move_into(&aside);
    fs::create_dir(log.dir.path()).unwrap();
    for (_, path) in segment::list(&moved).unwrap() {
        fs::copy(&path, log.dir.path().join(path.file_name().unwrap())).unwrap();
    }
    log.store.purge(id(1, 150)).await.unwrap();
    // The vote ends the batch of the purge, unless a check is due first.
    let vote = Vote::new(1, 1);
    drop(tokio::time::timeout(Duration::from_millis(200), log.store.save_vote(&vote)).await);
    let flushed = log.submit(entries(200..400, 100)).await.unwrap();
    log.wait_until_stalled();
    assert_eq!(log.segments(), before);
    assert_eq!(fs::read_dir(log.dir.path()).unwrap().count(), before.len());

    fs::remove_dir_all(log.dir.path()).unwrap();
    fs::rename(moved, log.dir.path()).unwrap();
    flushed.await.unwrap().unwrap();
    wait_until("the purged segments are deleted", || log.segments()[0] > before[2]);
    assert_eq!(log.reopen().await.all().await, entries(151..400, 100));
}

#[tokio::test]
async fn log_resumes_when_its_files_return_in_new_directory() {
    let mut log = TestLog::new(small()).await;
    let aside = tempfile::tempdir().unwrap();
    let moved = log.move_into(&aside);
    let flushed = log.submit(entries(0..200, 100)).await.unwrap();
    log.wait_until_stalled();
    fs::create_dir(log.dir.path()).unwrap();
    for entry in fs::read_dir(moved).unwrap().map(Result::unwrap) {
        fs::rename(entry.path(), log.dir.path().join(entry.file_name())).unwrap();
    }
    flushed.await.unwrap().unwrap();
    assert_eq!(log.reopen().await.all().await, entries(0..200, 100));
}

#[tokio::test]
async fn shutdown_acknowledges_nothing_after_directory_is_deleted() {
    let mut log = TestLog::new(small()).await;
    let aside = tempfile::tempdir().unwrap();
    log.move_into(&aside);
    let flushed = log.submit(entries(0..200, 100)).await.unwrap();
    log.wait_until_stalled();
    drop(aside);
    log.handle.shutdown();
    assert!(flushed.await.unwrap().is_err());
    assert!(!log.dir.path().exists());
}

#[tokio::test]
async fn log_continues_without_preallocated_file_or_purged_segment() {
    let mut log = TestLog::new(small()).await;
    log.append(entries(0..100, 100)).await.unwrap();
    let spare = log.dir.path().join(format!("{:08}.tmp", log.segments().last().unwrap() + 1));
    wait_until("the next file is preallocated", || fs::remove_file(&spare).is_ok());
    fs::remove_file(segment::list(log.dir.path()).unwrap().remove(0).1).unwrap();
    log.store.purge(id(1, 90)).await.unwrap();
    log.append(entries(100..300, 100)).await.unwrap();
    assert_eq!(log.reopen().await.all().await, entries(91..300, 100));
}

#[tokio::test]
async fn rollovers_and_purges_are_not_mistaken_for_missing_segment() {
    let mut log = TestLog::new(small()).await;
    let handle = log.handle.clone();
    let check = async {
        let end = Instant::now() + Duration::from_millis(1200);
        while Instant::now() < end {
            assert!(!handle.is_missing().await);
        }
    };
    let write = async {
        for start in (0..).step_by(40) {
            log.append(entries(start..start + 40, 100)).await.unwrap();
            log.store.purge(id(1, start + 39)).await.unwrap();
        }
    };
    tokio::select! {
        () = check => {}
        () = write => {}
    }
    assert!(log.segments().last() > Some(&1));
}
