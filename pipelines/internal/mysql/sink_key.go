package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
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
	rules := connector.Column{Name: c.name, InKey: c.inKey, Text: c.kind == kindText || c.kind == kindBytes}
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
		if c.kind == kindText {
			k.Fix = fmt.Sprintf("ALTER TABLE %s MODIFY %s %s COLLATE %s NOT NULL", t.quoted(), quote(c.name),
				strings.Replace(strings.TrimPrefix(c.fullType, "var"), "char", "varchar", 1), exactCollation(server.dialect()))
		}
		key.Columns = append(key.Columns, k)
	}
	return key
}

// A collation may take two keys of the source for one, as most do with "a" and "a ". Statements then find a row only by
// its exact key, so that the second key is a duplicate instead of overwriting the first.

// hasLooseText reports whether a key needs that.
func hasLooseText(key *sqlsink.Key) bool {
	return slices.ContainsFunc(key.Columns, func(c sqlsink.KeyColumn) bool { return c.Loose && c.Text })
}

// sameText returns the condition that a text column has exactly the value of an expression.
func (c *column) sameText(value string) string {
	if c.dataType == "char" {
		value = "RTRIM(" + value + ")"
	}
	return "CAST(" + quote(c.name) + " AS BINARY) <=> CAST(CONVERT(" + value + " USING " + quote(c.charset) + ") AS BINARY)"
}

// where returns the condition that finds a key in the row's table, with its parameters.
func (r *sinkRow) where(key []any) (string, []any) {
	sql, args := r.table.match(r.table.key), slices.Clip(key)
	for n, i := range r.table.key {
		if c := &r.table.columns[i]; r.exact && c.kind == kindText {
			sql, args = sql+" AND "+c.sameText("?"), append(args, key[n])
		}
	}
	return sql, args
}

// explainDuplicate examines the error of a row with an exact key. It returns nil if the row may overwrite another.
func (s *sinkSession) explainDuplicate(ctx context.Context, row *sinkRow, duplicate error) error {
	t := row.table
	exact, args := row.where(row.key())
	others, err := s.conn.query(ctx, "SELECT 1 FROM "+t.quoted()+" WHERE "+t.match(t.key)+" AND NOT ("+exact+") FOR UPDATE",
		blobs(slices.Concat(row.key(), args))...)
	if err != nil {
		return err
	}
	if len(others) == 0 { // it is about another index
		return duplicate
	}
	return s.env.Doubt(api.AcceptDifferentKey, connector.Quoting(fmt.Errorf("%s takes the key %.200q for that of another row, "+
		"which it would overwrite: give the key's columns the collation %s", t, fmt.Sprint(row.key()...), exactCollation(s.conn.dialect()))))
}
