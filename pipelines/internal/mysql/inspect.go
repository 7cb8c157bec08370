package mysql

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/internal/sqlvalue"
)

// inspector describes a row by the parameters that would write it. Columns that no record has are not
// compared, and NULL equals an absent field.
type inspector struct {
	session session
	decoder *rowDecoder
	encoder encoder
	seen    map[tableColumn]bool
}

type tableColumn struct {
	table  tableName
	column string
}

func openInspector(ctx context.Context, env connector.Env) (connector.Inspector, error) {
	server, err := newServer(env, env.Task.Spec.Sink.MySQL.URL.Value)
	if err != nil {
		return nil, err
	}
	in := &inspector{seen: map[tableColumn]bool{}}
	in.session.server, in.encoder.charsets.session.server = server, server
	if in.decoder, err = newRowDecoder(server); err != nil {
		return nil, err
	}

	// These are scanned even if the source has no row for them.
	err = in.session.do(ctx, func(c *conn) error {
		for _, name := range in.decoder.KnownTargets() {
			if _, err := in.decoder.load(ctx, c, tableName{name.Schema, name.Table}); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return in, nil
}

func (in *inspector) Close() error {
	in.session.close()
	in.encoder.charsets.session.close()
	return nil
}

func (in *inspector) Expect(ctx context.Context, records []connector.Record, emit func(string, []byte)) error {
	var rows []sinkRow
	var rejected connector.Rejected
	err := in.session.do(ctx, func(c *conn) (err error) {
		rows, rejected, err = in.decoder.decode(ctx, c, records)
		return err
	})
	if err != nil {
		return err
	}

	for i := range rows {
		row := &rows[i]
		if row.action != sqlsink.Upsert {
			return fmt.Errorf("the record %s updates or deletes rows of %s: only a source of whole rows can be verified",
				records[row.index].Attribute("id"), row.table)
		}
		for _, column := range row.columns {
			in.seen[tableColumn{row.table.tableName, row.table.columns[column].name}] = true
		}
		emit(row.entry())
	}

	// The sink cannot have these, so they show as missing.
	for _, r := range rejected {
		emit(fmt.Sprintf("record %s (%v)", records[r.Index].Attribute("id"), r.Err), nil)
	}
	return nil
}

func (in *inspector) Scan(ctx context.Context, emit func(string, []byte)) error {
	in.session.close() // it may have been idle for long, and a scan cannot be repeated
	return in.session.do(ctx, func(c *conn) error {
		for name := range in.decoder.tables {
			if err := in.scanTable(ctx, c, name, emit); err != nil {
				return err
			}
		}
		return nil
	})
}

func (in *inspector) scanTable(ctx context.Context, c *conn, name tableName, emit func(string, []byte)) error {
	t, err := in.decoder.load(ctx, c, name)
	if err != nil {
		return err
	}
	row := sinkRow{table: t, columns: slices.Clone(t.key)}
	for i := range t.columns {
		if in.seen[tableColumn{name, t.columns[i].name}] && !slices.Contains(t.key, i) {
			row.columns = append(row.columns, i)
		}
	}

	cur := cursor{table: t}
	for done := false; !done && err == nil; {
		done, err = cur.next(ctx, c, &in.encoder, func(stored *change.Row, _ error) int {
			row.values = row.values[:0]
			for _, i := range row.columns {
				value, err := t.columns[i].parameter(stored.Field(i, t.columns[i].changeType()))
				if err != nil { // no record can have written it, so it differs
					value = string(stored.Value(i))
				}
				row.values = append(row.values, value)
			}
			emit(row.entry())
			return len(stored.JSON)
		})
	}
	return err
}

var escapeEntryKey = strings.NewReplacer("%", "%25", "/", "%2F")

// entry returns a row's key, such as shop.orders/7, and its content.
func (r *sinkRow) entry() (key string, content []byte) {
	key = r.table.String()
	for n, value := range r.values {
		if value == nil {
			continue
		}
		c := &r.table.columns[r.columns[n]]
		text := c.canonical(value)
		if n < len(r.table.key) {
			key += "/" + escapeEntryKey.Replace(text)
		}
		content = fmt.Appendf(content, "%s\x00%d:%s", c.name, len(text), text)
	}
	return key, content
}

// canonical returns the same text for parameters that the column stores alike.
func (c *column) canonical(value any) string {
	if b, ok := value.([]byte); ok {
		return base64.StdEncoding.EncodeToString(b)
	}
	text := string(appendText(nil, value))
	switch {
	case c.dataType == "char":
		return strings.TrimRight(text, " ")
	case c.kind == kindUUID:
		return strings.ToLower(text)
	case c.kind == kindSet:
		return strings.Join(slices.Sorted(strings.SplitSeq(text, ",")), ",")
	case c.kind == kindJSON:
		var tree any
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if decoder.Decode(&tree) == nil {
			sorted, _ := json.Marshal(canonicalNumbers(tree))
			return string(sorted)
		}
	}
	return text
}

func canonicalNumbers(tree any) any {
	switch v := tree.(type) {
	case map[string]any:
		for name, member := range v {
			v[name] = canonicalNumbers(member)
		}
	case []any:
		for i, element := range v {
			v[i] = canonicalNumbers(element)
		}
	case json.Number:
		if plain, ok := sqlvalue.Plain([]byte(v)); ok {
			return json.Number(plain)
		}
	}
	return tree
}
