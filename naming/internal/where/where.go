// Package where parses and evaluates expressions that filter instances by their fields, such as
//
//	metadata.shard == "7" && (weight > 0.5 || !("canary" in tags))
package where

import (
	"slices"
	"strconv"
	"strings"

	"nekoq/naming/api"
	"nekoq/services/errs"
)

const syntaxHint = `an expression such as metadata.shard == "7" && weight > 0.5`

// maxBytes and maxDepth bound the cost of an expression.
const (
	maxBytes = 4096
	maxDepth = 32
)

// Expression is a parsed expression. It is immutable and safe for concurrent use.
type Expression struct{ match func(x *api.Instance) bool }

// Matches reports whether an instance satisfies the expression.
func (e *Expression) Matches(x *api.Instance) bool { return e.match(x) }

// Parse parses an expression: comparisons with ==, !=, <, <=, >, >= and in, combined with &&, ||, ! and
// parentheses. The valid fields are id, service, area, address, port, weight, version, zone, status,
// disabled, tags, and metadata.NAME or metadata["NAME"]. Two numbers are compared numerically, two
// versions as versions, and all other values as strings. field names the request field in errors.
func Parse(field, text string) (*Expression, error) {
	p := &parser{text: text}
	if len(text) > maxBytes {
		return nil, errs.Invalid(field, text, "up to 4096 bytes")
	}
	p.next()
	match := p.parseOr()
	if p.errMsg == "" && p.token != "" {
		p.fail("&& or ||")
	}
	if p.errMsg != "" {
		return nil, errs.Invalid(field, text, syntaxHint+"; "+p.errMsg)
	}
	return &Expression{match}, nil
}

type predicate = func(x *api.Instance) bool

// parser is a recursive-descent parser that compiles an expression to closures. It keeps only the first error.
type parser struct {
	text       string
	pos        int
	token      string // "" at the end
	isString   bool   // token was a quoted string
	tokenStart int
	depth      int
	errMsg     string
}

func (p *parser) fail(want string) {
	if p.errMsg == "" {
		p.errMsg = "at byte " + strconv.Itoa(p.tokenStart+1) + ", expected " + want
	}
	p.token, p.pos = "", len(p.text)
}

const symbols = "()!<>=&|[]"

// next reads the next token: a quoted string, an operator or a word.
func (p *parser) next() {
	for p.pos < len(p.text) && strings.IndexByte(" \t\r\n", p.text[p.pos]) >= 0 {
		p.pos++
	}
	p.token, p.isString, p.tokenStart = "", false, p.pos
	if p.pos == len(p.text) {
		return
	}

	rest := p.text[p.pos:]
	if rest[0] == '"' || rest[0] == '`' {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			p.fail("a closing quote")
			return
		}
		p.token, _ = strconv.Unquote(quoted)
		p.isString = true
		p.pos += len(quoted)
		return
	}
	for _, op := range []string{"==", "!=", "<=", ">=", "&&", "||"} {
		if strings.HasPrefix(rest, op) {
			p.token = op
			p.pos += 2
			return
		}
	}
	n := strings.IndexAny(rest, symbols+" \t\r\n\"`")
	if n < 0 {
		n = len(rest)
	}
	n = max(n, 1)
	p.token = rest[:n]
	p.pos += n
}

func (p *parser) is(op string) bool { return !p.isString && p.token == op }

func (p *parser) parseOr() predicate {
	left := p.parseAnd()
	for p.is("||") {
		p.next()
		a, b := left, p.parseAnd()
		left = func(x *api.Instance) bool { return a(x) || b(x) }
	}
	return left
}

func (p *parser) parseAnd() predicate {
	left := p.parseUnary()
	for p.is("&&") {
		p.next()
		a, b := left, p.parseUnary()
		left = func(x *api.Instance) bool { return a(x) && b(x) }
	}
	return left
}

func (p *parser) parseUnary() predicate {
	if p.depth++; p.depth > maxDepth {
		p.fail("fewer than 32 levels of nesting")
	}
	defer func() { p.depth-- }()

	switch {
	case p.is("!"):
		p.next()
		inner := p.parseUnary()
		return func(x *api.Instance) bool { return !inner(x) }
	case p.is("("):
		p.next()
		inner := p.parseOr()
		if !p.is(")") {
			p.fail(")")
		}
		p.next()
		return inner
	}
	return p.parseComparison()
}

// operand evaluates one side of a comparison. It returns one string, none for a missing value, or any
// number for tags.
type operand = func(x *api.Instance) []string

