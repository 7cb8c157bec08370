// Package rulewriter writes the rules for sets of names, which come from the permissions of another system.
package rulewriter

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/access/policy"
)

// Names is a set of names, as sorted spans that neither touch nor overlap.
type Names []policy.Span

// All has every name.
var All = Names{{}}

// One returns the set with a single name.
func One(name string) Names { return Names{policy.NameSpan(name)} }

func (n Names) Or(other Names) Names      { return policy.Merge(slices.Concat(n, other)) }
func (n Names) And(other Names) Names     { return policy.Intersect(n, other) }
func (n Names) Without(other Names) Names { return policy.Subtract(n, other) }
func (n Names) Has(name string) bool      { return len(n.And(One(name))) > 0 }
func (n Names) IsAll() bool               { return slices.Equal(n, All) }

// Below returns the names with a prefix before each.
func (n Names) Below(prefix string) (out Names) {
	for _, s := range n {
		end := prefix + s.To
		if s.To == "" {
			end = policy.PrefixSpan(prefix).To
		}
		out = append(out, policy.Span{From: prefix + s.From, To: end})
	}
	return out
}

// Report takes what a translation changes, and what it leaves out.
type Report interface {
	Change(reason string, args ...any)
	Leave(reason string, args ...any)
}

// List writes the rules of one account.
type List struct {
	Report
	Via   string // the listeners of the following rules
	Lines []string
	Err   error // a deny rule is missing, so the others must not be used
}

// Allow appends allow rules, and reports the names that none can express.
func (l *List) Allow(actions, kind string, n Names) {
	for _, s := range l.add("allow "+actions, kind, n) {
		l.Leave("%s on the %s names %.200q, which no rule can express", actions, kind, s)
	}
}

// Deny appends deny rules, or sets Err.
func (l *List) Deny(actions, kind string, n Names) {
	if missing := l.add("deny "+actions, kind, n); len(missing) > 0 {
		l.Err = fmt.Errorf("no rule can deny %s on the %s names %.200q; simplify its permissions", actions, kind, missing[0])
	}
}

// add appends the rules for a set of names, and returns the part that the syntax cannot express.
func (l *List) add(effect, kind string, n Names) (missing Names) {
	for _, s := range n {
		if line, ok := l.format(effect, kind, s); ok {
			l.Lines = append(l.Lines, line)
		} else if at := splitPoint(s); at > s.From && (s.To == "" || at < s.To) {
			missing = append(missing, l.add(effect, kind, Names{{From: s.From, To: at}, {From: at, To: s.To}})...)
		} else {
			missing = append(missing, s)
		}
	}
	return missing
}

// splitPoint returns where to split a span that is not valid as FROM..TO.
func splitPoint(s policy.Span) string {
	if dots := strings.Index(s.From, ".."); dots >= 0 {
		return policy.PrefixSpan(s.From[:dots+2]).To
	}
	if strings.HasSuffix(s.From, ".") {
		return policy.NameSpan(s.From).To
	}
	return "\xff" // the rest of an open range is a prefix
}

var (
	nameEscapes = strings.NewReplacer("%", "%25", "*", "%2A", "..", "%2E%2E")
	hostEscapes = strings.NewReplacer("*", "%2A", "..", "%2E%2E")
)

// format returns a rule for exactly the names of s. The parser decides which spelling is right, so that no
// name from a source can turn into syntax.
func (l *List) format(effect, kind string, s policy.Span) (string, bool) {
	escaped := nameEscapes.Replace(s.From)
	host, name, _ := strings.Cut(s.From, "/")
	if kind == "vhost" {
		escaped = hostEscapes.Replace(host) + "/" + nameEscapes.Replace(name)
	}
	for _, text := range []string{s.String(), escaped, escaped + "*", s.From + ".." + s.To} {
		if quoted := strconv.Quote(text); quoted != `"`+text+`"` || strings.Contains(text, " ") {
			text = quoted
		}

		line := effect + " " + kind + "/" + text + " via " + l.Via
		if rule, err := policy.Parse("rule", line); err == nil && rule.Names == s {
			return line, true
		}
	}
	return "", false
}
