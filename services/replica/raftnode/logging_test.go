package raftnode

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
)

// Hints often come before the entry that they name, and raft warns of each.
func TestEarlyHintsLogNoWarning(t *testing.T) {
	var out bytes.Buffer
	log := &hclogger{log: slog.New(slog.NewTextHandler(&out, nil))}
	log.Warn(missingPrevLogMessage, "previous-index", 7, "last-index", 6)
	log.Warn("failed to contact", "server-id", "n2")
	if got := out.String(); strings.Contains(got, missingPrevLogMessage) || !strings.Contains(got, "failed to contact") {
		t.Error(got)
	}
}
