package table

import (
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Named is the payload of the commands that delete a calendar, limit or alarm.
type Named struct{ Name string }

// Fields defines the stored encoding.
func (n *Named) Fields(c *record.Codec) { c.String(&n.Name) }

func deleteNamed(tx *state.Tx, t state.TableID, kind, name string) ([]byte, error) {
	if _, ok := tx.Get(t, []byte(name)); !ok {
		return nil, errs.New(errs.NotFound, "%s %q not found", kind, name).With(errs.Detail{Field: kind, Value: name})
	}
	tx.DeleteFound(t, []byte(name))
	tx.Note(state.Note{Kind: "system", Name: []byte("scheduling/" + kind + "/" + name), Action: state.Deleted})
	return nil, nil
}

// putNamed stores and audits a calendar, limit or alarm, and returns its row.
func putNamed(tx *state.Tx, t state.TableID, kind, name string, value record.Fields) []byte {
	_, existed := tx.Get(t, []byte(name))
	tx.Note(state.Note{Kind: "system", Name: []byte("scheduling/" + kind + "/" + name), Action: state.SetAction(existed)})

	row := record.Encode(value)
	tx.Put(t, []byte(name), row)
	return row
}

// useKey is the key of a row of Uses or LimitUses.
func useKey(name string, job uint32) []byte { return append(prefixStart(name), key32(job)...) }

// jobsUsing returns the jobs that name a calendar or a limit. uses is Uses or LimitUses.
func jobsUsing(tx *state.Tx, uses state.TableID, name string) []uint32 {
	return statetable.Keys(tx, uses, prefixStart(name), prefixEnd(name), func(k []byte) uint32 { return decodeKey32(k[len(k)-4:]) })
}

// checkUnused rejects the deletion of a calendar or a limit that a job names.
func checkUnused(tx *state.Tx, uses state.TableID, kind, name string) error {
	jobs := jobsUsing(tx, uses, name)
	if len(jobs) == 0 {
		return nil
	}

	head, _, err := readExistingJob(tx, jobs[0])
	if err != nil {
		return err
	}
	return errs.New(errs.Conflict, "%s: %d jobs use %q, including %s/%s; change them first", kind, len(jobs), name, head.Area, head.Name).
		With(errs.Detail{Field: kind, Value: name})
}
