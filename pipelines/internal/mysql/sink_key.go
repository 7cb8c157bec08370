package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/pipelines/internal/sqlvalue"
)

func sourceColumns(ctx context.Context, env connector.Env, database, name string) (columns []connector.Column, _ error) {
	c, err := connectToSource(ctx, env)
	if err != nil {
		return nil, err
	}
	defer c.close()

	t := table{tableName: tableName{database, name}}
	err = t.loadColumns(ctx, c)
	for i := range t.columns {
		columns = append(columns, t.columns[i].comparison())
	}
	return columns, err
}

func (c *column) comparison() connector.Column {
	rules := connector.Column{Name: c.name, BaseType: c.dataType, InKey: c.inKey, Text: c.kind == kindText || c.kind == kindBytes}
	rules.Caseless = !rules.Text && c.kind != kindEnum && c.kind != kindSet && c.kind != kindJSON
	if c.kind == kindText {
		rules.Pads = c.dataType == "char" || !strings.Contains(c.collation, "_nopad_") && !strings.Contains(c.collation, "_0900_")
		if !strings.HasSuffix(c.collation, "_bin") {
			rules.Collation = strings.TrimPrefix(c.collation, c.charset)
		}
	}
	return rules
}

func (t *table) sinkKey(server *conn) *sqlsink.Key {
	key := &sqlsink.Key{Table: t.String()}
	for _, i := range t.key {
		c := &t.columns[i]
		k := sqlsink.KeyColumn{Column: c.comparison(), Type: c.value, Declared: strings.TrimSpace(c.fullType + " " + c.collation)}
		k.Folds = strings.HasSuffix(k.Collation, "_ci") || strings.Contains(k.Collation, "_ai_")
		k.Fix = "make it a VARCHAR with the collation " + exactCollation(server.dialect()) + ", empty the table and recopy it"
		switch c.kind {
		case kindText:
			k.Fix = fmt.Sprintf("ALTER TABLE %s MODIFY %s %s COLLATE %s NOT NULL", t.quoted(), quote(c.name),
				strings.Replace(strings.TrimPrefix(c.fullType, "var"), "char", "varchar", 1), exactCollation(server.dialect()))
		case kindSet:
			k.Stores = c.sortMembers
		case kindTime: // it has only the formats of a time of day
			k.Type = &sqlvalue.Type{Class: sqlvalue.Time}
		}
		key.Columns = append(key.Columns, k)
	}
	return key
}

// A collation may take two keys of the source for one, as most do with "a" and "a ". Statements then find a row only by
// its exact key, so that the second key is a duplicate instead of overwriting the first.

// isLoose reports whether the nth column of the row's key needs that.
func (r *sinkRow) isLoose(n int) bool {
	kind := r.table.columns[r.table.key[n]].kind
	return r.keyCheck.Columns[n].Loose && (kind == kindText || kind == kindInet)
}

// hasLoose reports whether such a column is of a kind.
func (r *sinkRow) hasLoose(k kind) bool {
	for n, i := range r.table.key {
		if r.isLoose(n) && r.table.columns[i].kind == k {
			return true
		}
	}
	return false
}

// sameText returns the condition that a column has exactly the text of an expression.
func (c *column) sameText(value string) string {
	if c.kind == kindInet {
		return "CAST(CONCAT(" + quote(c.name) + ") AS BINARY) <=> CAST(" + value + " AS BINARY)"
	}
	if c.dataType == "char" {
		value = "RTRIM(" + value + ")"
	}
	return "CAST(" + quote(c.name) + " AS BINARY) <=> CAST(CONVERT(" + value + " USING " + quote(c.charset) + ") AS BINARY)"
}

// where returns the condition that finds a key in the row's table, with its parameters.
func (r *sinkRow) where(key []any) (string, []any) {
	sql, args := r.table.match(r.table.key), slices.Clip(key)
	for n, i := range r.table.key {
		if r.exact && r.isLoose(n) {
			sql, args = sql+" AND "+r.table.columns[i].sameText("?"), append(args, key[n])
		}
	}
	return sql, args
}

// compareKeys looks for a row that matches the key of one of some rows, but has another text as its own.
// To find one is an error, unless the pipeline accepts that.
func (s *sinkSession) compareKeys(ctx context.Context, rows []sinkRow) (found bool, _ error) {
	t, key := rows[0].table, rows[0].keyCheck
	for n, i := range t.key {
		c := &t.columns[i]
		if !rows[0].isLoose(n) {
			continue
		}

		var args []any
		for _, row := range rows {
			args = append(append(append(args, row.values[n]), row.key()...), row.values[n])
		}
		sql := "(SELECT ?, CONCAT(" + quote(c.name) + ") FROM " + t.quoted() +
			" WHERE " + t.match(t.key) + " AND NOT (" + c.sameText("?") + ") FOR UPDATE)"
		others, err := s.conn.query(ctx, sql+strings.Repeat(" UNION ALL "+sql, len(rows)-1), blobs(args)...)
		if err != nil {
			return false, err
		}
		if len(others) > 0 {
			return true, key.Mismatch(&s.env, &key.Columns[n], others[0][0], others[0][1])
		}
	}
	return false, nil
}
