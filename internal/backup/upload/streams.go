package upload

import (
	"slices"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

// searchStreams finds the streams of a restore from the last of bases, and the index of the oldest backup that it
// needs. It returns no ages while a manifest that matters has not been read.
func (s *survey) searchStreams(bases []backuprepo.Base) (ages *api.StreamAges, oldest int) {
	search := backuprepo.NewStreamSearch()
	oldest = len(bases) - 1
	for i, b := range slices.Backward(bases) {
		m := s.manifests[b.Name()]
		if m == nil {
			return nil, 0
		}
		if search.Take(m) {
			oldest = i
		}
		if search.Done() {
			break
		}
	}
	return search.Ages(), oldest
}
