package postgres

import (
	"fmt"
	"strings"

	"nekoq/pipelines/internal/tableset"
)

// maxNameBytes is the length at which PostgreSQL silently cuts an identifier.
const maxNameBytes = 63

// tableName has a table's names as the catalog stores them.
type tableName struct{ schema, name string }

// parseTableName reads TABLE or SCHEMA.TABLE. As in SQL, a name is folded to lower case unless it is in
// double quotes. The default schema is public.
func parseTableName(text string) (tableName, error) {
	n, err := tableset.Postgres().ParseName(text)
	if max(len(n.Schema), len(n.Table)) > maxNameBytes {
		return tableName{}, fmt.Errorf("%q is not a table name: names in PostgreSQL have at most %d bytes", text, maxNameBytes)
	}
	return tableName{n.Schema, n.Table}, err
}

// String returns the name for messages and event types.
func (t tableName) String() string { return t.schema + "." + t.name }

// quoted returns the name for SQL.
func (t tableName) quoted() string { return quoteIdentifier(t.schema) + "." + quoteIdentifier(t.name) }

func quoteIdentifier(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
