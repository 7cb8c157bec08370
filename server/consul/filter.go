package consul

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-bexpr/grammar"

	"nekoq/services/errs"
	"nekoq/services/limits"
	"nekoq/services/memory"
)

// Filters are parsed by go-bexpr but evaluated here, because its evaluator has dropped two rules that
// Consul keeps: a selector that passes through a list matches if any item matches, and selectors are
// validated against the type even if there is nothing to filter.

// Limits of a filter expression.
const (
	maxFilterBytes      = 16 << 10
	maxFilterSteps      = 2_000_000       // parser steps, which multiply with each level of parentheses
	maxFilterLoops      = 3               // nesting depth of "any" and "all"
	maxFilterIterations = 100_000         // iterations of all loops for one result
	maxFilterRegexp     = 20_000          // instructions of all regular expressions
	maxFilterParens     = 2048            // each takes kilobytes of the parser's stack
	maxFilterMatch      = 100_000_000     // instructions times bytes of one match, which cannot be interrupted
	maxFilterTime       = 5 * time.Second // for all results
)

// The request memory that is reserved for compiling a filter.
const (
	filterTextBytes  = 512 // for each byte of the expression, mostly stack
	filterParenBytes = 16 << 10
	filterStepBytes  = 16 // the parser lists each token that it expected
	instructionBytes = 512

	// smallFilterSteps is enough for most filters, so that they need not reserve memory for maxFilterSteps.
	smallFilterSteps = 20_000
)

// prepareFilter compiles the request's filter for results of type T. It caches the filter in r, because a
// blocking query applies it repeatedly.
func prepareFilter[T any](r *request) error {
	text := r.get("filter")
	if text == "" || r.filter != nil {
		return nil
	}
	if len(text) > maxFilterBytes {
		return errs.Invalid("filter", text, "an expression of at most 16 KiB")
	}

	if n := strings.Count(text, "("); n > maxFilterParens {
		return badFilter(text, fmt.Errorf("it has %d opening parentheses, over the limit of %d; use fewer", n, maxFilterParens))
	}

	scratch := memory.NewScratch(r.Context())
	defer scratch.Release()
	tree, err := parseFilter(scratch, text)
	if err == nil {
		c := filterCompiler{ctx: r.Context(), root: reflect.TypeFor[T]()}
		r.filter, err = c.compile(tree)
	}

	if memoryErr, ok := errors.AsType[*errs.Error](err); ok {
		return memoryErr
	}
	if err != nil {
		return badFilter(text, err)
	}
	return nil
}

// parseFilter parses an expression with a small step limit and, if that fails, again with the full limit.
// It reserves the memory for each attempt in scratch.
func parseFilter(scratch *memory.Scratch, text string) (tree any, err error) {
	size := len(text)*filterTextBytes + strings.Count(text, "(")*filterParenBytes
	for _, steps := range []int{smallFilterSteps, maxFilterSteps} {
		scratch.Release() // a request that holds memory may not wait for more
		if err := scratch.Grow(size + (steps-smallFilterSteps)*filterStepBytes); err != nil {
			return nil, err
		}

		// Parse in a separate goroutine, so that the connection's goroutine does not keep a large stack.
		var parser sync.WaitGroup
		parser.Go(func() { tree, err = grammar.Parse("", []byte(text), grammar.MaxExpressions(uint64(steps))) })
		parser.Wait()
		if err == nil {
			break
		}
	}
	return tree, err
}

// applyFilter returns the items of list that match the request's filter.
func applyFilter[T any](r *request, list []T) ([]T, error) {
	if err := prepareFilter[T](r); err != nil || r.filter == nil {
		return list, err
	}

	out := make([]T, 0, len(list))
	e := evaluation{deadline: time.Now().Add(maxFilterTime)}
	for i := range list {
		if err := r.Context().Err(); err != nil {
			return nil, errs.From(err)
		}
		e.root, e.iterations = reflect.ValueOf(&list[i]).Elem(), 0
		if r.filter(&e) {
			out = append(out, list[i])
		}
		if e.exceeded != nil {
			return nil, badFilter(r.get("filter"), e.exceeded)
		}
	}
	return out, nil
}

func badFilter(text string, err error) error {
	return errs.New(errs.InvalidArgument, "Failed to create filter: filter: %.200q: %.1000v", text, err).
		With(errs.Detail{Field: "filter", Value: text}).Wrap(err)
}

// evaluation is the state of a filter while it is applied to a list.
type evaluation struct {
	root       reflect.Value
	variables  [2 * maxFilterLoops]reflect.Value // the key and the value of each loop
	iterations int                               // for the current result

	deadline time.Time
	work     int   // work since the deadline was last checked
	exceeded error // the limit that was reached
}

