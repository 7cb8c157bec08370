package state

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWritesAfterAnUndoKeepAnOverwrittenRow(t *testing.T) {
	for next, want := range map[string]map[string]string{
		"a": {"a": "next"},
		"b": {"a": "second", "b": "next"},
	} {
		o := newOverlay(1)
		o.put(0, []byte("a"), []byte("first"))
		o.put(0, []byte("a"), []byte("second"))
		o.resetJournal()

		o.put(0, []byte("b"), []byte("undone"))
		o.rewind(0)
		o.put(0, []byte(next), []byte("next"))

		got := map[string]string{}
		for r := range o.publish()[0].scan {
			got[string(r.key)] = string(r.value)
		}
		require.Equal(t, want, got)
	}
}
