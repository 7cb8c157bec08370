package state

import (
	"bytes"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// KindAbsent is the kind of Absent. As the first of several Steps, it makes the others create-only.
const KindAbsent command.Kind = 0x000a

// AbsentSince is the first cluster version that has KindAbsent.
const AbsentSince = 4

// NamedRow identifies the row of a resource that has a name.
type NamedRow struct {
	Table TableID
	Key   []byte
	// Noun and Name describe the resource in errors, for example "role" and "payroll".
	Noun, Name string
	// Obsolete, if not empty, is a value of the row that counts as absent, such as an expired one.
	Obsolete []byte
}

// RowByName returns the NamedRow of a resource whose name is its key.
func RowByName(t TableID, noun, name string) NamedRow {
	return NamedRow{Table: t, Key: []byte(name), Noun: noun, Name: name}
}

// Fields implements record.Fields.
func (n *NamedRow) Fields(c *record.Codec) {
	record.Uint(c, &n.Table)
	c.Bytes(&n.Key)
	c.String(&n.Noun)
	c.String(&n.Name)
	c.Bytes(&n.Obsolete)
}

// Absent is the condition that none of the rows exists, and the payload of KindAbsent.
type Absent []NamedRow

// Fields implements record.Fields.
func (a *Absent) Fields(c *record.Codec) { record.List(c, (*[]NamedRow)(a), record.Struct[NamedRow]) }

// Check returns already_exists for the first row that exists.
func (a Absent) Check(r Reader) error {
	for _, row := range a {
		value, exists := r.Get(row.Table, row.Key)
		if exists && (len(row.Obsolete) == 0 || !bytes.Equal(value, row.Obsolete)) {
			return row.ErrExists()
		}
	}
	return nil
}

// ErrExists returns the error that rejects a create-only request for the resource.
func (n *NamedRow) ErrExists() error {
	return errs.New(errs.AlreadyExists, "%s %q already exists; choose another name, or omit new to replace it", n.Noun, n.Name).
		With(errs.Detail{Field: "name", Value: n.Name})
}

func applyAbsent(tx *Tx, cmd *command.Command) ([]byte, error) {
	rows, err := record.Decode[Absent](cmd.Payload)
	if err != nil {
		return nil, err
	}
	return nil, rows.Check(tx)
}