// spend accounts for work, measured in bytes examined, and reports whether the evaluation is still within its limits.
func (e *evaluation) spend(work int) bool {
	const overhead, workPerCheck = 64, 1 << 20
	switch e.work += overhead + work; {
	case e.exceeded != nil:
	case e.iterations > maxFilterIterations:
		e.exceeded = fmt.Errorf("it needs more than %d iterations for one result; use fewer loops", maxFilterIterations)
	case work > maxFilterMatch:
		e.exceeded = fmt.Errorf("a regular expression needs up to %d steps for one value, over the limit of %d; use a smaller one",
			work, maxFilterMatch)
	case e.work > workPerCheck:
		e.work = 0
		if time.Now().After(e.deadline) {
			e.exceeded = fmt.Errorf("it runs for more than %v; use fewer loops or smaller regular expressions", maxFilterTime)
		}
	}
	return e.exceeded == nil
}

type (
	predicate func(e *evaluation) bool
	valueTest func(e *evaluation, v reflect.Value) bool
)

// filterCompiler turns a parsed expression into a predicate on values of the type root.
type filterCompiler struct {
	ctx          context.Context // the request's context, for reserving memory
	root         reflect.Type
	variables    []variable // in the order of evaluation.variables
	instructions int
}

type variable struct {
	name string
	typ  reflect.Type
}

func (c *filterCompiler) compile(expression any) (predicate, error) {
	switch x := expression.(type) {
	case *grammar.UnaryExpression:
		operand, err := c.compile(x.Operand)
		return func(e *evaluation) bool { return !operand(e) }, err

	case *grammar.BinaryExpression:
		left, err := c.compile(x.Left)
		if err != nil {
			return nil, err
		}
		right, err := c.compile(x.Right)
		if x.Operator == grammar.BinaryOpAnd {
			return func(e *evaluation) bool { return left(e) && right(e) }, err
		}
		return func(e *evaluation) bool { return left(e) || right(e) }, err

	case *grammar.MatchExpression:
		return c.selector(x.Selector, x.Operator.NotPresentDisposition(), func(t reflect.Type) (valueTest, error) { return c.match(x, t) })

	case *grammar.CollectionExpression:
		return c.selector(x.Selector, x.Op == grammar.CollectionOpAll, func(t reflect.Type) (valueTest, error) { return c.loop(x, t) })
	}
	return nil, fmt.Errorf("%T is not supported", expression)
}

// selector compiles a predicate on the value that s selects, starting from a loop variable or from the
// root. compileTest builds the test for that value's type. absent is the result for a missing map key or
// list index.
func (c *filterCompiler) selector(s grammar.Selector, absent bool, compileTest func(reflect.Type) (valueTest, error)) (predicate, error) {
	from, path, slot := c.root, s.Path, -1
	for i, v := range c.variables {
		if v.name != "" && len(s.Path) > 0 && v.name == s.Path[0] {
			from, path, slot = v.typ, s.Path[1:], i
		}
	}

	test, err := descend(from, path, absent, compileTest)
	if err != nil {
		return nil, fmt.Errorf("selector %q: %w", s, err)
	}
	if slot >= 0 {
		return func(e *evaluation) bool { return test(e, e.variables[slot]) }, nil
	}
	return func(e *evaluation) bool { return test(e, e.root) }, nil
}

// descend compiles a test that follows path from a value of type t, and applies the test of compileTest
// at its end. A nil pointer is treated as a zero value.
func descend(t reflect.Type, path []string, absent bool, compileTest func(reflect.Type) (valueTest, error)) (valueTest, error) {
	if t.Kind() == reflect.Pointer {
		next, err := descend(t.Elem(), path, absent, compileTest)
		return func(e *evaluation, v reflect.Value) bool {
			if v.IsNil() {
				return next(e, reflect.Zero(t.Elem()))
			}
			return next(e, v.Elem())
		}, err
	}
	if len(path) == 0 {
		return compileTest(t)
	}

	switch t.Kind() {
	case reflect.Struct:
		if field, ok := t.FieldByName(path[0]); ok && field.Tag.Get("bexpr") != "-" {
			next, err := descend(field.Type, path[1:], absent, compileTest)
			return func(e *evaluation, v reflect.Value) bool { return next(e, v.FieldByIndex(field.Index)) }, err
		}

	case reflect.Map:
		key := reflect.ValueOf(path[0])
		next, err := descend(t.Elem(), path[1:], absent, compileTest)
		return func(e *evaluation, v reflect.Value) bool {
			if v = v.MapIndex(key); v.IsValid() {
				return next(e, v)
			}
			return absent
		}, err

	case reflect.Slice:
		if i, err := strconv.Atoi(path[0]); err == nil && i >= 0 {
			next, err := descend(t.Elem(), path[1:], absent, compileTest)
			return func(e *evaluation, v reflect.Value) bool {
				if i < v.Len() {
					return next(e, v.Index(i))
				}
				return absent
			}, err
		}
		next, err := descend(t.Elem(), path, absent, compileTest)
		return func(e *evaluation, v reflect.Value) bool {
			for _, item := range v.Seq2() {
				if next(e, item) {
					return true
				}
			}
			return false
		}, err
	}
	return nil, fmt.Errorf("unknown field %q", path[0])
}

