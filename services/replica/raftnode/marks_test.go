package raftnode

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func markAt(second int64, index uint64) mark { return mark{time.Unix(second, 0), index} }

func TestMarksKeepWhatCanStillBeReached(t *testing.T) {
	list := marks{markAt(10, 100), markAt(20, 200), markAt(30, 300)}
	for name, c := range map[string]struct {
		added   mark
		applied uint64
		want    marks
	}{
		"newer":                  {markAt(40, 400), 0, marks{list[0], list[1], list[2], markAt(40, 400)}},
		"idle cluster":           {markAt(40, 300), 300, marks{markAt(40, 300)}},
		"late response":          {markAt(25, 250), 0, marks{list[0], list[1], markAt(25, 250), list[2]}},
		"implied by another":     {markAt(15, 200), 0, list},
		"implies others":         {markAt(35, 150), 0, marks{list[0], markAt(35, 150)}},
		"state has passed a few": {markAt(40, 400), 250, marks{list[1], list[2], markAt(40, 400)}},
	} {
		require.Equal(t, c.want, list.with(c.added, c.applied), name)
	}

	for index, want := range map[uint64]int{99: -1, 100: 0, 299: 1, 1000: 2} {
		require.Equal(t, want, list.reachedBy(index), "index %d", index)
	}
}

func TestMarksOfAStuckStateAreBounded(t *testing.T) {
	var list marks
	for i := range int64(2 * maxMarks) {
		list = list.with(markAt(i, uint64(i)), 0)
	}

	require.Len(t, list, maxMarks)
	require.Equal(t, markAt(0, 0), list[0])
	require.Equal(t, markAt(2*maxMarks-1, 2*maxMarks-1), list[maxMarks-1])
}
