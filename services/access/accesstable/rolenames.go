package accesstable

import (
	"slices"
	"strings"
)

// roleNames is an immutable set of a user's roles. Only its method all costs more if many of them are separate.
type roleNames struct {
	listed   []string       // sorted
	separate tree[struct{}] // the user's rows of UserRoles; nil if there are none
}

// all returns the sorted names.
func (n roleNames) all() []string {
	if n.separate == nil {
		return n.listed
	}
	return mergeNames(n.listed, n.separate.Keys())
}

func (n roleNames) has(name string) bool {
	if n.separate != nil {
		if _, found := n.separate.Get(name); found {
			return true
		}
	}
	return hasName(n.listed, name)
}

// hasFunc reports whether match accepts one of the names.
func (n roleNames) hasFunc(match func(name string) bool) bool {
	found := slices.ContainsFunc(n.listed, match)
	if !found && n.separate != nil {
		n.separate.Ascend("", func(name string, _ struct{}) bool {
			found = match(name)
			return !found
		})
	}
	return found
}

// count returns the number of names. One that is both listed and separate counts twice.
func (n roleNames) count() int {
	if n.separate == nil {
		return len(n.listed)
	}
	return len(n.listed) + n.separate.Len()
}

// withPrefix returns the sorted names that start with prefix.
func (n roleNames) withPrefix(prefix string) []string {
	var separate []string
	if n.separate != nil {
		n.separate.Ascend(prefix, func(name string, _ struct{}) bool {
			found := strings.HasPrefix(name, prefix)
			if found {
				separate = append(separate, name)
			}
			return found
		})
	}
	return mergeNames(withPrefix(n.listed, prefix), separate)
}

// mergeNames returns the sorted union of two sorted sets. It may be one of them.
func mergeNames(a, b []string) []string {
	switch {
	case len(b) == 0:
		return a
	case len(a) == 0:
		return b
	}
	return sortedSet(a, b)
}
