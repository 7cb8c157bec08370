package backuprepo

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/backup/api"
)

func having(streams ...string) api.Manifest {
	var m api.Manifest
	for _, name := range streams {
		m.Streams = append(m.Streams, api.Stream{Name: name})
	}
	return m
}

func leavingOut(m api.Manifest, entries ...string) api.Manifest {
	m.LeftOut = entries
	return m
}

func lacking(m api.Manifest, text string) api.Manifest {
	m.LeftOutOther = []string{text}
	return m
}

func TestEachStreamIsFoundInTheNewestBackupThatHasIt(t *testing.T) {
	const unmoved = "the JetStream streams that a node has yet to move into the cluster (streams_not_moved)"
	noStreams := lacking(having(), "all JetStream streams: no response")
	olderB := []api.OlderStream{{Name: "B", AsOf: at(0)}}

	for name, c := range map[string]struct {
		backups []api.Manifest // backup i is taken at(i)
		want    api.StreamAges
	}{
		"deleted":           {[]api.Manifest{having("A", "B"), having("A")}, api.StreamAges{AsOf: at(1)}},
		"left out":          {[]api.Manifest{having("A", "B", "deleted"), leavingOut(having("A"), "B")}, api.StreamAges{AsOf: at(1), Older: olderB}},
		"with a remark":     {[]api.Manifest{having("B"), leavingOut(having(), "B (its files cannot be loaded)")}, api.StreamAges{AsOf: at(1), Older: olderB}},
		"left out twice":    {[]api.Manifest{having("B"), noStreams, leavingOut(having(), "B")}, api.StreamAges{AsOf: at(2), Older: olderB}},
		"created again":     {[]api.Manifest{having("B"), having(), leavingOut(having(), "B")}, api.StreamAges{AsOf: at(2), Missing: []string{"B"}}},
		"never saved":       {[]api.Manifest{leavingOut(having(), "B")}, api.StreamAges{AsOf: at(0), Missing: []string{"B"}}},
		"only a consumer":   {[]api.Manifest{having("B"), leavingOut(having("B"), "B (only its consumer c)")}, api.StreamAges{AsOf: at(1)}},
		"all left out":      {[]api.Manifest{having("A", "deleted"), having("A"), noStreams}, api.StreamAges{AsOf: at(1)}},
		"always left out":   {[]api.Manifest{noStreams, noStreams}, api.StreamAges{}},
		"not moved yet":     {[]api.Manifest{having("A", "B"), lacking(having("A"), unmoved)}, api.StreamAges{AsOf: at(1), Older: olderB}},
		"moved and deleted": {[]api.Manifest{having("A", "B"), lacking(having("A"), unmoved), lacking(having(), unmoved)}, api.StreamAges{AsOf: at(2), Older: olderB}},
	} {
		search := NewStreamSearch()
		for i := len(c.backups) - 1; i >= 0 && !search.Done(); i-- {
			m := c.backups[i]
			m.Taken = at(i)
			search.Take(&m)
		}
		require.Equal(t, &c.want, search.Ages(), name)
	}
}
