package accounts

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/access/policy"
)

// names is a set of names, as sorted spans that neither touch nor overlap.
type names []policy.Span

var allNames = names{{}}

func oneName(name string) names { return names{policy.NameSpan(name)} }

func (n names) or(other names) names      { return policy.Merge(slices.Concat(n, other)) }
func (n names) and(other names) names     { return policy.Intersect(n, other) }
func (n names) without(other names) names { return policy.Subtract(n, other) }
func (n names) has(name string) bool      { return len(n.and(oneName(name))) > 0 }
func (n names) isAll() bool               { return slices.Equal(n, allNames) }

// below returns the names with a prefix before each.
func (n names) below(prefix string) (out names) {
	for _, s := range n {
		end := prefix + s.To
		if s.To == "" {
			end = policy.PrefixSpan(prefix).To
		}
		out = append(out, policy.Span{From: prefix + s.From, To: end})
	}
	return out
}

// ruleList writes the rules of one account.
type ruleList struct {
	subject
	via   string // the listeners of the following rules
	lines []string
	err   error // a deny rule is missing, so the others must not be used
}

func (l *ruleList) allow(actions, kind string, n names) {
	for _, s := range l.add("allow "+actions, kind, n) {
		l.leave("%s on the %s names %.200q, which no rule can express", actions, kind, s)
	}
}

func (l *ruleList) deny(actions, kind string, n names) {
	if missing := l.add("deny "+actions, kind, n); len(missing) > 0 {
		l.err = fmt.Errorf("no rule can deny %s on the %s names %.200q; simplify its permissions", actions, kind, missing[0])
	}
}

// add appends the rules for a set of names, and returns the part that the syntax cannot express.
func (l *ruleList) add(effect, kind string, n names) (missing names) {
	for _, s := range n {
		if line, ok := l.format(effect, kind, s); ok {
			l.lines = append(l.lines, line)
		} else if at := splitPoint(s); at > s.From && (s.To == "" || at < s.To) {
			missing = append(missing, l.add(effect, kind, names{{From: s.From, To: at}, {From: at, To: s.To}})...)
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

var nameEscapes = strings.NewReplacer("%", "%25", "*", "%2A", "..", "%2E%2E")

// format returns a rule for exactly the names of s. The parser decides which spelling is right, so that no
// name from a source can turn into syntax.
func (l *ruleList) format(effect, kind string, s policy.Span) (string, bool) {
	escaped := nameEscapes.Replace(s.From)
	for _, text := range []string{s.String(), escaped, escaped + "*", s.From + ".." + s.To} {
		if quoted := strconv.Quote(text); quoted != `"`+text+`"` || strings.Contains(text, " ") {
			text = quoted
		}

		line := effect + " " + kind + "/" + text + " via " + l.via
		if rule, err := policy.Parse("rule", line); err == nil && rule.Names == s {
			return line, true
		}
	}
	return "", false
}
