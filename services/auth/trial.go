package auth

import "sync/atomic"

// Trial lets a caller who may read a resource try a change of it. Whoever sets it on a Principal must discard the
// writes, and must not return what only a writer may see.
type Trial struct{ exceeded atomic.Bool }

// Covers reports whether the permission to read r may stand in for the action. It is false for a nil Trial, and for
// secrets, whose administrators may confirm a guess.
func (t *Trial) Covers(a Action, r Resource) bool {
	changes := a != Read && a != Watch
	return t != nil && changes && r.Kind != "secret"
}

// Exceed records that the caller lacks a permission for what it tries.
func (t *Trial) Exceed() { t.exceeded.Store(true) }

// IsExceeded reports whether Exceed was called. It is false for a nil Trial.
func (t *Trial) IsExceeded() bool { return t != nil && t.exceeded.Load() }