func (p *parser) parseComparison() predicate {
	asVersions := p.is("version")
	left := p.parseOperand()
	op := p.token
	if p.isString || !slices.Contains([]string{"==", "!=", "<", "<=", ">", ">=", "in"}, op) {
		if op == "" || p.is(")") || p.is("&&") || p.is("||") { // a bare boolean, such as "disabled"
			return func(x *api.Instance) bool { return slices.Equal(left(x), []string{"true"}) }
		}
		p.fail("==, !=, <, <=, >, >= or in")
		return func(*api.Instance) bool { return false }
	}

	p.next()
	asVersions = asVersions || p.is("version")
	right := p.parseOperand()
	if op == "in" {
		return func(x *api.Instance) bool {
			a := left(x)
			return len(a) == 1 && slices.Contains(right(x), a[0])
		}
	}

	return func(x *api.Instance) bool {
		a, b := left(x), right(x)
		if len(a) != 1 || len(b) != 1 { // a missing value or a list equals nothing
			return op == "!="
		}

		c := compare(a[0], b[0], asVersions)
		switch op {
		case "==":
			return c == 0
		case "!=":
			return c != 0
		case "<":
			return c < 0
		case "<=":
			return c <= 0
		case ">":
			return c > 0
		}
		return c >= 0
	}
}

// compare orders numbers, versions or strings. 1.10 is a number unless asVersions is set.
func compare(a, b string, asVersions bool) int {
	if a == b {
		return 0
	}

	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	areNumbers := errX == nil && errY == nil
	switch {
	case !areNumbers || (asVersions && isVersion(a) && isVersion(b)):
		if isVersion(a) && isVersion(b) {
			if c := api.CompareVersions(a, b); c != 0 {
				return c
			}
		}
		return strings.Compare(a, b)
	case x < y:
		return -1
	case x > y:
		return 1
	}
	return 0
}

func isVersion(s string) bool {
	s = strings.TrimPrefix(s, "v")
	return s != "" && '0' <= s[0] && s[0] <= '9' && strings.Contains(s, ".")
}

func (p *parser) parseOperand() operand {
	token := p.token
	if p.isString {
		p.next()
		return func(*api.Instance) []string { return []string{token} }
	}
	if _, err := strconv.ParseFloat(token, 64); err == nil || token == "true" || token == "false" {
		p.next()
		return func(*api.Instance) []string { return []string{token} }
	}

	if name, ok := strings.CutPrefix(token, "metadata."); ok && name != "" {
		p.next()
		return metadata(name)
	}
	if token == "metadata" {
		p.next()
		if !p.is("[") {
			p.fail(`metadata.NAME or metadata["NAME"]`)
		}
		p.next()
		name := p.token
		if !p.isString {
			p.fail("a quoted name")
		}
		p.next()
		if !p.is("]") {
			p.fail("]")
		}
		p.next()
		return metadata(name)
	}

	get, ok := fields[token]
	if !ok {
		p.fail("a number, a quoted string, or one of id, service, area, address, port, weight, version, zone, status, disabled, tags, metadata.NAME")
		return func(*api.Instance) []string { return nil }
	}
	p.next()
	return get
}

func metadata(name string) operand {
	return func(x *api.Instance) []string {
		if v, ok := x.Metadata[name]; ok {
			return []string{v}
		}
		return nil
	}
}

func text(get func(x *api.Instance) string) operand {
	return func(x *api.Instance) []string { return []string{get(x)} }
}

var fields = map[string]operand{
	"id":       text(func(x *api.Instance) string { return x.ID }),
	"service":  text(func(x *api.Instance) string { return x.Service }),
	"area":     text(func(x *api.Instance) string { return x.Area }),
	"version":  text(func(x *api.Instance) string { return x.Version }),
	"zone":     text(func(x *api.Instance) string { return x.Zone }),
	"status":   text(func(x *api.Instance) string { return x.Status }),
	"port":     text(func(x *api.Instance) string { return strconv.Itoa(x.Port) }),
	"disabled": text(func(x *api.Instance) string { return strconv.FormatBool(x.Disabled) }),
	"tags":     func(x *api.Instance) []string { return x.Tags },
	"weight": text(func(x *api.Instance) string {
		if x.Weight == nil {
			return "1"
		}
		return strconv.FormatFloat(*x.Weight, 'g', -1, 64)
	}),
	"address": func(x *api.Instance) []string { return x.Addresses[:min(1, len(x.Addresses))] },
}
