// Package table is the replicated part of the audit log.
//
// # Storage
//
// The state machine calls appendNotes within each command that has noted a change, so a change and its
// entry (a Line) are written atomically. Lines are stored in blocks of about 1 KiB. Each line is
// compressed against the earlier lines of its block, so most take 30 to 60 bytes. A block begins with the
// SHA-256 of the previous block, so an old line cannot be altered without rewriting all later blocks.
//
// The newest block grows in place. Its existing bytes never change, so a view that holds a shorter slice
// of it stays consistent.
//
// Appliers are pure: they depend only on the transaction, the command and constants, and they finish all
// checks before they write. Only package audit imports this package.
package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/state"
)

// The tables.
const (
	Blocks state.TableID = 0x38 // number of its first line, 8 bytes → block
	Meta   state.TableID = 0x39 // "settings" → Settings; "first" → ChainStart
)

// The command kinds. None of them advances the store revision.
const (
	KindSettings command.Kind = 0x0600 // Settings
	KindTrim     command.Kind = 0x0601 // Trim → Trimmed
	KindSeen     command.Kind = 0x0602 // RequestBatch
)

// Register declares the tables and appliers, and installs the state machine's audit hook.
func Register(reg *state.Registry) {
	reg.Table(Blocks, "audit_blocks")
	reg.Table(Meta, "audit_meta")
	reg.AddIndex(indexTail, []state.TableID{Meta}, func() state.Index { return &tail{} })
	reg.Audit(appendNotes)
	reg.OnRestored(skipLines)

	reg.Handle(KindSettings, "audit_settings", 1, statetable.WithCommand(applySettings))
	reg.Handle(KindTrim, "audit_trim", 1, statetable.Decoded(applyTrim))
	reg.Handle(KindSeen, "audit_seen", 1, statetable.Decoded(applyRequests))
	reg.Audited(KindSettings)
	reg.Unaudited("trimming only enforces the retention limits", KindTrim)
	reg.Unaudited("the payload consists of audit records", KindSeen)
	reg.Quiet(KindSettings, KindTrim, KindSeen)
	reg.Periodic(KindTrim)
	reg.AfterHandover(KindSeen)
	reg.Essential(KindTrim, KindSettings)
}
