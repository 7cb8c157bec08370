package table

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRevise(t *testing.T) {
	for name, c := range map[string]struct {
		old, result uint8
		superseded  bool
		want        Entry
	}{
		"a late success":            {TimedOut, Succeeded, false, Entry{Outcome: Succeeded, Output: "new", Reason: "new"}},
		"of an earlier attempt":     {Failed, Succeeded, true, Entry{Outcome: Succeeded, Output: "new", Reason: "new"}},
		"a late failure":            {Lost, Failed, false, Entry{Outcome: Failed, Output: "new", Reason: "new"}},
		"an earlier failure":        {TimedOut, Failed, true, Entry{Outcome: TimedOut, Output: "old", Reason: "old"}},
		"some hosts remain silent":  {Failed, Lost, false, Entry{Outcome: Failed, Output: "new", Reason: "new"}},
		"the timeout was the cause": {TimedOut, Lost, false, Entry{Outcome: TimedOut, Output: "new", Reason: "old"}},
		"a killed run":              {Killed, Succeeded, false, Entry{Outcome: Killed, Output: "new", Reason: "old"}},
		"a success stays":           {Succeeded, Failed, false, Entry{Outcome: Succeeded, Output: "old", Reason: "old"}},
		"the command is gone":       {Failed, Skipped, false, Entry{Outcome: Failed, Output: "old", Reason: "old"}},
	} {
		old := Entry{Outcome: c.old, Output: "old", Reason: "old"}
		require.Equal(t, c.want, revise(old, &Result{Outcome: c.result, Output: "new", Reason: "new"}, c.superseded), name)
	}
}
