package sqlsink

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// Reader reads the sink's database for a verification.
type Reader interface {
	// Table describes the table that the changes for a target are written to.
	Table(ctx context.Context, target Name) (*StoredTable, error)
	Close() error
}

// StoredTable is a table of a Reader. Columns are given by their index.
type StoredTable struct {
	Name    string
	Columns []StoredColumn
	Key     []int

	// Find returns the column for a field, or -1.
	Find func(name string) int
	// Scan emits some columns of each row, as a source would read them.
	Scan func(ctx context.Context, columns []int, emit func([]change.Field)) error
	// Respell, if it is set, replaces texts such as "Jan 5 2024" with the canonical text of what the server reads,
	// without fitting them to the column. It leaves invalid ones alone.
	Respell func(ctx context.Context, column int, texts []*[]byte) error
}

// StoredColumn is a column of a StoredTable.
type StoredColumn struct {
	Type      *sqlvalue.Type
	Generated bool
}

// inspector describes records and stored rows by their canonical values. It never converts a value for its
// column, so a value that was changed on its way differs. NULL equals an absent field.
type inspector struct {
	Reader
	decoder *Decoder
	targets map[Name]*inspectedTable
	tables  map[string]*inspectedTable // by name, because several targets can be one table
	content []byte
}

type inspectedTable struct {
	*StoredTable
	compared []bool // the columns that are in the key or in some record
	// unknown has for each column the values of a batch whose spelling only the server knows.
	unknown map[int][]*[]byte
}

// canonicalRow has a value for each column. It is nil if the column is NULL or not compared.
type canonicalRow struct {
	table  *inspectedTable
	values [][]byte
}

// NewInspector takes over a reader, and closes it if it fails.
func NewInspector(ctx context.Context, reader Reader, decoder *Decoder) (connector.Inspector, error) {
	in := &inspector{Reader: reader, decoder: decoder, targets: map[Name]*inspectedTable{}, tables: map[string]*inspectedTable{}}

	// These are scanned even if the source has no row for them.
	for _, target := range decoder.KnownTargets() {
		if _, err := in.load(ctx, target); err != nil {
			_ = reader.Close()
			return nil, err
		}
	}
	return in, nil
}

// IncludeMatches has Scan also read the targets of the tables that a pattern matches, which may have no rows in
// the source. It calls list for the source's tables only if that is needed.
func (in *inspector) IncludeMatches(ctx context.Context, list func() ([]Name, error)) error {
	if s := in.decoder.selection; s == nil || !s.HasPatterns() {
		return nil
	}
	origins, err := list()
	for _, origin := range origins {
		if _, err := in.load(ctx, in.decoder.targetOf(origin)); err != nil && !errors.As(err, &missingTable{}) {
			return err
		}
	}
	return err
}

// MissingMatches returns the problems of the tables that a pattern matches, and that the sink lacks. The sink's own
// check knows only the tables that the definition names.
func (in *inspector) MissingMatches(ctx context.Context, origins []Name) (problems []api.Problem) {
	for _, origin := range origins {
		if _, err := in.load(ctx, in.decoder.targetOf(origin)); errors.As(err, &missingTable{}) {
			problems = append(problems, api.Problem{Field: in.decoder.tableField, Message: err.Error()})
		}
	}
	return problems
}

func (in *inspector) load(ctx context.Context, target Name) (*inspectedTable, error) {
	if t := in.targets[target]; t != nil {
		return t, nil
	}
	stored, err := in.Table(ctx, target)
	if err != nil {
		return nil, err
	}
	if len(stored.Key) == 0 {
		return nil, fmt.Errorf("the rows of %s cannot be verified without a primary key", stored.Name)
	}

	t := in.tables[stored.Name]
	if t == nil {
		t = &inspectedTable{StoredTable: stored, compared: make([]bool, len(stored.Columns)), unknown: map[int][]*[]byte{}}
		for _, column := range t.Key {
			t.compared[column] = true
		}
	}
	in.targets[target], in.tables[t.Name] = t, t
	return t, nil
}

