package sqlsink

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// Action is what a record does to its table.
type Action uint8

// The actions. Columns that a record lacks keep their values, or get their defaults in a new row.
const (
	Upsert Action = iota
	Update        // of a row that cannot be inserted, because some of its values are unknown
	Delete
	Truncate
)

// Change is what a record means to a sink.
type Change struct {
	Index          int // of the record in its batch
	Origin, Target Name
	// Key finds the row, and may have fields that are not in the target's key. Row has the values to store.
	Key, Row []change.Field
	// From is the Delete of the old key if the row's key has changed. That is not listed by itself.
	From *Change

	Action Action
	// Plain is set if the record is a row rather than a change. It has no origin, and may have no key.
	Plain bool
	// Fresh marks an Upsert whose key is probably new.
	Fresh bool
	// KeyChange marks the Delete of a row that the source still has under another key.
	KeyChange bool
	// Unchecked is set if the source has not run the cascades that the change would set off, so the target must not.
	Unchecked bool

	derived    bool   // a step has made the Plain row from a change
	definition uint64 // see connector.Record
}

// Decoder turns records into changes.
type Decoder struct {
	routing
	parser  change.Parser
	changes []Change
	// Skipped counts the last changes that the target has ignored. A Session adds to it.
	Skipped int

	sourceColumns map[Name][]connector.Column
	definitions   map[Name]uint64 // the newest that sourceColumns covers
	sampled       []*KeyColumn    // that have samples of the last changes
	keys          sourceKeys
}

// Release drops the references to the last records. Their changes become invalid.
func (d *Decoder) Release() {
	d.parser.Reset()
	for _, c := range d.sampled {
		c.samples, c.lengths = nil, 0
	}
	d.sampled = nil
	clear(d.changes)
	d.changes = d.changes[:0]
}

// IsOversized reports whether a buffer with room for some records should be dropped before a batch. Without
// that, a task would keep the memory for the large batches of a copy for as long as it runs.
func IsOversized(room, records int) bool {
	return room > 4*api.MaxBatchRecords && records <= api.MaxBatchRecords
}

// Decode returns the changes of the good records, which are valid until the next call, and the bad records.
func (d *Decoder) Decode(records []connector.Record) (_ []Change, rejected connector.Rejected) {
	d.Release()
	if IsOversized(cap(d.changes), len(records)) {
		d.parser, d.changes = change.Parser{}, nil
	}

	d.Skipped = 0
	for i := range records {
		c := Change{Index: i}
		if err := d.decode(&records[i], &c); err != nil {
			rejected = append(rejected, connector.Rejection{Index: i, Err: err})
			continue
		}

		if last := len(d.changes) - 1; last >= 0 && d.changes[last].KeyChange && completes(records, &d.changes[last], &c) {
			from := d.changes[last]
			c.From, c.Fresh, d.changes = &from, false, d.changes[:last]
		}
		d.changes = append(d.changes, c)
	}
	return d.changes, rejected
}

func (d *Decoder) decode(r *connector.Record, c *Change) error {
	parsed, err := d.parser.Parse(r)
	if err != nil {
		return err
	}
	c.Origin, c.Key, c.Row, c.Plain = Name{Schema: parsed.Schema, Table: parsed.Table}, parsed.Key, parsed.Row, parsed.Plain
	c.definition = cmp.Or(r.Origin, r).Definition
	c.derived = c.Plain && d.hasSteps && r.Origin != nil && change.HasTypes(r.Origin)

	switch {
	case parsed.Op == change.Truncate:
		c.Action = Truncate
	case parsed.Op == change.Delete:
		c.Action, c.KeyChange = Delete, change.IsKeyChange(r)
		if c.Plain {
			c.Key, c.Row = c.Row, nil
		}
	case len(parsed.Unchanged) > 0:
		c.Action = Update
	default:
		c.Fresh = parsed.Op != change.Update
	}
	if d.HasCascades(c.Origin) { // TRUNCATE never cascades
		c.Unchecked = c.Action == Truncate || change.IsUnchecked(cmp.Or(r.Origin, r))
	}

	switch c.Target = d.targetOf(c.Origin); {
	case c.Target.Table == "":
		return errors.New("the record is not a change of a row, so it names no table: set " + d.tableField)
	case strings.EqualFold(c.Target.Table, PositionsTable) || strings.ContainsRune(c.Target.Schema, 0) ||
		strings.ContainsRune(c.Target.Table, 0):
		return fmt.Errorf("a pipeline cannot write to the table %.200q", c.Target)
	case c.Action == Truncate && d.merges:
		return sharedTruncate(c.Target, "the other source tables", r)
	}
	return nil
}

// completes reports whether a change is the insert that belongs to the delete of a key change. A filter or a queue
// can put another record there, so the IDs must show that the source has made one right after the other.
func completes(records []connector.Record, from, to *Change) bool {
	first, second := &records[from.Index], &records[to.Index]
	if to.Action > Update || to.Target != from.Target || first.Attribute("source") != second.Attribute("source") {
		return false
	}

	id, next := first.Attribute("id"), second.Attribute("id")
	if next == id+".1" { // PostgreSQL numbers the records of one change, and MySQL those of a transaction
		return true
	}
	count := strings.LastIndexByte(id, ':') + 1
	n, err := strconv.ParseUint(id[count:], 10, 64)
	return err == nil && next == id[:count]+strconv.FormatUint(n+1, 10)
}
