package custody

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
	"github.com/stretchr/testify/require"
)

func TestCountDamaged(t *testing.T) {
	type state = server.StreamState
	before := state{FirstSeq: 1, LastSeq: 5, Msgs: 5}
	for name, c := range map[string]struct {
		saved   []uint64
		after   state
		damaged int
	}{
		"whole":                       {[]uint64{1, 2, 3, 4, 5}, before, 0},
		"one is skipped":              {[]uint64{1, 2, 4, 5}, before, 1},
		"removed meanwhile":           {[]uint64{2, 4, 5}, state{FirstSeq: 2, LastSeq: 7, Msgs: 5, NumDeleted: 1, Deleted: []uint64{3}}, 0},
		"purged meanwhile":            {[]uint64{1}, state{FirstSeq: 6, LastSeq: 5}, 0},
		"skipped in a busy stream":    {[]uint64{1, 2, 4, 5}, state{FirstSeq: 2, LastSeq: 7, Msgs: 5, NumDeleted: 1, Deleted: []uint64{4}}, 1},
		"removed, without the list":   {[]uint64{1, 2, 4, 5}, state{FirstSeq: 1, LastSeq: 6, Msgs: 5, NumDeleted: 1}, 0},
		"skipped, without the list":   {[]uint64{1, 4, 5}, state{FirstSeq: 1, LastSeq: 6, Msgs: 5, NumDeleted: 1}, 1},
		"the end was cut off":         {[]uint64{1, 2, 3, 4, 5}, state{FirstSeq: 1, LastSeq: 5, Msgs: 5, Lost: &server.LostStreamData{Msgs: []uint64{6, 7}}}, 2},
		"fetched again after the cut": {[]uint64{1, 2, 3, 4, 5}, state{FirstSeq: 1, LastSeq: 6, Msgs: 6, Lost: &server.LostStreamData{Msgs: []uint64{5, 6}}}, 0},
	} {
		var saved avl.SequenceSet
		for _, sequence := range c.saved {
			saved.Insert(sequence)
		}
		require.Equal(t, c.damaged, countDamaged(&before, &c.after, &saved), name)
	}
}
