package postgres

import (
	"fmt"
	"strings"

	"nekoq/pipelines/internal/tableset"
)

// maxNameBytes is the length at which PostgreSQL silently cuts an identifier.
const maxNameBytes = 63

// tableName has a table's names as the catalog stores them.
type tableName = tableset.Name

// parseTableName reads TABLE or SCHEMA.TABLE. As in SQL, a name is folded to lower case unless it is in
// double quotes. The default schema is public.
func parseTableName(text string) (tableName, error) {
	n, err := tableset.Postgres().ParseName(text)
	if max(len(n.Schema), len(n.Table)) > maxNameBytes {
		return tableName{}, fmt.Errorf("%q is not a table name: names in PostgreSQL have at most %d bytes", text, maxNameBytes)
	}
	return n, err
}

// quoteTable returns the name for SQL.
func quoteTable(t tableName) string {
	return quoteIdentifier(t.Schema) + "." + quoteIdentifier(t.Table)
}

func quoteIdentifier(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
