package sqlsink

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// A target may take two keys of the source for one. Unless the source's column rules that out, the keys themselves are
// checked. The texts for a parsed type must have one format (see spelling.go). Any other must equal the stored key,
// which a Session compares where only the server knows it.

// KeyColumn is a column of a target's primary key.
type KeyColumn struct {
	connector.Column
	Type     *sqlvalue.Type
	Declared string // type and collation, for messages
	Folds    bool   // it ignores case or accents
	Fix      string // makes it keep all texts apart
	// Stores, if it is set, returns what the column makes of a text.
	Stores func(string) string

	// Loose is set once the column has received a text that it may take for another.
	Loose bool

	safe    bool     // it keeps apart all values of its namesake in the last origin
	samples []sample // of the batch
	lengths uint64   // see repeatsFormat
}

// IsParsed reports whether the column reads a text as a value whose formats the sink knows.
func (c *KeyColumn) IsParsed() bool {
	switch c.Type.Class {
	case sqlvalue.UUID, sqlvalue.Decimal, sqlvalue.Float, sqlvalue.BitField,
		sqlvalue.Date, sqlvalue.Time, sqlvalue.Timestamp, sqlvalue.Instant:
		return true
	}
	return false
}

// isExact reports whether the column compares the bytes of what it is given.
func (c *KeyColumn) isExact() bool { return c.Text && !c.Pads && c.Collation == "" }

// keepsApart reports whether the column is sure to tell the values of a source's column apart.
func (c *KeyColumn) keepsApart(s connector.Column) bool {
	if s.Caseless {
		return true
	}
	typeFits := c.Text || c.BaseType == s.BaseType
	paddingFits := !c.Pads || s.Pads
	collationFits := c.Collation == "" || c.Collation == s.Collation
	return typeFits && paddingFits && collationFits
}

func (c *KeyColumn) isNamed(name string) bool { return strings.EqualFold(c.Name, name) }

// isLooser reports whether the column's type is worth a warning before any key has arrived.
func (c *KeyColumn) isLooser(env *connector.Env, source []connector.Column) bool {
	from := &env.Task.Spec.Source
	to := &env.Task.Spec.Sink
	crossesEngines := (from.Postgres != nil && to.MySQL != nil) || (from.MySQL != nil && to.Postgres != nil)
	if c.Folds && crossesEngines {
		return !slices.ContainsFunc(source, func(s connector.Column) bool { return c.isNamed(s.Name) && s.Caseless })
	}
	return slices.ContainsFunc(source, func(s connector.Column) bool {
		if !c.isNamed(s.Name) || !s.Text {
			return false
		}
		takesText := c.Text || c.IsParsed() || c.Type.Class == sqlvalue.Integer
		return takesText && !c.keepsApart(s)
	})
}

// Key is the primary key of one definition of a target.
type Key struct {
	Table   string
	Columns []KeyColumn

	origin     *Name  // of the last change
	definition uint64 // of that origin
	accepted   bool
}

// CheckKey finds a change that has another key than its target. A pipeline can accept that, because both keys may be
// unique, as when the source's includes the column by which it is partitioned.
func (d *Decoder) CheckKey(ctx context.Context, env *connector.Env, k *Key, c *Change) error {
	if k.accepted || (c.Plain && !c.derived) { // such a row has no key but the target's
		return nil
	}
	if k.origin == nil || *k.origin != c.Origin || k.definition < c.definition {
		if d.definitions[c.Origin] < c.definition {
			d.definitions[c.Origin] = c.definition
			delete(d.sourceColumns, c.Origin)
		}
		if err := d.compareColumns(ctx, env, k, c.Origin); err != nil {
			return err
		}
		k.origin, k.definition = new(c.Origin), c.definition
	}

	if !c.Plain && c.Action != Truncate && !k.consistsOf(c.Key) {
		k.accepted = env.Task.Spec.Accepts(api.AcceptDifferentKey)
		p := k.otherColumns(c.Origin, c.Key)
		return env.Doubt(api.AcceptDifferentKey, fmt.Errorf("%s: %s", p.Message, p.Fix))
	}
	for ; c != nil; c = c.From {
		for i := range k.Columns {
			column := &k.Columns[i]
			if written, stored := d.watch(k, column, c); written != stored {
				k.accepted = env.Task.Spec.Accepts(api.AcceptDifferentKey)
				return k.Mismatch(env, column, written, stored)
			}
		}
	}
	return nil
}

// watch takes note of a change's value for a key column. It returns two different texts if the column is known
// to store one as the other.
func (d *Decoder) watch(k *Key, column *KeyColumn, c *Change) (written, stored string) {
	f := column.find(c.Key)
	reshaped := d.hasSteps && (f == nil || f.Type == change.Untyped) // the source's columns then say nothing
	if reshaped {
		f = cmp.Or(column.find(c.Row), f)
	}
	if f == nil || f.Null() {
		return "", ""
	}

	if column.Type.Class == sqlvalue.Integer {
		return column.respellInteger(f)
	}
	loose := f.Value[0] == '"' && !column.isExact() && (reshaped || !column.safe)
	if loose && column.Stores != nil {
		text, _ := change.Text(f.Value) // an error makes the record bad
		return string(text), column.Stores(string(text))
	}
	column.Loose = column.Loose || loose
	d.noteSpelling(k.Table, column, f.Value, loose)
	return "", ""
}

