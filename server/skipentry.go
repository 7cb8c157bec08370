package server

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"nekoq/configs"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
)

// LogEntry describes an entry of a stopped node's Raft log.
type LogEntry struct {
	NodeID  string `json:"node_id"`
	Index   uint64 `json:"index"`
	Term    uint64 `json:"term"`
	Bytes   int    `json:"bytes"`
	SHA256  string `json:"sha256"`
	File    string `json:"file"` // where the entry is saved when it is skipped
	Skipped bool   `json:"skipped"`
	// Commands has a line for each command: its kind, size, actor and time.
	Commands []string `json:"commands"`
}

// SkipEntry makes a stopped node skip an entry of its log, if confirm agrees. The node applies an
// audit record in its place. Every node that has the entry needs the same.
func SkipEntry(cfg configs.Config, log io.Writer, index uint64, confirm func(*LogEntry) bool) (*LogEntry, error) {
	s, err := stoppedNode(cfg, log)
	if err != nil {
		return nil, err
	}

	var out *LogEntry
	err = s.withState(func(m *state.Machine) error {
		var e *raftnode.PendingEntry
		err := s.withLog(m, func(n *raftnode.Node) (err error) {
			e, err = n.Pending(index)
			return err
		})
		if err != nil {
			return err
		}

		if out = describeEntry(cfg.Node.ID, e); e.Skipped {
			return nil
		}
		if !e.Fatal {
			err = s.requireFailure(index)
		}
		if err != nil || !confirm(out) {
			return err
		}
		out.Skipped = true
		return s.withLog(m, func(n *raftnode.Node) error { return n.Skip(e) })
	})
	return out, err
}

// requireFailure checks on a copy of the state that the entry is the first one that cannot be applied.
// The state file lags behind the log, so an entry that it lacks may have been acknowledged.
func (s *stopped) requireFailure(index uint64) error {
	defer s.removeCopy()
	quiet := &stopped{s.cfg, slog.New(slog.DiscardHandler)}
	err := quiet.withCopy(func(m *state.Machine) error {
		return quiet.withLog(m, func(n *raftnode.Node) error { return n.ReplayTo(index) })
	})

	if failed, ok := errors.AsType[*state.EntryError](err); ok && failed.Index == index {
		return nil
	}
	if err != nil {
		return err
	}
	return errs.New(errs.FailedPrecond, "entry %d can be applied here, so it may have been acknowledged and is not skipped. "+
		"Check the index in the node's log. If the node runs out of memory, give it more, or start it twice so that it records the entry", index)
}

func describeEntry(node string, e *raftnode.PendingEntry) *LogEntry {
	out := &LogEntry{
		NodeID: node, Index: e.Index, Term: e.Term, Bytes: len(e.Data), SHA256: fmt.Sprintf("%x", sha256.Sum256(e.Data)),
		File: e.File, Skipped: e.Skipped,
	}

	reg := newRegistry(services)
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