// loop compiles an "any" or "all" expression over a list or a map.
func (c *filterCompiler) loop(x *grammar.CollectionExpression, t reflect.Type) (valueTest, error) {
	slot := len(c.variables)
	if slot == 2*maxFilterLoops {
		return nil, fmt.Errorf("any and all are nested more than %d deep", maxFilterLoops)
	}

	names := x.NameBinding
	switch t.Kind() {
	case reflect.Slice:
		c.variables = append(c.variables, variable{names.Index, reflect.TypeFor[int]()}, variable{names.Default + names.Value, t.Elem()})
	case reflect.Map:
		c.variables = append(c.variables, variable{names.Default + names.Index, t.Key()}, variable{names.Value, t.Elem()})
	default:
		return nil, errors.New("any and all need a list or a map")
	}
	inner, err := c.compile(x.Inner)
	c.variables = c.variables[:slot]

	all := x.Op == grammar.CollectionOpAll
	return func(e *evaluation, v reflect.Value) bool {
		for key, value := range v.Seq2() {
			e.variables[slot], e.variables[slot+1] = key, value
			e.iterations++
			if !e.spend(0) || inner(e) != all {
				return !all
			}
		}
		return all
	}, err
}

var negatedOperators = []grammar.MatchOperator{
	grammar.MatchNotEqual, grammar.MatchNotIn, grammar.MatchNotContains,
	grammar.MatchIsNotEmpty, grammar.MatchNotMatches, grammar.MatchIsNotNil,
}

// match compiles a comparison with a value of type t.
func (c *filterCompiler) match(x *grammar.MatchExpression, t reflect.Type) (valueTest, error) {
	var holds func(v reflect.Value) bool
	var err error
	before := c.instructions
	switch x.Operator {
	case grammar.MatchEqual, grammar.MatchNotEqual:
		holds, err = equals(t, x.Value.Raw)

	case grammar.MatchIn, grammar.MatchNotIn, grammar.MatchContains, grammar.MatchNotContains:
		holds = contains(t, x.Value.Raw)

	case grammar.MatchIsEmpty, grammar.MatchIsNotEmpty:
		if k := t.Kind(); k == reflect.String || k == reflect.Slice || k == reflect.Map {
			holds = func(v reflect.Value) bool { return v.Len() == 0 }
		}

	case grammar.MatchIsNil, grammar.MatchIsNotNil:
		holds = func(reflect.Value) bool { return false } // a value that exists is never null

	case grammar.MatchMatches, grammar.MatchNotMatches:
		if t.Kind() == reflect.String {
			holds, err = c.matches(x.Value.Raw)
		}
	}

	if holds == nil && err == nil {
		err = fmt.Errorf("the operator %q does not apply to a %s", x.Operator, t.Kind())
	}
	negated := slices.Contains(negatedOperators, x.Operator)
	workPerByte := max(c.instructions-before, 1)
	return func(e *evaluation, v reflect.Value) bool {
		size := 1
		if v.Kind() == reflect.String {
			size += v.Len()
		}
		return e.spend(size*workPerByte) && holds(v) != negated
	}, err
}

// equals and contains return nil for a type to which they do not apply.
func equals(t reflect.Type, text string) (func(reflect.Value) bool, error) {
	switch t.Kind() {
	case reflect.String:
		return func(v reflect.Value) bool { return v.String() == text }, nil
	case reflect.Bool:
		want, err := strconv.ParseBool(text)
		return func(v reflect.Value) bool { return v.Bool() == want }, err
	case reflect.Int:
		want, err := strconv.ParseInt(text, 0, 64)
		return func(v reflect.Value) bool { return v.Int() == want }, err
	case reflect.Uint64:
		want, err := strconv.ParseUint(text, 0, 64)
		return func(v reflect.Value) bool { return v.Uint() == want }, err
	}
	return nil, nil
}

func contains(t reflect.Type, text string) func(reflect.Value) bool {
	switch {
	case t.Kind() == reflect.String:
		return func(v reflect.Value) bool { return strings.Contains(v.String(), text) }
	case t.Kind() == reflect.Map:
		return func(v reflect.Value) bool { return v.MapIndex(reflect.ValueOf(text)).IsValid() }
	case t == reflect.TypeFor[[]string]():
		return func(v reflect.Value) bool { return slices.Contains(v.Interface().([]string), text) }
	}
	return nil
}

func (c *filterCompiler) matches(pattern string) (func(reflect.Value) bool, error) {
	// Measuring parses the pattern, in which a Unicode class of three bytes takes kilobytes.
	const classBytes = 8 << 10
	scratch := memory.NewScratch(c.ctx)
	defer scratch.Release()
	if err := scratch.Grow(strings.Count(strings.ToLower(pattern), `\p`) * classBytes); err != nil {
		return nil, err
	}

	size, err := limits.RegexpSize(pattern)
	if c.instructions += size; c.instructions > maxFilterRegexp {
		return nil, fmt.Errorf("the regular expressions have more than %d instructions; use fewer or smaller repetitions", maxFilterRegexp)
	}
	if err != nil {
		return nil, err
	}

	if err := memory.Reserve(c.ctx, size*instructionBytes/memory.Copies); err != nil {
		return nil, err
	}
	re, err := regexp.Compile(pattern)
	return func(v reflect.Value) bool { return re.MatchString(v.String()) }, err
}
