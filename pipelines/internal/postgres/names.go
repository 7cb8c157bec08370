package postgres

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"nekoq/pipelines/internal/tableset"
)

// maxNameBytes is the length at which PostgreSQL silently cuts an identifier.
const maxNameBytes = 63

// tableName has a table's names as the catalog stores them.
type tableName struct{ schema, name string }

const identifierPattern = `("(?:[^"\x00]|"")+"|[^".\x00\s]+)`

var tableNamePattern = regexp.MustCompile(`^(?:` + identifierPattern + `\.)?` + identifierPattern + `$`)

// parseTableName reads TABLE or SCHEMA.TABLE. As in SQL, a name is folded to lower case unless it is in
// double quotes. The default schema is public.
func parseTableName(text string) (tableName, error) {
	match := tableNamePattern.FindStringSubmatch(text)
	if match == nil {
		return tableName{}, fmt.Errorf("%q is not a table name: use TABLE or SCHEMA.TABLE, with double quotes around a name that has capitals, spaces or dots", text)
	}

	t := tableName{schema: unquoteIdentifier(cmp.Or(match[1], "public")), name: unquoteIdentifier(match[2])}
	if len(t.schema) > maxNameBytes || len(t.name) > maxNameBytes {
		return tableName{}, fmt.Errorf("%q is not a table name: names in PostgreSQL have at most %d bytes", text, maxNameBytes)
	}
	return t, nil
}

// String returns the name for messages and event types.
func (t tableName) String() string { return t.schema + "." + t.name }

// quoted returns the name for SQL.
func (t tableName) quoted() string { return quoteIdentifier(t.schema) + "." + quoteIdentifier(t.name) }

func quoteIdentifier(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func unquoteIdentifier(text string) string {
	if text[0] == '"' {
		return strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)
	}
	return strings.Map(tableset.LowerASCII, text)
}
