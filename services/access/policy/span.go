package policy

import (
	"cmp"
	"slices"
)

// Span is the range of names [From, To). An empty To means no upper bound, so the zero Span contains every name.
type Span struct{ From, To string }

// NameSpan returns the span that contains only name.
func NameSpan(name string) Span { return Span{name, name + "\x00"} }

// PrefixSpan returns the span of all names with the given prefix.
func PrefixSpan(prefix string) Span {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return Span{prefix, prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return Span{From: prefix}
}

// endsBefore reports whether the upper bound a is less than b, where "" is infinity.
func endsBefore(a, b string) bool { return a != "" && (b == "" || a < b) }

func (s Span) isEmpty() bool { return s.To != "" && s.From >= s.To }

func (s Span) contains(other Span) bool { return s.From <= other.From && !endsBefore(s.To, other.To) }

func (s Span) overlaps(other Span) bool {
	return (s.To == "" || other.From < s.To) && (other.To == "" || s.From < other.To)
}

// Merge returns the same names as sorted spans that neither touch nor overlap. It reorders its argument.
func Merge(in []Span) (out []Span) {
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

// Subtract returns the names that are in allowed but not in denied. Both lists must be merged.
func Subtract(allowed, denied []Span) (out []Span) {
	for _, s := range allowed {
		for len(denied) > 0 && denied[0].To != "" && denied[0].To <= s.From {
			denied = denied[1:] // it also ends before the later spans
		}

		hasRemainder := true
		for _, d := range denied {
			if !d.overlaps(s) {
				break
			}
			if s.From < d.From {
				out = append(out, Span{s.From, d.From})
			}
			if d.To == "" || !endsBefore(d.To, s.To) {
				hasRemainder = false
				break
			}
			s.From = d.To
		}

		if hasRemainder {
			out = append(out, s)
		}
	}
	return out
}

// Intersect returns the names that are in both lists. Each list must be sorted and disjoint.
func Intersect(a, b []Span) (out []Span) {
	for _, x := range a {
		for _, y := range b {
			if !x.overlaps(y) {
				continue
			}
			overlap := Span{From: max(x.From, y.From), To: x.To}
			if endsBefore(y.To, x.To) {
				overlap.To = y.To
			}
			out = append(out, overlap)
		}
	}
	return out
}

// covers reports whether one of the merged spans contains s.
func covers(spans []Span, s Span) bool {
	at, exact := slices.BinarySearchFunc(spans, s.From, func(x Span, from string) int { return cmp.Compare(x.From, from) })
	if !exact {
		at--
	}
	return at >= 0 && spans[at].contains(s)
}

// String formats the span in rule syntax.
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
