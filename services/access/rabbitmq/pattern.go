package rabbitmq

import (
	"errors"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"

	"nekoq/services/access/policy"
	"nekoq/services/access/rulewriter"
	"nekoq/services/errs"
	"nekoq/services/limits"
)

// Limits of a permission's regular expression, and of its expansion.
const (
	maxPatternBytes = 16 << 10
	maxPatternSize  = 1 << 19 // as measured by limits.RegexpSize
	maxAlternatives = policy.MaxRules
	maxClassSize    = 64
	maxExpandBytes  = 16 << 20
)

// patternSyntax leaves out classes such as \pL, which take kilobytes each and have no equivalent anyway.
const patternSyntax = syntax.Perl &^ syntax.UnicodeGroups

// An alternative is a string with one rune for each byte of a name, and with these marks.
const (
	markBegin = "\u0100" // ^
	markEnd   = "\u0101" // $
	markOne   = "\u0102" // .
	markAny   = "\u0103" // .*
)

// namesMatching returns the names and prefixes that a RabbitMQ permission matches. If exact is false,
// it matches other names too. Names are not empty, and RabbitMQ strips their line breaks.
func namesMatching(expression string) (n rulewriter.Names, exact bool) {
	if expression == "" || len(expression) > maxPatternBytes {
		return nil, expression == ""
	}

	// RabbitMQ matches bytes, and not UTF-8.
	var bytewise []rune
	for _, b := range []byte(expression) {
		bytewise = append(bytewise, rune(b))
	}
	re, err := syntax.Parse(string(bytewise), patternSyntax)
	if err != nil {
		return nil, false
	}
	if size, err := limits.RegexpSize(expression); err != nil || size > maxPatternSize {
		return nil, false
	}

	var e expander
	var spans []policy.Span
	for _, alternative := range e.expand(re.Simplify()) {
		spans = append(spans, e.namesOf(alternative)...)
	}
	n = policy.Merge(spans)
	return n, !e.lossy || n.IsAll()
}

// expander turns a regular expression into a list of alternatives.
type expander struct {
	lossy bool // it has dropped some matches
	spent int
}

func (e *expander) drop() []string {
	e.lossy = true
	return nil
}

func (e *expander) expand(re *syntax.Regexp) []string {
	if e.spent += 16; e.spent > maxExpandBytes {
		return e.drop()
	}

	switch re.Op {
	case syntax.OpEmptyMatch:
		return []string{""}
	case syntax.OpBeginText, syntax.OpBeginLine:
		return []string{markBegin}
	case syntax.OpEndText, syntax.OpEndLine:
		return []string{markEnd}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{markOne}
	case syntax.OpLiteral:
		return e.literal(re)
	case syntax.OpCharClass:
		return e.class(re)
	case syntax.OpCapture:
		return e.expand(re.Sub[0])
	case syntax.OpQuest:
		return append(e.expand(re.Sub[0]), "")
	case syntax.OpStar, syntax.OpPlus:
		return e.repetition(re)

	case syntax.OpAlternate:
		var out []string
		for _, sub := range re.Sub {
			out = append(out, e.expand(sub)...)
		}
		return out
	case syntax.OpConcat:
		out := []string{""}
		for _, sub := range re.Sub {
			out = e.product(out, e.expand(sub))
		}
		return out
	}
	return e.drop()
}

func (e *expander) literal(re *syntax.Regexp) []string {
	text := string(re.Rune)
	if strings.ContainsFunc(text, func(r rune) bool { return !isPlain(r, re) }) {
		return e.drop()
	}

	lower := strings.ToLower(text)
	if re.Flags&syntax.FoldCase == 0 || lower == strings.ToUpper(text) {
		return []string{text}
	}
	e.lossy = e.lossy || len(text) > 1 // the parser also writes [Aa] in this way
	return []string{lower, strings.ToUpper(text)}
}

