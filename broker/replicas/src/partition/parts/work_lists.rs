//! Records which of the shard's work lists contain a partition, so that none contains it twice.

/// A list of partitions that a shard keeps.
#[derive(Clone, Copy)]
pub(crate) enum WorkList {
    /// The queued batches will be written at the end of this event loop iteration.
    Write,
    /// The next periodic flush includes the partition.
    Flush,
    /// It waits for other busy logs, to be synced together with them.
    SegmentSync,
    /// Its newest bytes will be written ahead of its flush.
    EarlyWrite,
    /// It waits for the flush that frees its space in the journal.
    Writeback,
    /// The partition counts against the open-file limit.
    OpenFiles,
}

/// The set of lists that contain a partition. A shard adds it to a list only if [`Self::insert`] says so.
#[derive(Default)]
pub(crate) struct WorkLists(u8);

impl WorkLists {
    /// Returns whether the caller must add the partition to `list`, because it was not in it.
    pub(crate) fn insert(&mut self, list: WorkList) -> bool {
        let is_new = !self.contains(list);
        self.0 |= 1 << list as u8;
        is_new
    }

    pub(crate) fn remove(&mut self, list: WorkList) {
        self.0 &= !(1 << list as u8);
    }

    pub(in crate::partition) fn contains(&self, list: WorkList) -> bool {
        self.0 & (1 << list as u8) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_enters_each_list_once_until_it_is_removed() {
        let mut lists = WorkLists::default();
        assert!(lists.insert(WorkList::Flush) && lists.insert(WorkList::Write));
        assert!(!lists.insert(WorkList::Flush));
        lists.remove(WorkList::Flush);
        assert!(lists.insert(WorkList::Flush) && !lists.insert(WorkList::Write));
    }
}
