package kv

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"nekoq/internal/jsonerr"
	"nekoq/services/errs"
	"nekoq/warehouse/form"
)

// txnLines is an unparsed transaction, with one line for each condition or operation.
type txnLines struct{ conditions, then, otherwise, holding []string }

func (l txnLines) empty() bool {
	return len(l.conditions)+len(l.then)+len(l.otherwise)+len(l.holding) == 0
}

func (l txnLines) parse() (*form.Txn, error) {
	t := &form.Txn{}
	var err error
	if t.If, err = parseEach(l.conditions, parseCondition); err != nil {
		return nil, err
	}
	if t.Holding, err = parseEach(l.holding, parseHolding); err != nil {
		return nil, err
	}

	if t.Then, err = parseOperations("--then", l.then); err != nil {
		return nil, err
	}
	t.Else, err = parseOperations("--else", l.otherwise)
	return t, err
}

// parseTxn parses a transaction file: JSON, or etcdctl's three blocks (conditions, then, else) separated
// by empty lines.
func parseTxn(text []byte) (*form.Txn, error) {
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		return parseJSON("the transaction", text)
	}

	var blocks [3][]string
	current := 0
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "#"):
		case line != "" && current < len(blocks):
			blocks[current] = append(blocks[current], line)
		case line != "":
			return nil, errs.New(errs.InvalidArgument,
				"unexpected %q after the third block: want conditions, then and else, separated by empty lines", line)
		default:
			current++
		}
	}

	l := txnLines{conditions: blocks[0], then: blocks[1], otherwise: blocks[2]}
	if l.empty() {
		return nil, errs.New(errs.InvalidArgument, "the file contains no transaction; see nekoq kv txn --help")
	}
	return l.parse()
}