// isPlain reports whether r stands for one byte, whose case RabbitMQ treats as Go does.
func isPlain(r rune, re *syntax.Regexp) bool {
	return r <= unicode.MaxASCII || (r <= unicode.MaxLatin1 && re.Flags&syntax.FoldCase == 0)
}

func (e *expander) class(re *syntax.Regexp) (out []string) {
	for i := 0; i < len(re.Rune); i += 2 {
		for r := re.Rune[i]; r <= re.Rune[i+1]; r++ {
			if !isPlain(r, re) || len(out) == maxClassSize {
				return e.drop()
			}
			out = append(out, string(r))
		}
	}
	return out
}

func (e *expander) repetition(re *syntax.Regexp) []string {
	sub := e.expand(re.Sub[0])
	switch isDot := len(sub) == 1 && sub[0] == markOne; {
	case isDot && re.Op == syntax.OpStar:
		return []string{markAny}
	case isDot:
		return []string{markOne + markAny}
	case re.Op == syntax.OpStar:
		return append(e.drop(), "")
	}
	return e.drop()
}

func (e *expander) product(heads, tails []string) (out []string) {
	e.spent += totalLen(heads)*len(tails) + totalLen(tails)*len(heads)
	if len(heads)*len(tails) > maxAlternatives || e.spent > maxExpandBytes {
		return e.drop()
	}

	for _, head := range heads {
		for _, tail := range tails {
			out = append(out, head+tail)
		}
	}
	return out
}

// namesOf returns the names that one alternative matches from their first byte on.
func (e *expander) namesOf(alternative string) rulewriter.Names {
	text := strings.TrimRight(strings.TrimLeft(alternative, markBegin), markEnd)
	if !strings.HasPrefix(alternative, markBegin) {
		text = markAny + text
	}
	isPrefix := !strings.HasSuffix(alternative, markEnd) || strings.HasSuffix(text, markAny)

	needsMore := false
	if isPrefix {
		text, needsMore = strings.CutSuffix(strings.TrimRight(text, markAny), markOne)
		text = strings.TrimRight(text, markAny)
	}

	var name []byte
	for _, r := range text {
		switch string(r) {
		case markBegin, markEnd:
			e.lossy = true
			return nil
		case markAny:
			e.lossy = true
		case markOne: // most often a dot that should have been escaped
			e.lossy, name = true, append(name, '.')
		default:
			name = append(name, byte(r))
		}
	}

	span := policy.NameSpan(string(name))
	if isPrefix {
		span = policy.PrefixSpan(string(name))
	}
	if len(name) == 0 && !isPrefix {
		return nil
	}
	if len(name) > 0 && needsMore {
		span.From += "\x00"
	}
	return rulewriter.Names{span}
}

func totalLen(list []string) (n int) {
	for _, s := range list {
		n += len(s)
	}
	return n
}

// checkPatterns rejects the expressions that RabbitMQ cannot compile either, and oversized ones.
func (g *Grant) checkPatterns() error {
	var expressions []string
	if p := g.Permission; p != nil {
		expressions = []string{p.Configure, p.Write, p.Read}
	}
	for _, t := range g.Topics {
		expressions = append(expressions, t.Write, t.Read)
	}

	malformed := []syntax.ErrorCode{syntax.ErrMissingBracket, syntax.ErrMissingParen, syntax.ErrUnexpectedParen, syntax.ErrMissingRepeatArgument, syntax.ErrTrailingBackslash}
	for _, expression := range expressions {
		if len(expression) > maxPatternBytes {
			return errs.New(errs.InvalidArgument, "a pattern has %d bytes, and the limit is %d; use prefixes", len(expression), maxPatternBytes)
		}
		_, err := syntax.Parse(expression, patternSyntax)
		if e, ok := errors.AsType[*syntax.Error](err); ok && slices.Contains(malformed, e.Code) {
			return errs.New(errs.InvalidArgument, "the pattern %.200q is not a regular expression: %s; .* matches all names", expression, e.Code)
		}
	}
	return nil
}
