package sqlsink

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// KeyCheck warns once if changes have another key than their target. That is not an error, because both keys may be
// unique, as when the source's includes the column by which it is partitioned.
type KeyCheck struct {
	Table   string
	Columns []string // of its primary key

	warned bool
}

// Compare checks the key of a change.
func (k *KeyCheck) Compare(env *connector.Env, c *Change) {
	if k.warned || len(c.Key) == 0 || c.Plain || len(c.Key) == len(k.Columns) && !slices.ContainsFunc(c.Key, k.lacks) {
		return
	}

	var names []string
	for _, f := range c.Key {
		names = append(names, string(f.Name))
	}
	k.warned = true
	env.Warn(fmt.Errorf("the changes of %s have the key (%.500s), but the target %s has the primary key (%s), so rows may overwrite "+
		"each other or stay behind: give the target the source's key, and copy the table again",
		c.Origin, strings.Join(names, ", "), k.Table, strings.Join(k.Columns, ", ")))
}

func (k *KeyCheck) lacks(f change.Field) bool {
	return !slices.ContainsFunc(k.Columns, func(name string) bool {
		return name == string(f.Name) || strings.EqualFold(name, string(f.Name))
	})
}
