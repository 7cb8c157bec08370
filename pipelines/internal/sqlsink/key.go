package sqlsink

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// KeyCheck finds changes that have another key than their target. A pipeline can accept that, because both keys may be
// unique, as when the source's includes the column by which it is partitioned.
type KeyCheck struct {
	Table   string
	Columns []string         // of its primary key
	Types   []*sqlvalue.Type // of those columns

	accepted bool
}

// Compare checks the key of a change.
func (k *KeyCheck) Compare(env *connector.Env, c *Change) error {
	if k.accepted || len(c.Key) == 0 || c.Plain || len(c.Key) == len(k.Columns) && !slices.ContainsFunc(c.Key, k.differs) {
		return nil
	}

	var names []string
	for _, f := range c.Key {
		names = append(names, string(f.Name))
	}
	k.accepted = env.Task.Spec.Accepts(api.AcceptDifferentKey)
	return env.Doubt(api.AcceptDifferentKey, fmt.Errorf(
		"the changes of %s have the key (%.500s), but the target %s has the primary key (%s), "+
			`so rows may overwrite each other or stay behind: give the target the source's key and its types (an integer takes "01" for "1")`,
		c.Origin, strings.Join(names, ", "), k.Table, strings.Join(k.Columns, ", ")))
}

var unusualInteger = regexp.MustCompile(`^"(-0|-?0\d+|[-+\d]*([+. ]|\d[eE])[-+.eE \d]*)"$`)

// differs reports whether the target's key lacks a field, or would take its text for another, as "01" for "1".
func (k *KeyCheck) differs(f change.Field) bool {
	i := slices.IndexFunc(k.Columns, func(name string) bool {
		return name == string(f.Name) || strings.EqualFold(name, string(f.Name))
	})
	return i < 0 || f.Value[0] == '"' && k.Types[i].Class == sqlvalue.Integer && unusualInteger.Match(f.Value)
}
