package offline

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"nekoq/internal/backup/recovery"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// SkipEntry marks the log entry at index as skipped, if it cannot be applied and confirm returns true.
func (n *Node) SkipEntry(index uint64, confirm func(*recovery.LogEntry) bool) (*recovery.LogEntry, error) {
	var out *recovery.LogEntry
	err := n.withState(func(m *state.Machine) error {
		var e *raftnode.PendingEntry
		err := n.withLog(m, func(r *raftnode.Node) (err error) {
			e, err = r.Pending(index)
			return err
		})
		if err != nil {
			return err
		}

		out = n.describeEntry(e)
		if e.Skipped {
			return nil
		}
		if !e.Fatal {
			err = n.requireFailure(index)
		}
		if err != nil || !confirm(out) {
			return err
		}
		out.Skipped = true
		return n.withLog(m, func(r *raftnode.Node) error { return r.Skip(e) })
	})
	return out, err
}

// requireFailure checks on a copy of the state that the entry is the first one that cannot be applied.
// The state file lags behind the log, so an entry that it lacks may have been acknowledged.
func (n *Node) requireFailure(index uint64) error {
	defer n.removeCopy()
	quiet := *n
	quiet.log = slog.New(slog.DiscardHandler)
	err := quiet.withCopy(func(m *state.Machine) error {
		return quiet.withLog(m, func(r *raftnode.Node) error { return r.ReplayTo(index) })
	})

	if failed, ok := errors.AsType[*state.EntryError](err); ok && failed.Index == index {
		return nil
	}
	if err != nil {
		return err
	}
	return errs.New(errs.FailedPrecond, "entry %d can be applied here, so it may have been acknowledged and is not skipped. "+
		"Check the index in the node's log. If the node runs out of memory, give it more, "+
		"or start it twice so that it records the entry", index)
}

func (n *Node) describeEntry(e *raftnode.PendingEntry) *recovery.LogEntry {
	out := &recovery.LogEntry{
		NodeID: n.cfg.Node.ID, Index: e.Index, Term: e.Term, Bytes: len(e.Data), SHA256: fmt.Sprintf("%x", sha256.Sum256(e.Data)),
		File: e.File, Skipped: e.Skipped,
	}

	reg := n.newRegistry()
	err := command.ParseBatch(e.Data, func(c *command.Command) error {
		at := time.Unix(0, c.Time).UTC().Format(time.RFC3339)
		out.Commands = append(out.Commands, fmt.Sprintf("%s, %d bytes, by %q at %s", reg.CommandName(c), len(c.Payload), c.Actor, at))
		return nil
	})
	if err != nil {
		out.Commands = []string{err.Error()}
	}
	return out
}