func parseJSON(source string, text []byte) (*form.Txn, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	t := &form.Txn{}
	if err := d.Decode(t); err != nil {
		err = jsonerr.Refine(err, text, t)
		return nil, errs.New(errs.InvalidArgument, "%s is not a valid JSON body for POST /v1/warehouse/txn: %s",
			source, strings.TrimPrefix(err.Error(), "json: ")).Wrap(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errs.New(errs.InvalidArgument, "%s: unexpected data after the closing brace", source)
	}
	return t, nil
}

// splitWords splits a line at spaces and tabs. A quoted string is one word.
func splitWords(line string) (out []string, err error) {
	for rest := strings.TrimSpace(line); rest != ""; rest = strings.TrimLeft(rest, " \t") {
		var w string
		if w, rest, err = cutWord(rest, " \t"); err != nil {
			return nil, err
		}
		out = append(out, w)
	}
	return out, nil
}

// cutWord returns the first word of s and the rest. A word is a quoted string, or the text before the
// first of the bytes in stop.
func cutWord(s, stop string) (w, rest string, err error) {
	switch {
	case s == "":
		return "", "", nil
	case s[0] == '"':
		q, err := strconv.QuotedPrefix(s)
		if err != nil {
			return "", "", errs.New(errs.InvalidArgument, "%s: unterminated double quote or invalid escape sequence", s)
		}
		w, err := strconv.Unquote(q)
		return w, s[len(q):], err
	case s[0] == '\'':
		w, rest, closed := strings.Cut(s[1:], "'")
		if !closed {
			return "", "", errs.New(errs.InvalidArgument, "%s: unterminated single quote", s)
		}
		return w, rest, nil
	}

	if i := strings.IndexAny(s, stop); i >= 0 {
		return s[:i], s[i:], nil
	}
	return s, "", nil
}

const conditionSyntax = `a condition such as 'version(KEY) = 0', 'mod(KEY) > 17', 'value(KEY) = "text"', 'lease(KEY) = 0', 'exists(KEY)' or 'missing(KEY)'`

var (
	conditionTargets = map[string]string{
		"version": "version", "ver": "version", "create": "create_revision", "create_revision": "create_revision", "c": "create_revision",
		"mod": "mod_revision", "mod_revision": "mod_revision", "m": "mod_revision", "value": "value", "val": "value", "lease": "lease",
	}
	conditionOperators = []struct{ sign, is string }{{"==", "equal"}, {"!=", "not_equal"}, {"=", "equal"}, {">", "greater"}, {"<", "less"}}
)

func parseCondition(line string) (c form.Condition, err error) {
	invalid := func() (form.Condition, error) { return c, errs.Invalid("--if", line, conditionSyntax) }
	target, rest, ok := strings.Cut(strings.TrimSpace(line), "(")
	if !ok {
		return invalid()
	}
	rest = strings.TrimSpace(rest)
	quoted := strings.HasPrefix(rest, `"`) || strings.HasPrefix(rest, "'")
	if c.Key, rest, err = cutWord(rest, ")"); err != nil {
		return c, err
	}
	if !quoted {
		c.Key = strings.TrimSpace(c.Key)
	}
	if rest, ok = strings.CutPrefix(strings.TrimSpace(rest), ")"); !ok || c.Key == "" {
		return invalid()
	}

	rest = strings.TrimSpace(rest)
	switch target = strings.TrimSpace(target); target {
	case "exists", "missing":
		if rest != "" {
			return invalid()
		}
		c.Target = "create_revision"
		c.Is = "equal"
		if target == "exists" {
			c.Is = "greater"
		}
		return c, nil
	}

	if c.Target, ok = conditionTargets[target]; !ok {
		return invalid()
	}

	// Parse the comparison operator, and then the value.
	for _, r := range conditionOperators {
		if after, found := strings.CutPrefix(rest, r.sign); found {
			c.Is, rest = r.is, strings.TrimSpace(after)
			break
		}
	}
	if c.Is == "" || rest == "" {
		return invalid()
	}

	v, rest, err := cutWord(rest, "")
	if err != nil {
		return c, err
	}
	if strings.TrimSpace(rest) != "" {
		return invalid()
	}

	switch c.Target {
	case "value":
		c.Text = &v
	case "lease":
		c.Lease = v
	default:
		if c.Number, err = strconv.ParseInt(v, 10, 64); err != nil {
			return invalid()
		}
	}
	return c, nil
}

func parseHolding(line string) (h form.Held, err error) {
	const want = "lock:NAME=TOKEN, election:NAME=TOKEN or key:KEY=TOKEN"
	kind, rest, _ := strings.Cut(line, ":")
	i := strings.LastIndexByte(rest, '=')
	if i < 1 {
		return h, errs.Invalid("--holding", line, want)
	}
	if h.Number, err = strconv.ParseUint(rest[i+1:], 10, 64); err != nil {
		return h, errs.Invalid("--holding", line, want)
	}

	name := rest[:i]
	switch kind {
	case "lock":
		h.Lock = name
	case "election":
		h.Election = name
	case "key":
		h.Key = name
	default:
		return h, errs.Invalid("--holding", line, want)
	}
	return h, nil
}

func parseOperations(flag string, lines []string) ([]form.Operation, error) {
	return parseEach(lines, func(line string) (form.Operation, error) { return parseOperation(flag, strings.TrimSpace(line)) })
}

func parseEach[T any](lines []string, parse func(string) (T, error)) (out []T, err error) {
	for _, line := range lines {
		item, err := parse(line)
		if err != nil {
			return nil, err
		}
		out = append(out, item)
	}
	return out, nil
}

const operationSyntax = `an operation such as 'put KEY VALUE', 'get KEY', 'get KEY --prefix', 'del KEY' or 'txn {"then":[…]}'`

func parseOperation(flag, line string) (op form.Operation, err error) {
	if text, nested := strings.CutPrefix(line, "txn "); nested {
		op.Txn, err = parseJSON("the transaction of "+flag, []byte(text))
		return op, err
	}
	fields, err := splitWords(line)
	if err != nil {
		return op, err
	}
	if len(fields) == 0 {
		return op, errs.Invalid(flag, line, operationSyntax)
	}

	// Each operation has its own flags. After they are parsed, fill copies the positional arguments into
	// the operation.
	f := pflag.NewFlagSet(fields[0], pflag.ContinueOnError)
	var span form.Span
	var fill func(args []string)
	minArgs, maxArgs := 1, 2
	switch fields[0] {
	case "put":
		p := &form.PutOperation{}
		f.StringVar(&p.TTL, "ttl", "", "")
		f.StringVar(&p.Lease, "lease", "", "")
		f.BoolVar(&p.Prev, "prev", false, "")
		op.Put, minArgs = p, 2
		fill = func(args []string) { p.Key, p.Text = args[0], &args[1] }
	case "get":
		r := &form.RangeOperation{}
		f.Int64Var(&r.Limit, "limit", 0, "")
		f.Uint64Var(&r.Revision, "revision", 0, "")
		f.BoolVar(&r.KeysOnly, "keys-only", false, "")
		f.BoolVar(&r.CountOnly, "count", false, "")
		op.Range = r
		fill = func([]string) { r.Span = span }
	case "del", "delete":
		d := &form.DeleteOperation{}
		f.BoolVar(&d.Prev, "prev", false, "")
		f.BoolVar(&span.All, "all", false, "")
		op.Delete = d
		fill = func([]string) { d.Span = span }
	default:
		return op, errs.Invalid(flag, line, operationSyntax)
	}

	prefix := false
	if op.Put == nil {
		f.BoolVar(&prefix, "prefix", false, "")
	}
	if err := f.Parse(fields[1:]); err != nil {
		return op, errs.New(errs.InvalidArgument, "%s: %q: %v; see nekoq kv txn --help", flag, line, err).
			With(errs.Detail{Field: flag, Value: line, Limit: operationSyntax})
	}

	args := f.Args()
	if span.All {
		minArgs, maxArgs = 0, 0
	}
	if len(args) < minArgs || len(args) > maxArgs || (prefix && len(args) > 1) {
		return op, errs.Invalid(flag, line, operationSyntax)
	}

	switch {
	case span.All:
	case prefix:
		span.Prefix = args[0]
	case len(args) == 2:
		span.Start, span.End = args[0], args[1]
	default:
		span.Key = args[0]
	}
	fill(args)
	return op, nil
}
