package table

import (
	"bytes"
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// Limits of one copy, whose changes form a single revision.
const (
	MaxCopy      = MaxRevert
	MaxCopyBytes = 64 << 20 // total size of keys and values
)

// CopyCommand is the payload of KindCopy. It copies or moves a key, or all keys in a folder, in one
// revision. A folder is a prefix that ends with a slash.
type CopyCommand struct {
	From, To       []byte // both end with a slash, or neither does
	Move           bool
	IfExists       uint8  // one of the Exist constants
	UnchangedSince uint64 // if not 0, no source or replaced key may have changed after this revision
	MaxKey         uint64 // maximum length of a destination key
}

// Actions for a destination key that already exists.
const (
	ExistReject  uint8 = 0
	ExistSkip    uint8 = 1
	ExistReplace uint8 = 2
)

// Fields defines the stored format.
func (c *CopyCommand) Fields(f *record.Codec) {
	f.Bytes(&c.From)
	f.Bytes(&c.To)
	f.Bool(&c.Move)
	record.Uint(f, &c.IfExists)
	f.Uint(&c.UnchangedSince)
	f.Uint(&c.MaxKey)
}

// Copied is the result of KindCopy.
type Copied struct {
	Revision uint64 // key revision afterwards
	Keys     uint64 // keys written
	Existing uint64 // destination keys that already existed
}

// Fields defines the stored format.
func (r *Copied) Fields(f *record.Codec) {
	f.Uint(&r.Revision)
	f.Uint(&r.Keys)
	f.Uint(&r.Existing)
}

// CopyPlan lists the keys that a copy affects.
type CopyPlan struct {
	Keys     [][]byte // source keys to copy
	Existing [][]byte // existing destination keys; Keys has their sources only with ExistReplace
}

// Target returns the destination of a source key.
func (c *CopyCommand) Target(key []byte) []byte {
	return append(bytes.Clone(c.To), key[len(c.From):]...)
}

// Plan lists and validates the keys to copy. Existing destination keys are not an error here: the caller
// enforces ExistReject.
func (c *CopyCommand) Plan(r state.Reader) (CopyPlan, error) {
	span := api.One(c.From)
	if bytes.HasSuffix(c.From, []byte("/")) {
		span = api.Prefix(c.From)
	}

	var keys [][]byte
	var changedErr error
	size := 0
	start, end := span.Bounds()
	err := VisibleRange(state.ReadHeads(r, true), start, end, func(k []byte, rec *Record) bool {
		size += len(k) + len(rec.Value)
		keys = append(keys, bytes.Clone(k))
		changedErr = c.checkUnchanged(k, rec)
		return changedErr == nil && len(keys) <= MaxCopy && size <= MaxCopyBytes
	})

	switch {
	case err != nil:
		return CopyPlan{}, err
	case changedErr != nil:
		return CopyPlan{}, changedErr
	case len(keys) == 0:
		return CopyPlan{}, errs.New(errs.NotFound, "from: key %q not found", c.From).With(errs.Detail{Field: "from", Value: string(c.From)})
	case len(keys) > MaxCopy || size > MaxCopyBytes:
		limit := strconv.Itoa(MaxCopy) + " keys and " + strconv.Itoa(MaxCopyBytes) + " bytes"
		return CopyPlan{}, errs.New(errs.TooLarge,
			"from: %q exceeds the limit for one copy, %s; copy its subfolders one at a time", c.From, limit).
			With(errs.Detail{Field: "from", Value: string(c.From), Limit: limit})
	}
	return c.planTargets(r, keys)
}

// planTargets validates the destination keys and checks which of them exist.
func (c *CopyCommand) planTargets(r state.Reader, keys [][]byte) (p CopyPlan, err error) {
	for _, k := range keys {
		target := c.Target(k)
		if len(target) > int(min(c.MaxKey, MaxKey)) {
			return p, TooLarge("to", len(target), int64(min(c.MaxKey, MaxKey)))
		}
		if bytes.HasPrefix(target, systemPrefix) {
			return p, errs.New(errs.Forbidden, "to: %q would become %q, but the prefix %s is reserved for the system", k, target, SystemPrefix).
				With(errs.Detail{Field: "to", Value: string(target), Limit: "a key without the prefix " + SystemPrefix})
		}

		row, rec, err := latestRow(r, target)
		if err != nil {
			return p, err
		}
		if row != nil {
			p.Existing = append(p.Existing, target)
			if c.IfExists != ExistReplace {
				continue
			}
			if err := c.checkUnchanged(target, &rec); err != nil {
				return p, err
			}
		}
		p.Keys = append(p.Keys, k)
	}
	return p, nil
}

// checkUnchanged rejects a key that changed after revision c.UnchangedSince.
func (c *CopyCommand) checkUnchanged(key []byte, rec *Record) error {
	if c.UnchangedSince == 0 || rec.ModRevision <= c.UnchangedSince {
		return nil
	}
	return errs.New(errs.RevisionMismatch, "if_unchanged_since: %q changed at revision %d, after %d; review the change and try again",
		key, rec.ModRevision, c.UnchangedSince).
		With(errs.Detail{
			Field: "if_unchanged_since",
			Value: strconv.FormatUint(c.UnchangedSince, 10),
			Limit: strconv.FormatUint(rec.ModRevision, 10),
		})
}

func applyCopy(tx *state.Tx, cmd *command.Command, c CopyCommand) ([]byte, error) {
	w, err := newWriter(tx, cmd.Time, cmd.Actor)
	if err != nil {
		return nil, err
	}

	plan, err := c.Plan(tx)
	if err != nil {
		return nil, err
	}
	if len(plan.Existing) > 0 && c.IfExists == ExistReject {
		return nil, errs.New(errs.AlreadyExists,
			"to: %d keys already exist, starting with %q; choose another name, or set if_exists to skip or replace",
			len(plan.Existing), plan.Existing[0]).
			With(errs.Detail{Field: "to", Value: string(plan.Existing[0])})
	}

	if err := c.checkGrowth(&w, plan.Keys); err != nil {
		return nil, err
	}

	for _, k := range plan.Keys {
		if err := c.copyKey(&w, k); err != nil {
			return nil, err
		}
	}
	out := Copied{Revision: w.revision(), Keys: uint64(len(plan.Keys)), Existing: uint64(len(plan.Existing))}
	if w.sub > 0 {
		w.finish()
	}
	return record.Encode(&out), nil
}

// checkGrowth rejects a copy that exceeds a limit or a quota.
func (c *CopyCommand) checkGrowth(w *writer, keys [][]byte) error {
	g := growth{w: w}
	for _, k := range keys {
		if err := c.addGrowth(w.reader(), &g, k); err != nil {
			return err
		}
	}
	return g.check()
}

// addGrowth counts the copy of one key toward the limits.
func (c *CopyCommand) addGrowth(r state.Reader, g *growth, key []byte) error {
	_, source, err := latestRow(r, key)
	if err != nil {
		return err
	}
	target := c.Target(key)
	old, replaced, err := latestRow(r, target)
	if err != nil {
		return err
	}

	g.put(target, len(source.Value), old != nil, len(replaced.Value))
	if c.Move {
		g.remove(key, len(source.Value))
	}
	return nil
}

// copyKey copies or moves one key. The destination is attached to the source's lease.
func (c *CopyCommand) copyKey(w *writer, key []byte) error {
	row, source, err := latestRow(w.tx, key)
	if err != nil {
		return err
	}
	target := c.Target(key)
	old, replaced, err := latestRow(w.tx, target)
	if err != nil {
		return err
	}

	if c.Move {
		w.remove(key, row, &source)
	}

	w.switchLease(target, replaced.Lease, source.Lease)
	w.put(target, source.Value, source.Lease, old, &replaced)
	return nil
}
