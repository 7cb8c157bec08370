package tableset

import (
	"slices"
	"strings"

	"nekoq/pipelines/api"
)

// excludedPrefix marks an entry of exclude_tables. No entry of tables begins with a dot.
const excludedPrefix = ".exclude "

// Entries returns the tables and excluded tables of a source as one list. Pipelines and positions store that
// list to remember which tables an earlier definition has selected.
func Entries(source *api.DatabaseSource) []string {
	entries := slices.Clone(source.Tables)
	for _, text := range source.ExcludeTables {
		entries = append(entries, excludedPrefix+text)
	}
	return entries
}

// SourceOf is the inverse of Entries.
func SourceOf(entries []string) *api.DatabaseSource {
	source := &api.DatabaseSource{}
	for _, entry := range entries {
		if text, isExcluded := strings.CutPrefix(entry, excludedPrefix); isExcluded {
			source.ExcludeTables = append(source.ExcludeTables, text)
		} else {
			source.Tables = append(source.Tables, entry)
		}
	}
	return source
}
