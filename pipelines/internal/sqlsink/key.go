package sqlsink

import (
	"fmt"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// KeyCheck finds changes that have another key than their target. A pipeline can accept that, because both keys may be
// unique, as when the source's includes the column by which it is partitioned.
type KeyCheck struct {
	Table   string
	Columns []string // of its primary key

	accepted bool
}

// Compare checks the key of a change.
func (k *KeyCheck) Compare(env *connector.Env, c *Change) error {
	if k.accepted || len(c.Key) == 0 || c.Plain || len(c.Key) == len(k.Columns) && !slices.ContainsFunc(c.Key, k.lacks) {
		return nil
	}

	var names []string
	for _, f := range c.Key {
		names = append(names, string(f.Name))
	}
	k.accepted = env.Task.Spec.Accepts(api.AcceptDifferentKey)
	return env.Doubt(api.AcceptDifferentKey, fmt.Errorf(
		"the changes of %s have the key (%.500s), but the target %s has the primary key (%s), "+
			"so rows may overwrite each other or stay behind: give the target the source's key",
		c.Origin, strings.Join(names, ", "), k.Table, strings.Join(k.Columns, ", ")))
}

func (k *KeyCheck) lacks(f change.Field) bool {
	return !slices.ContainsFunc(k.Columns, func(name string) bool {
		return name == string(f.Name) || strings.EqualFold(name, string(f.Name))
	})
}
