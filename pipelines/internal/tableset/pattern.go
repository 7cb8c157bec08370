package tableset

import (
	"regexp"
	"strings"
)

// Dialect is how a database reads names.
type Dialect struct {
	identifier    *regexp.Regexp
	defaultSchema string
	quoting       string // for errors

	foldUnquoted                      bool
	ignoreTableCase, ignoreColumnCase bool
}

var (
	postgresIdentifier = regexp.MustCompile(`^(?:"(?:[^"\x00]|"")+"|[^".\x00\s]+)`)
	mysqlIdentifier    = regexp.MustCompile("^(?:`(?:[^`\\x00]|``)+`|[^`.\\x00]+)")
)

// Postgres folds names to lower case unless they are in double quotes.
func Postgres() Dialect {
	return Dialect{
		identifier: postgresIdentifier, defaultSchema: "public", foldUnquoted: true,
		quoting: "double quotes around a name that has capitals, spaces or dots",
	}
}

// MySQL takes the database of the URL, which may be empty, and whether lower_case_table_names is set.
func MySQL(database string, ignoreTableCase bool) Dialect {
	return Dialect{
		identifier: mysqlIdentifier, defaultSchema: database, ignoreTableCase: ignoreTableCase, ignoreColumnCase: true,
		quoting: "backticks around a name that has dots",
	}
}

// split returns the parts of a dotted name, or nil if it is malformed.
func (d Dialect) split(text string) (parts []word) {
	for more := true; more; {
		identifier := d.identifier.FindString(text)
		if text, more = strings.CutPrefix(text[len(identifier):], "."); identifier == "" || (!more && text != "") {
			return nil
		}
		parts = append(parts, d.word(identifier))
	}
	return parts
}

func (d Dialect) word(identifier string) word {
	quote := identifier[:1]
	if isQuote := quote == `"` || (quote == "`" && !d.foldUnquoted); isQuote && len(identifier) > 1 && strings.HasSuffix(identifier, quote) {
		return word{strings.ReplaceAll(identifier[1:len(identifier)-1], quote+quote, quote)}
	}
	if d.foldUnquoted {
		identifier = strings.Map(lowerASCII, identifier)
	}
	return strings.Split(identifier, "*")
}

// lowerASCII folds a letter of an unquoted identifier. PostgreSQL folds only ASCII.
func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}

// word is one part of a name, split at its wildcards.
type word []string

var anyWord = word{"", ""}

func (w word) isLiteral() bool { return len(w) == 1 }

func (w word) matches(name string, ignoreCase bool) bool {
	fold := func(s string) string { return s }
	if ignoreCase {
		fold = strings.ToLower
	}

	rest, ok := strings.CutPrefix(fold(name), fold(w[0]))
	if !ok || w.isLiteral() {
		return ok && rest == ""
	}
	for _, middle := range w[1 : len(w)-1] {
		if _, rest, ok = strings.Cut(rest, fold(middle)); !ok {
			return false
		}
	}
	return strings.HasSuffix(rest, fold(w[len(w)-1]))
}

// mayOverlap reports false if no name matches both words.
func (w word) mayOverlap(other word, ignoreCase bool) bool {
	if w.isLiteral() {
		return other.matches(w[0], ignoreCase)
	}
	return !other.isLiteral() || w.matches(other[0], ignoreCase)
}

// pattern is the name of a table, with or without wildcards.
type pattern struct {
	text          string
	schema, table word
	ignoreCase    bool
}

func (p pattern) isLiteral() bool { return p.schema.isLiteral() && p.table.isLiteral() }

// asName takes the wildcards for asterisks.
func (p pattern) asName() Name { return Name{strings.Join(p.schema, "*"), strings.Join(p.table, "*")} }

func (p pattern) matches(n Name) bool {
	return p.schema.matches(n.Schema, p.ignoreCase) && p.table.matches(n.Table, p.ignoreCase)
}

func (p pattern) mayOverlap(other pattern) bool {
	return p.schema.mayOverlap(other.schema, p.ignoreCase) && p.table.mayOverlap(other.table, p.ignoreCase)
}
