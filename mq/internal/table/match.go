package table

import (
	"maps"
	"slices"
	"strings"
)

// matchesPattern reports whether a routing key matches a pattern of dot-separated words. "*" matches one
// word, and a final ">" one or more. The patterns "" and ">" match every key, including the empty key.
func matchesPattern(pattern, key string) bool {
	if pattern == "" || pattern == ">" {
		return true
	}
	for {
		want, restOfPattern, morePattern := strings.Cut(pattern, ".")
		if want == ">" && !morePattern {
			return key != ""
		}
		word, restOfKey, moreKey := strings.Cut(key, ".")
		if want != "*" && want != word || word == "" && want == "*" || morePattern != moreKey {
			return false
		}
		if !morePattern {
			return true
		}
		pattern, key = restOfPattern, restOfKey
	}
}

func (b *Binding) matchesHeaders(header func(name string) []string) bool {
	if len(b.Headers) == 0 {
		return true
	}
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		if slices.Contains(header(name), b.Headers[name]) == b.AnyHeader {
			return b.AnyHeader // one match decides "any", and one mismatch decides "all"
		}
	}
	return !b.AnyHeader
}

// isExact reports whether the binding matches one literal key and ignores headers.
func (b *Binding) isExact() bool {
	return len(b.Headers) == 0 && b.Pattern != "" && !strings.ContainsAny(b.Pattern, "*>")
}
