package state

import (
	"bytes"
	"fmt"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// KindAbsent is the kind of Absent. As the first of several Steps, it makes the others conditional.
const KindAbsent command.Kind = 0x000a

// NamedRow identifies the row of a resource that has a name.
type NamedRow struct {
	Table TableID
	Key   []byte
	// Noun and Name describe the resource in errors, for example "role" and "payroll".
	Noun, Name string
	// Obsolete, if not empty, is a value of the row that counts as absent, such as an expired one.
	Obsolete []byte
	// Version, if not empty, is the version that the row must have instead of being absent. See Registry.Versioned.
	Version string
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

// Versioned lets conditions name a version of the rows of t: usually their revision, or else the fields that
// a request replaces. Versions are compared as fmt.Sprint formats them. That of a missing row is 0.
func (r *Registry) Versioned(t TableID, versionOf func(row []byte) (any, error)) {
	r.VersionedWithReader(t, func(_ Reader, row []byte) (any, error) { return versionOf(row) })
}

// VersionedWithReader is Versioned for a resource that has rows in other tables too.
func (r *Registry) VersionedWithReader(t TableID, versionOf func(r Reader, row []byte) (any, error)) {
	r.tables[r.slot(t)].versionOf = versionOf
}

// Absent is the condition that none of the rows exists, except at its Version, and the payload of KindAbsent.
type Absent []NamedRow

// Fields implements record.Fields.
func (a *Absent) Fields(c *record.Codec) {
	record.List(c, (*[]NamedRow)(a), record.Struct[NamedRow])
	if c.Since(clusterversion.CreateOnly, slices.ContainsFunc(*a, func(row NamedRow) bool { return row.Version != "" })) {
		for i := range *a {
			c.String(&(*a)[i].Version)
		}
	}
}

// Check returns already_exists or revision_mismatch for the first row that violates the condition.
func (a Absent) Check(v *View) error { return a.check(v, v.gen().reg) }

func (a Absent) check(r Reader, reg *Registry) (err error) {
	for _, row := range a {
		value, exists := r.Get(row.Table, row.Key)
		if row.Version == "" && exists && (len(row.Obsolete) == 0 || !bytes.Equal(value, row.Obsolete)) {
			return row.ErrExists()
		}

		var version any = 0
		if row.Version != "" && exists {
			if version, err = reg.tables[reg.slot(row.Table)].versionOf(r, value); err != nil {
				return err
			}
		}
		if row.Version != "" && row.Version != fmt.Sprint(version) {
			return errs.New(errs.RevisionMismatch, "%s %q has changed since it was read; read it again, and repeat the change", row.Noun, row.Name).
				With(errs.Detail{Field: "name", Value: row.Name})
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
	return nil, rows.check(tx, tx.m.reg)
}
