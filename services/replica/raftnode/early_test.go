package raftnode

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestEarlyResponseIsUsedOnlyForMatchingRequest(t *testing.T) {
	entry := &raft.Log{Index: 8, Term: 2}
	for name, c := range map[string]struct {
		change   func(req *raft.AppendEntriesRequest)
		rejected bool
		err      error
		answered bool
	}{
		"the same message":   {answered: true},
		"more entries":       {answered: true, change: func(r *raft.AppendEntriesRequest) { r.Entries = append(r.Entries, &raft.Log{Index: 9, Term: 2}) }},
		"no entries":         {change: func(r *raft.AppendEntriesRequest) { r.Entries = nil }},
		"another term":       {change: func(r *raft.AppendEntriesRequest) { r.Term++ }},
		"an earlier start":   {change: func(r *raft.AppendEntriesRequest) { r.PrevLogEntry-- }},
		"a newer commit":     {change: func(r *raft.AppendEntriesRequest) { r.LeaderCommitIndex++ }},
		"it was rejected":    {rejected: true},
		"it was not carried": {err: errors.New("broken pipe")},
	} {
		t.Run(name, func(t *testing.T) {
			var sent []raft.ServerID
			e := newEarlySends()
			e.run = func(f func()) { f() }
			e.send = func(id raft.ServerID, _ raft.ServerAddress, _ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
				sent, resp.Success = append(sent, id), !c.rejected
				return c.err
			}
			e.noteAccepted(raft.Server{ID: "current"}, &raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 7, Term: 2}}})
			e.noteAccepted(raft.Server{ID: "lagging"}, &raft.AppendEntriesRequest{PrevLogEntry: 6, PrevLogTerm: 2})
			e.noteAccepted(raft.Server{ID: "of an earlier term"}, &raft.AppendEntriesRequest{PrevLogEntry: 7, PrevLogTerm: 1})
			e.start(entry)
			require.Equal(t, []raft.ServerID{"current"}, sent)

			req := raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 7, PrevLogTerm: 2, LeaderCommitIndex: 7, Entries: []*raft.Log{entry}}
			if c.change != nil {
				c.change(&req)
			}
			var resp raft.AppendEntriesResponse
			require.Equal(t, c.answered, e.takeResponse("current", &req, &resp))
			require.Equal(t, c.answered, resp.Success)
			if c.answered {
				require.Equal(t, []*raft.Log{entry}, req.Entries, "raft must count only the entry that was sent")
			}
			require.False(t, e.takeResponse("current", &req, &resp), "a response is used once")
		})
	}
}