func (in *inspector) Expect(ctx context.Context, records []connector.Record, emit func(string, []byte)) error {
	changes, rejected := in.decoder.Decode(records)
	defer in.decoder.Release()

	rows := make([]canonicalRow, 0, len(changes))
	for i := range changes {
		c := &changes[i]
		t, err := in.load(ctx, c.Target)
		if err != nil {
			return err
		}
		if c.Action != Upsert {
			return fmt.Errorf("the record %s updates or deletes rows of %s: only a source of whole rows can be verified",
				records[c.Index].Attribute("id"), t.Name)
		}

		switch fields, err := t.arrange(c); {
		case err != nil:
			rejected = append(rejected, connector.Rejection{Index: c.Index, Err: err})
		case slices.ContainsFunc(t.Key, func(column int) bool { return fields[column].Value == nil }):
			return fmt.Errorf("the rows of %s cannot be verified without a primary key that every record has", t.Name)
		default:
			rows = append(rows, t.expected(fields))
		}
	}

	for _, row := range rows {
		if err := row.table.respell(ctx); err != nil {
			return err
		}
		emit(in.entry(row))
	}
	for _, r := range rejected { // the sink cannot have these, so they show as missing
		emit(fmt.Sprintf("record %s (%v)", records[r.Index].Attribute("id"), r.Err), nil)
	}
	return nil
}

// arrange returns the field of a change for each column. An error means that the record is bad.
func (t *inspectedTable) arrange(c *Change) ([]change.Field, error) {
	fields := make([]change.Field, len(t.Columns))
	for _, f := range c.Key {
		if column := t.Find(string(f.Name)); slices.Contains(t.Key, column) {
			fields[column] = f
		}
	}
	for _, f := range c.Row {
		column := t.Find(string(f.Name))
		if column < 0 {
			return nil, fmt.Errorf("table %s has no column %.100q", t.Name, f.Name)
		}
		if !t.Columns[column].Generated || slices.Contains(t.Key, column) {
			fields[column], t.compared[column] = f, true
		}
	}
	return fields, nil
}

// expected returns a record's row, which is complete after the next respell. A value from a database is never
// left to the server.
func (t *inspectedTable) expected(fields []change.Field) canonicalRow {
	row := canonicalRow{t, make([][]byte, len(fields))}
	for column, f := range fields {
		if known := row.set(column, f); !known && f.Type == change.Untyped && t.Respell != nil {
			t.unknown[column] = append(t.unknown[column], &row.values[column])
		}
	}
	return row
}

func (r canonicalRow) set(column int, f change.Field) (known bool) {
	typ := r.table.Columns[column].Type
	r.values[column] = nil
	if f.Value == nil || typ.IsNull(f) {
		return true
	}
	if r.values[column], known = typ.Canonical(f); r.values[column] == nil {
		r.values[column] = []byte{}
	}
	return known
}

func (t *inspectedTable) respell(ctx context.Context) error {
	defer clear(t.unknown)
	for column, texts := range t.unknown {
		if err := t.Respell(ctx, column, texts); err != nil {
			return fmt.Errorf("table %s: %w", t.Name, err)
		}
	}
	return nil
}

func (in *inspector) Scan(ctx context.Context, emit func(string, []byte)) error {
	for _, t := range in.tables {
		var columns []int
		for column, compared := range t.compared {
			if compared {
				columns = append(columns, column)
			}
		}

		row := canonicalRow{t, make([][]byte, len(t.Columns))}
		err := t.Scan(ctx, columns, func(fields []change.Field) {
			for i, f := range fields {
				row.set(columns[i], f)
			}
			emit(in.entry(row))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var escapeEntryKey = strings.NewReplacer("%", "%25", "/", "%2F")

// entry returns a row's key, such as public.orders/7, and its content.
func (in *inspector) entry(row canonicalRow) (key string, content []byte) {
	key = row.table.Name
	for _, column := range row.table.Key {
		key += "/" + escapeEntryKey.Replace(string(row.values[column]))
	}

	b := in.content[:0]
	for column, value := range row.values {
		if value != nil {
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(column)), uint64(len(value)))
			b = append(b, value...)
		}
	}
	in.content = b
	return key, b
}
