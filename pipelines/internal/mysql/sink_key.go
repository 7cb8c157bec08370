package mysql

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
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

	t := table{tableName: tableName{Schema: database, Table: name}}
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
		rules.Pads = c.dataType == "char" || (!strings.Contains(c.collation, "_nopad_") && !strings.Contains(c.collation, "_0900_"))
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
		case kindInet:
			k.Stores = standardAddress
		case kindTime: // unlike an interval, it has no units
			k.Type = &sqlvalue.Type{Class: sqlvalue.Time}
		}
		key.Columns = append(key.Columns, k)
	}
	return key
}

// leadingZeros matches those of an IPv4 address, which only the server reads.
var leadingZeros = regexp.MustCompile(`\b0+\B`)

// standardAddress returns an IP address as the source spells it, and any other text as it is.
func standardAddress(text string) string {
	address, err := netip.ParseAddr(text)
	if err != nil {
		address, err = netip.ParseAddr(leadingZeros.ReplaceAllString(text, ""))
	}
	if err != nil {
		return text
	}
	return address.String()
}

// A collation may take two keys of the source for one, as most do with "a" and "a ". Statements then find a row only by
// its exact key, so that the second key is a duplicate instead of overwriting the first.

// isLoose reports whether a column of the row's table needs that.
func (r *sinkRow) isLoose(column int) bool {
	n := slices.Index(r.table.key, column)
	return n >= 0 && r.keyCheck.Columns[n].Loose && r.table.columns[column].kind == kindText
}

// sameText returns the condition that a column has exactly the text of an expression.
func (c *column) sameText(value string) string {
	return "CAST(" + quote(c.name) + " AS BINARY) <=> CAST(CONVERT(" + value + " USING " + quote(c.charset) + ") AS BINARY)"
}

// where returns the condition that finds a key in the row's table, with its parameters.
func (r *sinkRow) where(key []any) (string, []any) {
	sql := r.table.match(r.table.key)
	args := slices.Clip(key)
	for n, i := range r.table.key {
		if r.exact && r.isLoose(i) {
			sql += " AND " + r.table.columns[i].sameText("?")
			args = append(args, key[n])
		}
	}
	return sql, args
}

// explainDuplicate examines the error of a row with an exact key. It returns nil if the row may overwrite another.
func (s *sinkSession) explainDuplicate(ctx context.Context, row *sinkRow, duplicate error) error {
	t := row.table
	for n, i := range t.key {
		if !row.isLoose(i) {
			continue
		}
		c := &t.columns[i]
		sql := "SELECT " + quote(c.name) + " FROM " + t.quoted() + " WHERE " + t.match(t.key) + " AND NOT (" + c.sameText("?") + ") FOR UPDATE"
		others, err := s.conn.query(ctx, sql, blobs(append(slices.Clip(row.key()), row.values[n]))...)
		if err != nil {
			return err
		}
		if len(others) > 0 {
			return row.keyCheck.Mismatch(&s.env, &row.keyCheck.Columns[n], fmt.Sprint(row.values[n]), others[0][0])
		}
	}
	return duplicate // it is about another index
}
