package table

import (
	"bytes"
	"strconv"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// MaxRevert is the maximum number of keys that one rollback changes.
const MaxRevert = 100_000

// RevertCommand is the payload of KindRevert. It rolls the keys of a span back to their values at
// Revision, by writing one ordinary new revision.
type RevertCommand struct {
	api.Span
	Revision       uint64
	UnchangedSince uint64 // if not 0, no key of the span may have changed after this revision
}

// Fields defines the stored format.
func (c *RevertCommand) Fields(f *record.Codec) {
	f.Uint(&c.Revision)
	f.Bytes(&c.Key)
	f.Bytes(&c.End)
	if f.Since(clusterversion.ConditionalRevert, c.UnchangedSince != 0) {
		f.Uint(&c.UnchangedSince)
	}
}

// Encode returns the payload.
func (c *RevertCommand) Encode() []byte { return record.Encode(c) }

// Reverted is the result of KindRevert.
type Reverted struct {
	Revision     uint64 // key revision afterwards
	Put, Deleted uint64
}

func (r Reverted) encode() []byte {
	return record.AppendUints(make([]byte, 0, 12), r.Revision, r.Put, r.Deleted)
}

// DecodeReverted decodes the result of KindRevert.
func DecodeReverted(b []byte) (r Reverted, err error) {
	return r, record.DecodeUints("the result of a rollback", b, &r.Revision, &r.Put, &r.Deleted)
}

// Difference is a key that differs between two revisions. A nil record means that the key did not exist.
type Difference struct {
	Key       []byte
	Then, Now *Record
}

// Diff calls fn with the keys of [start, end) whose values differ between the
// revisions from and to, in key order, until it returns false. Keys are copies;
// records belong to the state.
func Diff(r state.Reader, start, end []byte, from, to uint64, fn func(d Difference) bool) error {
	if from == to {
		return nil
	}
	return forEachVisible(start, end, func(start, end []byte) error {
		return diffRange(r, start, end, from, to, fn)
	})
}

func diffRange(r state.Reader, start, end []byte, from, to uint64, fn func(d Difference) bool) error {
	return forEachPair(r, start, end, min(from, to), max(from, to), func(k *versionPair) (more bool, err error) {
		if from > to {
			k.then, k.now = k.now, k.then
		}

		d := Difference{}
		if d.Then, err = k.then.record(); err != nil {
			return false, err
		}
		if d.Now, err = k.now.record(); err != nil {
			return false, err
		}
		if d.Then != nil && d.Now != nil && bytes.Equal(d.Then.Value, d.Now.Value) {
			return true, nil
		}

		d.Key = bytes.Clone(k.key)
		if !fn(d) {
			return false, errStop
		}
		return true, nil
	})
}

// TooManyToRevert returns the error for a rollback of more than MaxRevert keys.
func TooManyToRevert(prefix []byte) error {
	return errs.New(errs.TooLarge, "prefix: the rollback would change more than %d keys; roll back smaller prefixes separately", MaxRevert).
		With(errs.Detail{Field: "prefix", Value: string(prefix), Limit: strconv.Itoa(MaxRevert) + " keys"})
}

func applyRevert(tx *state.Tx, cmd *command.Command, c RevertCommand) ([]byte, error) {
	w, err := newWriter(tx, cmd.Time, cmd.Actor)
	if err != nil {
		return nil, err
	}
	diffs, err := c.differences(&w)
	if err != nil {
		return nil, err
	}

	out := Reverted{}
	for _, d := range diffs {
		old, prev, err := latestRow(tx, d.Key)
		if err != nil {
			return nil, err
		}
		if d.Then == nil {
			w.remove(d.Key, old, &prev)
			out.Deleted++
			continue
		}
		w.put(d.Key, d.Then.Value, prev.Lease, old, &prev)
		out.Put++
	}
	out.Revision = w.revision()
	if w.sub > 0 {
		w.finish()
	}
	return out.encode(), nil
}

// checkUnchanged rejects a span in which a key was written or deleted after c.UnchangedSince.
func (c *RevertCommand) checkUnchanged(r state.Reader, m Meta) error {
	if c.UnchangedSince == 0 || c.UnchangedSince == m.Revision {
		return nil
	}
	if err := m.CheckRevision(c.UnchangedSince); err != nil {
		return err
	}

	start, end := c.Bounds()
	return forEachVisible(start, end, func(start, end []byte) error {
		return forEachPair(r, start, end, c.UnchangedSince, m.Revision, func(k *versionPair) (bool, error) {
			return false, errs.New(errs.RevisionMismatch, "if_unchanged_since: %q changed after revision %d; review the change and try again",
				k.key, c.UnchangedSince).With(errs.Detail{Field: "if_unchanged_since", Value: strconv.FormatUint(c.UnchangedSince, 10)})
		})
	})
}

// differences returns what a rollback changes, unless that exceeds a limit or a quota.
func (c *RevertCommand) differences(w *writer) ([]Difference, error) {
	m := w.meta
	m.Revision--
	if err := m.CheckRevision(c.Revision); err != nil {
		return nil, err
	}
	if err := c.checkUnchanged(w.reader(), m); err != nil {
		return nil, err
	}

	var diffs []Difference
	g := growth{w: w}
	start, end := c.Bounds()
	err := Diff(w.reader(), start, end, c.Revision, m.Revision, func(d Difference) bool {
		switch {
		case d.Then == nil:
			g.remove(d.Key, len(d.Now.Value))
		case d.Now == nil:
			g.put(d.Key, len(d.Then.Value), false /* exists */, 0)
		default:
			g.put(d.Key, len(d.Then.Value), true /* exists */, len(d.Now.Value))
		}
		diffs = append(diffs, d)
		return len(diffs) <= MaxRevert && !g.tooLarge()
	})
	if err != nil {
		return nil, err
	}
	if len(diffs) > MaxRevert {
		return nil, TooManyToRevert(c.Key)
	}
	if err := g.check(); err != nil {
		return nil, err
	}
	return diffs, nil
}
