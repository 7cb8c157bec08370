// Package statetable reads the commands and rows of the replicated state as records.
package statetable

import (
	"bytes"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Decoded returns an applier that passes the payload of its command to apply.
func Decoded[T any, P record.Pointer[T]](apply func(*state.Tx, T) ([]byte, error)) state.Applier {
	return WithCommand[T, P](func(tx *state.Tx, _ *command.Command, payload T) ([]byte, error) { return apply(tx, payload) })
}

// WithCommand is Decoded for an applier that also needs the command.
func WithCommand[T any, P record.Pointer[T]](apply func(*state.Tx, *command.Command, T) ([]byte, error)) state.Applier {
	return func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		payload, err := record.Decode[T, P](cmd.Payload)
		if err != nil {
			return nil, err
		}
		return apply(tx, cmd, payload)
	}
}

// Read returns a row, or the zero value and false if it is missing or corrupt.
func Read[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte) (row T, ok bool, err error) {
	stored, ok := r.Get(t, key)
	if !ok {
		return row, false, nil
	}
	row, err = record.Decode[T, P](stored)
	return row, err == nil, err
}

// Get returns a row, or nil if it does not exist.
func Get[T any, P record.Pointer[T]](r state.Reader, t state.TableID, key []byte) (*T, error) {
	stored, ok := r.Get(t, key)
	if !ok {
		return nil, nil
	}
	row, err := record.Decode[T, P](stored)
	return &row, err
}

// Scan calls fn for the rows from start up to end, until it returns false or a row is corrupt.
func Scan[T any, P record.Pointer[T]](r state.Reader, t state.TableID, start, end []byte, fn func(key []byte, row T) bool) (err error) {
	r.Scan(t, start, end, func(key, stored []byte) bool {
		var row T
		row, err = record.Decode[T, P](stored)
		return err == nil && fn(key, row)
	})
	return err
}

// Each calls fn for all rows from start up to end, until a row is corrupt.
func Each[T any, P record.Pointer[T]](r state.Reader, t state.TableID, start, end []byte, fn func(row *T)) error {
	return Scan[T, P](r, t, start, end, func(_ []byte, row T) bool {
		fn(&row)
		return true
	})
}

// Count returns the number of rows from start up to end.
func Count(r state.Reader, t state.TableID, start, end []byte) (n int) {
	r.Scan(t, start, end, func(_, _ []byte) bool {
		n++
		return true
	})
	return n
}

// Any reports whether there is a row from start up to end.
func Any(r state.Reader, t state.TableID, start, end []byte) (found bool) {
	r.Scan(t, start, end, func(_, _ []byte) bool {
		found = true
		return false
	})
	return found
}

// Keys returns the keys from start up to end, each converted by decode.
func Keys[K any](r state.Reader, t state.TableID, start, end []byte, decode func(key []byte) K) (keys []K) {
	r.Scan(t, start, end, func(key, _ []byte) bool {
		keys = append(keys, decode(key))
		return true
	})
	return keys
}

// DeleteRange deletes the rows from start up to end.
func DeleteRange(tx *state.Tx, t state.TableID, start, end []byte) {
	tx.Scan(t, start, end, func(key, _ []byte) bool {
		tx.DeleteFound(t, bytes.Clone(key))
		return true
	})
}

// OnClockBack calls rewind for each row of a bounded table when the replicated time goes back from from to
// now, and stores what it changes. A clock that has lost its date must not end any lifetime, and is ignored.
func OnClockBack[T any, P record.Pointer[T]](reg *state.Registry, t state.TableID, rewind func(row *T, from, now int64)) {
	const earliest = 1_767_225_600e9 // 2026, which precedes this code
	reg.OnClockBack(func(tx *state.Tx, from int64) {
		if tx.Time() >= earliest {
			Rewrite[T, P](tx, t, func(row *T) { rewind(row, from, tx.Time()) })
		}
	})
}

// OnClockStep is OnClockBack for large steps forward too.
func OnClockStep[T any, P record.Pointer[T]](reg *state.Registry, t state.TableID, follow func(row *T, from, now int64)) {
	OnClockBack[T, P](reg, t, follow)
	reg.OnClockForward(func(tx *state.Tx, from int64) {
		Rewrite[T, P](tx, t, func(row *T) { follow(row, from, tx.Time()) })
	})
}

// Rewound is how far large steps have taken the clock back since a row got its expiry; negative for forward.
type Rewound int64

// Fields encodes it, as the last field of a row.
func (r *Rewound) Fields(c *record.Codec) {
	if c.Since(clusterversion.ClockSteps, *r != 0) {
		record.Int(c, r)
	}
}

// Follow records a step, and returns how far the expiry moves. It goes back with the clock, unless that only
// undoes a step forward. It gets its date again once the clock returns all the way; less may be downtime.
func (r *Rewound) Follow(from, now int64) time.Duration {
	before := *r
	step := Rewound(now - from)
	if step < -Rewound(state.LargeStep) || step >= max(before, 0) { // the return from a small step would go unnoticed
		*r -= step
	}
	return time.Duration(max(before, 0) - max(*r, 0))
}

// Rewrite calls change for each row of a bounded table, and stores what it changes.
func Rewrite[T any, P record.Pointer[T]](tx *state.Tx, t state.TableID, change func(row *T)) {
	_ = Scan[T, P](tx, t, nil, nil, func(key []byte, row T) bool { // its readers report a corrupt row
		before := record.Encode(P(&row))
		change(&row)
		if after := record.Encode(P(&row)); !bytes.Equal(before, after) {
			tx.Put(t, bytes.Clone(key), after)
		}
		return true
	})
}

// Versioned is state.Registry.Versioned for rows of the type T.
func Versioned[T any, P record.Pointer[T]](reg *state.Registry, t state.TableID, versionOf func(*T) any) {
	reg.Versioned(t, func(b []byte) (any, error) {
		row, err := record.Decode[T, P](b)
		return versionOf(&row), err
	})
}
