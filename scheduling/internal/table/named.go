package table

import (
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
