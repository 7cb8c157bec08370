package sqlsink

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// KeyColumn is a column of a target's primary key.
type KeyColumn struct {
	connector.Column
	Type     *sqlvalue.Type
	Declared string // type and collation, for messages
	Folds    bool   // it ignores case or accents
	Fix      string // makes it keep all texts apart

	// Loose is set once a change has come from a column that keeps more texts apart.
	Loose bool
}

func (c *KeyColumn) isNamed(name string) bool { return strings.EqualFold(c.Name, name) }

// isLooser reports whether the column may take two values of its namesake in the source for one.
func (c *KeyColumn) isLooser(env *connector.Env, source []connector.Column) bool {
	from, to := &env.Task.Spec.Source, &env.Task.Spec.Sink
	if c.Folds && (from.Postgres != nil && to.MySQL != nil || from.MySQL != nil && to.Postgres != nil) {
		return !slices.ContainsFunc(source, func(s connector.Column) bool { return c.isNamed(s.Name) && s.Caseless })
	}
	return slices.ContainsFunc(source, func(s connector.Column) bool {
		return c.isNamed(s.Name) && s.Text && (isParsed(c.Type.Class) || c.Type.Class == sqlvalue.Integer ||
			c.Pads && !s.Pads || c.Collation != "" && c.Collation != s.Collation)
	})
}

// Key is the primary key of one definition of a target.
type Key struct {
	Table   string
	Columns []KeyColumn

	origin     *Name  // of the last change
	definition uint64 // of that origin
	respells   bool   // a loose column does not store a text as it is
	accepted   bool
}

// CheckKey finds a change that has another key than its target. A pipeline can accept that, because both keys may be
// unique, as when the source's includes the column by which it is partitioned.
func (d *Decoder) CheckKey(ctx context.Context, env *connector.Env, k *Key, c *Change) error {
	if !k.accepted && (k.origin == nil || *k.origin != c.Origin || k.definition < c.definition) {
		if d.definitions[c.Origin] < c.definition {
			d.definitions[c.Origin] = c.definition
			delete(d.sourceColumns, c.Origin)
		}
		if err := d.compareColumns(ctx, env, k, c.Origin); err != nil {
			delete(d.sourceColumns, c.Origin) // they may be outdated
			return err
		}
		k.origin, k.definition = new(c.Origin), c.definition
	}
	if k.accepted || len(c.Key) == 0 || c.Plain {
		return nil
	}

	if len(c.Key) != len(k.Columns) || slices.ContainsFunc(c.Key, k.differs) {
		return k.doubt(env, k.otherColumns(c.Origin, c.Key))
	}
	if env.SourceColumns != nil {
		d.spellings.noteTextColumns(k)
	}
	if k.respells {
		d.spellings.note(k, c)
		if c.From != nil {
			d.spellings.note(k, c.From)
		}
	}
	return nil
}

// compareColumns marks the loose columns, whose values are then watched. One that folds is a finding at once.
func (d *Decoder) compareColumns(ctx context.Context, env *connector.Env, k *Key, origin Name) error {
	for i := range k.Columns {
		c := &k.Columns[i]
		if !isParsed(c.Type.Class) && !c.Pads && c.Collation == "" {
			continue
		}
		source, err := d.columnsOf(ctx, env, origin)
		if err != nil {
			return fmt.Errorf("read the columns of %s in the source: %w", origin, err)
		}

		switch {
		case !c.isLooser(env, source):
		case c.Folds:
			return k.doubt(env, k.looseColumn(c))
		default:
			c.Loose, k.respells = true, k.respells || c.Type.Class != sqlvalue.Text
		}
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
		hasSteps := len(env.Task.Spec.Steps) > 0
		if hasSteps { // a step may make another key, so the columns can only rule a finding out
			source = slices.DeleteFunc(slices.Clone(source), func(c connector.Column) bool { return !c.Caseless })
		}

		var key []change.Field
		for _, c := range source {
			if c.InKey && !hasSteps {
				key = append(key, change.Field{Name: []byte(c.Name), Value: []byte("null")})
			}
		}
		if len(key) > 0 && (len(key) != len(k.Columns) || slices.ContainsFunc(key, k.differs)) {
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

func (k *Key) doubt(env *connector.Env, p api.Problem) error {
	k.accepted = env.Task.Spec.Accepts(api.AcceptDifferentKey)
	return env.Doubt(api.AcceptDifferentKey, fmt.Errorf("%s: %s", p.Message, p.Fix))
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
		Fix: `give the target the source's key and its types (an integer takes "01" for "1")`,
	}
}

// column returns the column for a field, or nil.
func (k *Key) column(f change.Field) *KeyColumn {
	for i := range k.Columns {
		if c := &k.Columns[i]; c.Name == string(f.Name) || c.isNamed(string(f.Name)) {
			return c
		}
	}
	return nil
}

var unusualInteger = regexp.MustCompile(`^"(-0|-?0\d+|[-+\d]*([+. ]|\d[eE])[-+.eE \d]*)"$`)

// differs reports whether the target's key lacks a field, or would take its text for another, as "01" for "1".
func (k *Key) differs(f change.Field) bool {
	c := k.column(f)
	return c == nil || f.Value[0] == '"' && c.Type.Class == sqlvalue.Integer && unusualInteger.Match(f.Value)
}
