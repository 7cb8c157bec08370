package raftnode

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// A lagging follower rejects every hint. Retries back off regardless of new commits, and stop when this
// node loses leadership or the follower is removed.
func TestRejectedHintsBackOff(t *testing.T) {
	for name, end := range map[string]func(leads *atomic.Bool, members *atomic.Pointer[[]raft.Server]){
		"leadership lost": func(leads *atomic.Bool, _ *atomic.Pointer[[]raft.Server]) { leads.Store(false) },
		"removed": func(_ *atomic.Bool, members *atomic.Pointer[[]raft.Server]) {
			members.Store(&[]raft.Server{{ID: "a", Address: "a"}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var (
					sent, running atomic.Int64
					leads         atomic.Bool
					members       atomic.Pointer[[]raft.Server]
				)
				leads.Store(true)
				members.Store(&[]raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}})
				h := newHints(t.Context(), func(f func()) {
					running.Add(1)
					go func() { defer running.Add(-1); f() }()
				}, "a")
				h.servers = func() []raft.Server { return *members.Load() }
				h.leads = func(uint64) bool { return leads.Load() }
				h.send = func(raft.Server, hint) bool {
					time.Sleep(10 * time.Microsecond) // of the bubble: a round trip
					sent.Add(1)
					return false
				}
				for i := range uint64(50_000) { // five seconds of commits
					h.announceCommit(i+1, 3)
					time.Sleep(100 * time.Microsecond)
				}
				require.Less(t, sent.Load(), int64(20))
				require.Equal(t, int64(1), running.Load())
				end(&leads, &members)
				time.Sleep(2 * maxHintBackoff)
				synctest.Wait()
				require.Zero(t, running.Load(), "it goes on telling")
				require.Less(t, sent.Load(), int64(22))
			})
		})
	}
}

func TestHintsAreHeldWhileEntriesFollowClosely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hinted := make(chan uint64, 200)
		h := newHints(t.Context(), func(f func()) { go f() }, "a")
		h.servers = func() []raft.Server { return []raft.Server{{ID: "a"}, {ID: "b"}} }
		h.leads = func(uint64) bool { return true }
		h.send = func(_ raft.Server, x hint) bool {
			hinted <- x.index
			return true
		}
		write := func(index uint64) {
			h.noteProposal()
			time.Sleep(time.Millisecond)
			h.announceCommit(index, 1)
			synctest.Wait()
		}
		requireSent := func(why string, want ...uint64) {
			t.Helper()
			synctest.Wait()
			var sent []uint64
			for len(hinted) > 0 {
				sent = append(sent, <-hinted)
			}
			require.Equal(t, want, sent, why)
		}

		write(1)
		requireSent("a single write is announced at once", 1)
		for index := range uint64(100) {
			write(2 + index)
		}
		requireSent("each entry carries the commit of the one before")
		time.Sleep(hintHold)
		requireSent("the last commit is announced", 101)

		write(102)
		requireSent("after a pause", 102)
		write(103)
		h.release(0)
		requireSent("a follower waits for a forwarded command", 103)
		h.release(104)
		write(104)
		requireSent("a follower's read waits for an entry that the leader has not applied yet", 104)
		write(105)
		requireSent("nobody waits any more")
	})
}
