package policy

import (
	"cmp"
	"slices"
)

// Span is the names from From up to To, which is not in it. To "" has no end, so the zero
// Span is every name.
type Span struct{ From, To string }

// NameSpan is one name.
func NameSpan(name string) Span { return Span{name, name + "\x00"} }

// PrefixSpan is the names that begin so.
func PrefixSpan(prefix string) Span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return Span{prefix, prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return Span{From: prefix}
}

// endsBefore compares ends: "" comes last.
func endsBefore(a, b string) bool { return a != "" && (b == "" || a < b) }

func (s Span) isEmpty() bool { return s.To != "" && s.From >= s.To }

// has tells whether all of other is in s.
func (s Span) has(other Span) bool { return s.From <= other.From && !endsBefore(s.To, other.To) }

// meets tells whether the two have a name in common.
func (s Span) meets(other Span) bool {
	return (s.To == "" || other.From < s.To) && (other.To == "" || s.From < other.To)
}

// merge gives the same names as sorted spans that neither touch nor overlap.
func merge(in []Span) (out []Span) {
	slices.SortFunc(in, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range in {
		if s.isEmpty() {
			continue
		}
		if n := len(out); n > 0 && (out[n-1].To == "" || s.From <= out[n-1].To) {
			if endsBefore(out[n-1].To, s.To) {
				out[n-1].To = s.To
			}
			continue
		}
		out = append(out, s)
	}
	return out
}

// subtract takes the names of denied out of allowed; both are merged.
func subtract(allowed, denied []Span) (out []Span) {
	for _, s := range allowed {
		open := true // something of s is left
		for _, d := range denied {
			if !d.meets(s) {
				continue
			}
			if s.From < d.From {
				out = append(out, Span{s.From, d.From})
			}
			if d.To == "" || !endsBefore(d.To, s.To) {
				open = false
				break
			}
			s.From = d.To
		}

		if open {
			out = append(out, s)
		}
	}
	return out
}

// Intersect gives the names that both have; both are merged.
func Intersect(a, b []Span) (out []Span) {
	for _, x := range a {
		for _, y := range b {
			if !x.meets(y) {
				continue
			}
			both := Span{From: max(x.From, y.From), To: x.To}
			if endsBefore(y.To, x.To) {
				both.To = y.To
			}
			out = append(out, both)
		}
	}
	return out
}

// covers tells whether one of the merged spans has all of s.
func covers(spans []Span, s Span) bool {
	at, exact := slices.BinarySearchFunc(spans, s.From, func(x Span, from string) int { return cmp.Compare(x.From, from) })
	if !exact {
		at--
	}
	return at >= 0 && spans[at].has(s)
}

// String gives the span as a rule has it.
func (s Span) String() string {
	switch s {
	case Span{}:
		return "*"
	case NameSpan(s.From):
		return s.From
	case PrefixSpan(s.From):
		return s.From + "*"
	}
	return s.From + ".." + s.To
}
