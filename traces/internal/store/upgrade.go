package store

import (
	"context"
	"slices"

	"nekoq/internal/wake"
	"nekoq/services/disk"
)

// upgradeIndexes rebuilds the indexes that have no attribute filters in the background, the newest first.
// A search that comes earlier rebuilds those that it needs, within its limit of work.
func (s *Store) upgradeIndexes() {
	for _, st := range s.streams() {
		var outdated []segmentView
		s.mu.Lock()
		for _, seg := range slices.Backward(st.segments) {
			outdated = append(outdated, segmentView{*seg, seg})
		}
		s.mu.Unlock()

		outdated = slices.DeleteFunc(outdated, func(seg segmentView) bool { return !lacksFilters(seg.indexPath()) })
		s.background.Go(func() {
			for i := range outdated {
				if wake.IsClosed(s.closing) {
					return
				}
				s.warn("cannot index the attributes of spans or logs", s.upgradeIndex(st, &outdated[i]))
			}
		})
	}
}

func (s *Store) upgradeIndex(st *stream, seg *segmentView) error {
	release, err := s.cfg.Disk.Claim(writerName, disk.Expendable, seg.indexBytes+min(seg.size, maxFilterBytes))
	if err != nil {
		return err
	}
	defer s.trim()
	defer release()

	q := s.newScan(context.Background(), st)
	defer q.close()
	q.filters(seg)
	return q.err
}
