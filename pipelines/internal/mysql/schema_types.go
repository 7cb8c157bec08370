package mysql

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"

	"nekoq/pipelines/internal/ddl"
)

const (
	maxDecimalDigits = 65
	maxDecimalScale  = 30 // MariaDB allows 38
	maxBits          = 64
)

// targetColumn is a column with a type that the target has.
type targetColumn struct {
	ddl.Column
	charBytes int // of the longest character, or 1 for a binary string
}

// convert keeps a column's type if the target has it, and otherwise chooses one that holds its values.
func (w *schemaWriter) convert(t *ddl.Table, source ddl.Column) *targetColumn {
	c := &targetColumn{Column: source}
	if w.from == ddl.PostgreSQL || (w.from != w.to && !c.inBothDialects()) {
		c.Native = ddl.Native{}
	}

	if native := &c.Native; native.Collation != "" && w.collations[native.Collation] == 0 {
		t.Note("the target lacks the collation "+native.Collation+", so a binary one replaces it", c.Name)
		if native.Charset != "utf8mb4" {
			native.SQL = "" // the text may have more bytes in UTF-8
		}
		native.Collation = ""
	}

	if c.Native.SQL == "" {
		switch size := c.Type.Size; {
		case c.Type.Kind == ddl.Decimal && (size == 0 || size > maxDecimalDigits || c.Type.Scale > maxDecimalScale):
			t.Note(fmt.Sprintf("stored as text, because a value may exceed decimal(%d,%d)", maxDecimalDigits, maxDecimalScale), c.Name)
			c.Type = ddl.Type{Kind: ddl.Text}
		case c.Type.Kind == ddl.Bits && size > maxBits:
			c.Type.Kind = ddl.Text
		case c.Type.Kind == ddl.UUID: // MariaDB's own type rejects some variants
			c.Type = ddl.Type{Kind: ddl.Text, Size: 36}
		}
	}

	c.charBytes = 1
	if c.Type.Kind != ddl.Bytes {
		c.charBytes = cmp.Or(w.collations[c.Native.Collation], utf8.UTFMax)
	}
	t.Note(w.caveat(c.Type.Kind), c.Name)
	return c
}

// nativeName returns the name of the declared type, without its length and attributes.
func (c *targetColumn) nativeName() string {
	return c.Native.SQL[:strings.IndexAny(c.Native.SQL+" ", "( ")]
}

// inBothDialects reports whether the declared type holds the same values in all supported versions of MySQL and MariaDB.
func (c *targetColumn) inBothDialects() bool {
	switch c.nativeName() {
	case "uuid", "inet4", "inet6", "vector":
		return false
	}
	return c.Type.Scale <= maxDecimalScale
}

// caveat names the values of the source that the target's type for a kind cannot hold.
func (w *schemaWriter) caveat(k ddl.Kind) string {
	switch {
	case w.from == w.to:
	case k == ddl.JSON && w.to == ddl.MariaDB:
		return "a document with more than 31 levels is a bad record"
	case k == ddl.JSON:
		return "a document with more than 100 levels, or with a number that is no 64-bit integer or double, is a bad record"
	case w.from == ddl.MariaDB && k == ddl.Instant:
		return "a time after 2038-01-19 is a bad record, unless the type is DATETIME"
	case w.from != ddl.PostgreSQL:
	case k == ddl.Decimal, k == ddl.Float:
		return "NaN or infinity is a bad record"
	case k == ddl.Date, k == ddl.Timestamp, k == ddl.Instant:
		return "infinity or a year outside 1 to 9999 is a bad record"
	}
	return ""
}

func (c *targetColumn) definition() string {
	sql := cmp.Or(c.Native.SQL, typeSQL(c.Type))
	if sql == "geomcollection" { // only MySQL has this synonym
		sql = "geometrycollection"
	}
	if c.Native.Collation != "" {
		sql += " COLLATE " + quote(c.Native.Collation)
	}

	if c.NotNull {
		sql += " NOT NULL"
	} else if c.nativeName() == "timestamp" { // whose default depends on explicit_defaults_for_timestamp
		sql += " NULL"
	}
	return quote(c.Name) + " " + sql
}

func (c *targetColumn) keyPart() string {
	if c.Native.KeyPrefix > 0 {
		return fmt.Sprintf("%s(%d)", quote(c.Name), c.Native.KeyPrefix)
	}
	return quote(c.Name)
}

// typeSQL returns the narrowest type that holds a range of values. It avoids CHAR, which drops trailing
// spaces, and TIMESTAMP, which has only the years from 1970 to 2038.
func typeSQL(t ddl.Type) string {
	switch {
	case t.Kind == ddl.Text && t.Size > 0:
		return fmt.Sprintf("varchar(%d)", t.Size)
	case t.Kind == ddl.Bytes && t.Size > 0:
		return fmt.Sprintf("varbinary(%d)", t.Size)
	case t.Kind == ddl.Integer && t.Size <= 16:
		return "smallint"
	case t.Kind == ddl.Integer && t.Size <= 32:
		return "int"
	case t.Kind == ddl.Integer && t.Size <= 64:
		return "bigint"
	case t.Kind == ddl.Decimal:
		return fmt.Sprintf("decimal(%d,%d)", t.Size, t.Scale)
	case t.Kind == ddl.Float && t.Size == 32:
		return "float"
	case t.Kind == ddl.Bits:
		return fmt.Sprintf("bit(%d)", t.Size)
	case t.Kind == ddl.Time, t.Kind == ddl.Duration:
		return fmt.Sprintf("time(%d)", t.Scale)
	case t.Kind == ddl.Timestamp, t.Kind == ddl.Instant:
		return fmt.Sprintf("datetime(%d)", t.Scale)
	}
	return widestTypes[t.Kind]
}

var widestTypes = map[ddl.Kind]string{
	ddl.Text: "longtext", ddl.Bytes: "longblob", ddl.Integer: "decimal(20,0)", ddl.Float: "double",
	ddl.Boolean: "boolean", ddl.JSON: "json", ddl.Date: "date",
}
