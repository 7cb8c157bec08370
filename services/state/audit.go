package state

import (
	"fmt"

	"nekoq/services/command"
)

// Note describes one change for the audit log. Appliers record a Note for each change that operators may
// need to trace, such as the deletion of a key. Kind and Name identify the resource as in access rules,
// for example "key" and "app/db".
type Note struct {
	Kind   string
	Name   []byte
	Action string // Created, Changed, Deleted, or a custom verb such as "purge"
	Detail string // a short description, without secrets
	By     string // overrides the command's actor
	// Before and After are the old and the new value, or nil if there is none. The audit log stores only
	// their hashes.
	Before, After []byte
}

// Common values of Note.Action.
const (
	Created = "create"
	Changed = "change"
	Deleted = "delete"
)

// SetAction returns the action of an upsert: Changed if the resource existed, and Created otherwise.
func SetAction(existed bool) string {
	if existed {
		return Changed
	}
	return Created
}

// Auditor writes a command's notes to the audit log. It runs as part of the command, so it must follow
// the rules for appliers. It must not retain its arguments.
type Auditor func(tx *Tx, cmd *command.Command, notes []Note)

// Audit modes of a command kind.
const (
	auditUndeclared byte = iota // treated as audited
	audited
	unaudited
)

// Audit registers the auditor. It panics if there already is one.
func (r *Registry) Audit(a Auditor) {
	if r.auditor != nil {
		panic("state: an auditor is already registered")
	}
	r.auditor = a
}

// HasAuditor reports whether an auditor is registered.
func (r *Registry) HasAuditor() bool { return r.auditor != nil }

// Audited declares that the given registered kinds are audited. Their appliers call Tx.Note. A command
// that changes the state without a note gets a generic audit record with the name of its kind.
func (r *Registry) Audited(kinds ...command.Kind) { r.declareAudit(audited, kinds) }

// AuditedAs is Audited for kinds whose notes can be derived from the payload. describe runs before the
// applier and calls Tx.Note. Its notes are discarded if the command changes nothing.
func (r *Registry) AuditedAs(describe func(tx *Tx, cmd *command.Command), kinds ...command.Kind) {
	r.declareAudit(audited, kinds)
	for _, k := range kinds {
		r.kinds[k].describe = describe
	}
}

// Unaudited declares that the given registered kinds need no audit record, and requires a reason. Notes
// that their appliers record explicitly are still stored.
func (r *Registry) Unaudited(reason string, kinds ...command.Kind) {
	if reason == "" {
		panic("state: Unaudited needs a reason")
	}
	r.declareAudit(unaudited, kinds)
}

func (r *Registry) declareAudit(mode byte, kinds []command.Kind) {
	for _, k := range kinds {
		h := r.kinds[k]
		if h == nil || h.audit != auditUndeclared {
			panic(fmt.Sprintf("state: kind %#x has no handler, or its auditing is declared twice", k))
		}
		h.audit = mode
	}
}

// IsAudited reports whether k is audited, and whether that was declared explicitly.
func (r *Registry) IsAudited(k command.Kind) (enabled, declared bool) {
	h := r.kinds[k]
	return h.audit != unaudited, h.audit != auditUndeclared
}

// Quiet declares that the given registered kinds do not advance the store revision. It is for the store's
// internal housekeeping.
func (r *Registry) Quiet(kinds ...command.Kind) {
	for _, k := range kinds {
		r.kinds[k].quiet = true
	}
}

// Note records a change for the audit log. The slices in n must not be modified until the applier
// returns. An empty Note declares that the change needs no audit record.
func (tx *Tx) Note(n Note) {
	if tx.m.reg.auditor != nil {
		tx.notes = append(tx.notes, n)
	}
}

// maxRetainedNotes is the largest capacity of Tx.notes that is reused by the next command.
const maxRetainedNotes = 1024

// applyAndAudit runs the applier of cmd and, if it changed the state, passes its notes to the auditor.
func (tx *Tx) applyAndAudit(h *kind, cmd *command.Command) ([]byte, error) {
	if h.describe != nil && tx.m.reg.auditor != nil {
		h.describe(tx, cmd)
	}
	tx.meter.start = tx.meter.total
	data, err := h.apply(tx, cmd)

	changed := err == nil && tx.wrote
	if changed && h.audit != unaudited && len(tx.notes) == 0 {
		tx.Note(Note{Kind: "system", Name: []byte(h.name), Action: Changed})
	}
	if len(tx.notes) == 0 {
		return data, err
	}
	if changed {
		tx.m.reg.auditor(tx, cmd, tx.notes)
	}
	clear(tx.notes)
	if tx.notes = tx.notes[:0]; cap(tx.notes) > maxRetainedNotes {
		tx.notes = nil
	}
	return data, err
}
