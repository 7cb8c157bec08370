package config

import (
	"context"
	"strings"
	"sync"
	"time"

	"nekoq/services/errs"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// condition grades a value, from best to worst.
type condition int

const (
	valid      condition = iota
	incomplete           // it does not match its schema, but a referenced item is missing
	mismatched           // it does not match its schema
	malformed            // it cannot be resolved, or is not valid for its type
)

// finding is the condition of a value, with its reason unless it is valid.
type finding struct {
	condition     condition
	reason        string
	exceededLimit bool // which may not happen the next time
}

// summary describes an invalid value without quoting it.
func (f finding) summary(typ string) string {
	if f.condition == malformed {
		return "not valid " + typ
	}
	return "does not match the item's schema"
}

// resolvedValue is what is graded.
type resolvedValue struct {
	typ     string
	content []byte
	schema  jsonSchema
}

func (v *resolvedValue) grade(ctx context.Context) (finding, error) {
	f := finding{condition: malformed}
	err := validateContent(ctx, v.typ, v.content, nil /* schema */)
	if err == nil && v.schema != nil {
		f.condition = mismatched
		err = validateContent(ctx, v.typ, v.content, v.schema)
	}

	if err == nil {
		return finding{}, nil
	}
	if !isInvalid(err) {
		return f, err
	}
	f.exceededLimit = errs.Has(err, errs.TooLarge)
	f.reason = strings.TrimPrefix(errs.From(err).Message, "content: ")
	return f, nil
}

// isInvalid reports whether a check has rejected its input, rather than failed to run.
func isInvalid(err error) bool {
	return errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.TooLarge)
}

// maxCachedFindingBytes limits a findingCache, which starts over when it is full.
const maxCachedFindingBytes = 8 << 20

// findingCache remembers findings. Many readers get the same value, and a repeated check meets it again.
type findingCache struct {
	mu     sync.Mutex
	byHash map[string]finding
	bytes  int
}

func (v *resolvedValue) hash() string { return hashOf(v.typ, v.content) + hashOf(api.JSON, v.schema) }

// grade returns the finding for a value, which it parses only the first time.
func (c *findingCache) grade(ctx context.Context, v *resolvedValue) (finding, error) {
	key := v.hash()
	if f, known := c.get(key); known {
		return f, nil
	}

	f, err := v.grade(ctx)
	if err == nil && !f.exceededLimit {
		c.put(key, f)
	}
	return f, err
}

func (c *findingCache) get(key string) (finding, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f, known := c.byHash[key]
	return f, known
}

func (c *findingCache) put(key string, f finding) {
	const entryOverhead = 64
	size := entryOverhead + len(key) + len(f.reason)

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHash == nil || c.bytes+size > maxCachedFindingBytes {
		c.byHash = map[string]finding{}
		c.bytes = 0
	}
	c.byHash[key] = f
	c.bytes += size
}

// Limits of the grading that one read does. A read must not wait for a busy sandbox.
const (
	maxReadParse = 256 << 10 // bytes of a value; the parsers cannot be interrupted, and only that of JSON is fast
	readTimeout  = 500 * time.Millisecond
)

// addProblems adds to the values of a read what is wrong with them although all references were followed. These
// problems change no hash, and keep no value from being used. values is empty, or in the order of list.
func (d *dependantsChecker) addProblems(res *resolver, area string, list []match, values []api.Value) {
	ctx, cancel := context.WithTimeout(res.ctx, readTimeout)
	defer cancel()

	// A change wakes all listeners at once. One of them grades the new values, and the others do not wait for it.
	isGrader := d.gradingRead.TryLock()
	if isGrader {
		defer d.gradingRead.Unlock()
	}
	findingOf := func(v *resolvedValue) finding {
		isQuick := v.typ == api.JSON || len(v.content) <= maxReadParse
		if !isGrader || !isQuick || ctx.Err() != nil {
			f, _ := d.findings.get(v.hash())
			return f
		}

		f, err := d.findings.grade(ctx, v)
		if err != nil || f.exceededLimit {
			return finding{}
		}
		return f
	}

	for i := range list {
		m := &list[i]
		if len(values) == 0 || values[0].Key != m.address.Key {
			continue // it is withheld
		}
		v := &values[0]
		values = values[1:]

		if m.content.Refs && v.Type != api.Text && v.Bytes != nil && len(v.Problems) == 0 {
			f := findingOf(&resolvedValue{typ: v.Type, content: v.Bytes, schema: res.schemaOf(m.address)})
			if f.condition != valid {
				v.Problems = append(v.Problems, "with its references resolved: "+f.summary(v.Type))
			}
		}
		v.Problems = append(v.Problems, res.filterProblems(area, v.Bytes, m.content.Filters)...)
	}
}

// schemaOf returns the schema of an item, or nil.
func (res *resolver) schemaOf(a api.Address) jsonSchema {
	row, ok := res.item(a)
	if !ok || row.Schema == nil {
		return nil
	}
	schema, _ := table.Content(res.view, table.SlotKey(row.ID, table.SlotSchema))
	return schema
}