// compareColumns finds the columns whose values need no check.
func (d *Decoder) compareColumns(ctx context.Context, env *connector.Env, k *Key, origin Name) error {
	for i := range k.Columns {
		c := &k.Columns[i]
		if c.isExact() || c.Type.Class == sqlvalue.Integer {
			continue
		}
		source, err := d.columnsOf(ctx, env, origin)
		if err != nil {
			return fmt.Errorf("read the columns of %s in the source: %w", origin, err)
		}
		c.safe = slices.ContainsFunc(source, func(s connector.Column) bool { return c.isNamed(s.Name) && c.keepsApart(s) })
	}
	return nil
}

// columnsOf returns none unless the source is a database that has the table.
func (d *Decoder) columnsOf(ctx context.Context, env *connector.Env, origin Name) ([]connector.Column, error) {
	if columns, known := d.sourceColumns[origin]; known || env.SourceColumns == nil || origin.Table == "" {
		return columns, nil
	}
	columns, err := env.SourceColumns(ctx, *env, origin.Schema, origin.Table)
	if err == nil {
		d.sourceColumns[origin] = columns
	}
	return columns, err
}

// KeyProblems compares the keys of targets with those of the source's tables that the definition names.
func (d *Decoder) KeyProblems(ctx context.Context, env *connector.Env, keys map[Name]*Key) (problems []api.Problem) {
	report := func(p api.Problem) {
		p.Field = d.tableField
		p.Message += " (`accept: [" + api.AcceptDifferentKey + "]` allows that)"
		if !slices.Contains(problems, p) {
			problems = append(problems, p)
		}
	}

	origins := d.listed
	if len(origins) == 0 { // a column that folds may be a finding for any table
		origins = []Name{{}}
	}
	for _, origin := range origins {
		k := keys[d.targetOf(origin)]
		if k == nil || len(k.Columns) == 0 || env.Task.Spec.Accepts(api.AcceptDifferentKey) {
			continue
		}
		source, _ := d.columnsOf(ctx, env, origin) // the source reports the error
		if d.hasSteps {                            // a step may make another key, so the columns can only rule a finding out
			source = slices.DeleteFunc(slices.Clone(source), func(c connector.Column) bool { return !c.Caseless })
		}

		var key []change.Field
		for _, c := range source {
			if c.InKey && !d.hasSteps {
				key = append(key, change.Field{Name: []byte(c.Name)})
			}
		}
		if len(key) > 0 && !k.consistsOf(key) {
			report(k.otherColumns(origin, key))
		}
		for i := range k.Columns {
			if c := &k.Columns[i]; c.isLooser(env, source) {
				report(k.looseColumn(c))
			}
		}
	}
	return problems
}

func (k *Key) looseColumn(c *KeyColumn) api.Problem {
	how := "compares more loosely than"
	if c.Folds {
		how = "is case-insensitive or accent-insensitive and differs from"
	}
	return api.Problem{Fix: c.Fix, Message: fmt.Sprintf(
		"the key column %s (%s) of table %s %s the source's, so rows may overwrite each other", c.Name, c.Declared, k.Table, how)}
}

func (k *Key) otherColumns(origin Name, key []change.Field) api.Problem {
	var theirs, ours []string
	for _, f := range key {
		theirs = append(theirs, string(f.Name))
	}
	for _, c := range k.Columns {
		ours = append(ours, c.Name)
	}
	return api.Problem{
		Message: fmt.Sprintf("the changes of %s have the key (%.500s), but the target %s has the primary key (%s), "+
			"so rows may overwrite each other or stay behind", origin, strings.Join(theirs, ", "), k.Table, strings.Join(ours, ", ")),
		Fix: "give the target the source's key",
	}
}

// Mismatch is the finding that a column takes a written text for another.
func (k *Key) Mismatch(env *connector.Env, c *KeyColumn, written, stored string) error {
	return env.Doubt(api.AcceptDifferentKey, connector.Quoting(fmt.Errorf(
		"the key column %s (%s) of table %s takes %.200q for %.200q, so rows with these keys would overwrite each other: %s",
		c.Name, c.Declared, k.Table, written, stored, c.Fix)))
}

func (k *Key) consistsOf(fields []change.Field) bool {
	for i := range k.Columns {
		if k.Columns[i].find(fields) == nil {
			return false
		}
	}
	return len(fields) == len(k.Columns)
}

// find returns the column's field, or nil. It prefers a name in the same case.
func (c *KeyColumn) find(fields []change.Field) (found *change.Field) {
	for i := range fields {
		if f := &fields[i]; c.Name == string(f.Name) {
			return f
		} else if c.isNamed(string(f.Name)) {
			found = f
		}
	}
	return found
}

// respellInteger returns a string such as "01" or "true" with the integer that it becomes, and otherwise nothing.
func (c *KeyColumn) respellInteger(f *change.Field) (written, stored string) {
	if f.Value[0] != '"' || f.Type == change.Money || (f.Type == change.BitString && f.Value[1] == '1') {
		return "", ""
	}
	text := f.Value // in a JSON column, "1" differs from 1
	if f.Type != change.Document {
		text, _ = change.Text(f.Value)
	}
	number, err := c.Type.Convert(*f)
	if err != nil || bytes.Equal(text, number) { // an error makes the record bad
		return "", ""
	}
	return string(text), string(number)
}
