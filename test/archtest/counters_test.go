package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
)

// A counter is found by its traces in the table packages: a stored field that grows, named PACKAGE.TYPE.FIELD, or
// a function that adds one to a number and writes a row, named PACKAGE.FUNCTION. A field that also shrinks is
// taken for a gauge. The name of a counter is trace enough for any field that grows. Numbers that are copied from
// the store revision or the clock need no rule of their own.

var counterName = regexp.MustCompile(`(?i)\.(\w*(revision|version|epoch|generation|number|sequence|seq|token)|id|next|last\w*)$`)

func TestEveryCounterHasARuleForRestores(t *testing.T) {
	var paths []string
	for _, p := range listAll(t) {
		isTable := strings.HasSuffix(p.ImportPath, "table") || strings.Contains(p.ImportPath, "/internal/table/")
		if isTable && !isTestOnly(strings.TrimPrefix(p.ImportPath, Module)) {
			paths = append(paths, p.ImportPath)
		}
	}
	traces := traceCounters(loadTyped(t, paths...))
	found := traces.counters()

	unlisted := maps.Clone(found)
	list := func(names []string) {
		for _, name := range names {
			assert.Contains(t, found, name, "%s is no longer a counter; remove it from counters_list_test.go", name)
			delete(unlisted, name)
		}
	}

	for _, counter := range jumpingCounters {
		list(counter.names)
		assert.True(t, traces.restoreHooks[counter.hook], "%s is said to advance %v, but is no restore hook", counter.hook, counter.names)
	}
	for _, counter := range otherCounters {
		list(counter.names)
		assert.NotEmpty(t, counter.reason, counter.names)
	}

	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		t.Errorf("%s (%s) counts, so a restore takes it back to values that others may have seen. "+
			"Advance it in a restore hook with internal/resume, or give a reason, and add it to counters_list_test.go", name, unlisted[name])
	}
}

func TestCountersAreFound(t *testing.T) {
	found := traceCounters(loadTyped(t, "./test/archtest/testdata/counters")).counters()

	var names []string
	for _, name := range slices.Sorted(maps.Keys(found)) {
		names = append(names, strings.TrimPrefix(name, "test/archtest/testdata/counters."))
	}
	require.Equal(t, []string{
		"Row.Assigned", "Row.Incremented", "Row.Literal", "Row.Raised", "Row.Revision", "index.next", "nextInRow", "nextRaw", "packed.next",
	}, names)
}

// counterTraces has what some packages do with their numbers, by name.
type counterTraces struct {
	grows                         map[string]token.Position
	shrinks, stored, restoreHooks map[string]bool
}

func (c *counterTraces) counters() map[string]token.Position {
	found := maps.Clone(c.grows)
	maps.DeleteFunc(found, func(name string, _ token.Position) bool {
		onlyGrows := c.stored[name] && !c.shrinks[name]
		return !onlyGrows && !counterName.MatchString(name)
	})
	return found
}

func traceCounters(pkgs []*packages.Package) *counterTraces {
	c := &counterTraces{grows: map[string]token.Position{}, shrinks: map[string]bool{}, stored: map[string]bool{}, restoreHooks: map[string]bool{}}
	fields := map[types.Object]string{}
	for _, p := range pkgs {
		c.nameFields(p, fields)
	}

	for _, p := range pkgs {
		for _, file := range p.Syntax {
			for _, d := range declarationsOf(file) {
				tracer := counterTracer{counterTraces: c, pkg: p, fields: fields, function: qualifiedName(p.Types, d.name)}
				ast.Inspect(d.node, tracer.visit)
			}
		}
	}
	return c
}

func qualifiedName(p *types.Package, name string) string {
	return strings.TrimPrefix(p.Path(), Module) + "." + name
}

// nameFields adds the names of a package's integer fields to fields. The fields of
// rows, and of the indexes that are built from rows, count as stored.
func (c *counterTraces) nameFields(p *packages.Package, fields map[types.Object]string) {
	for _, typeName := range p.Types.Scope().Names() {
		declared, isType := p.Types.Scope().Lookup(typeName).(*types.TypeName)
		if !isType {
			continue
		}
		structure, isStruct := declared.Type().Underlying().(*types.Struct)
		if !isStruct {
			continue
		}

		methods := types.NewMethodSet(types.NewPointer(declared.Type()))
		isStored := methods.Lookup(nil, "Fields") != nil || methods.Lookup(nil, "Rebuild") != nil
		for field := range structure.Fields() {
			if basic, ok := field.Type().Underlying().(*types.Basic); ok && basic.Info()&types.IsInteger != 0 {
				name := qualifiedName(p.Types, typeName+"."+field.Name())
				fields[field] = name
				c.stored[name] = isStored
			}
		}
	}
}

// counterTracer adds the traces of one function.
type counterTracer struct {
	*counterTraces
	pkg      *packages.Package
	fields   map[types.Object]string
	function string
}

func (t counterTracer) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.IncDecStmt:
		t.change(n.X, n.Tok == token.INC)
	case *ast.AssignStmt:
		t.visitAssignment(n)
	case *ast.KeyValueExpr:
		if addsOne(n.Value) && t.fieldName(n.Key) != "" {
			t.change(n.Key, true /* grows */)
		}
	case *ast.CallExpr:
		t.visitCall(n)
	}
	return true
}

func (t counterTracer) visitAssignment(n *ast.AssignStmt) {
	if n.Tok == token.ADD_ASSIGN || n.Tok == token.SUB_ASSIGN {
		if t.fieldName(n.Lhs[0]) != "" {
			t.change(n.Lhs[0], n.Tok == token.ADD_ASSIGN)
		}
		return
	}
	for i, value := range n.Rhs {
		if addsOne(value) {
			t.change(n.Lhs[i], true /* grows */)
		}
	}
}

func (t counterTracer) visitCall(call *ast.CallExpr) {
	switch of, name := selected(call.Fun); {
	case name == "OnRestored":
		t.restoreHooks[qualifiedName(t.pkg.Types, types.ExprString(call.Args[0]))] = true
	case of == "tx" && name == "Put":
		t.stored[t.function] = true
		for n := range ast.Preorder(call.Args[2]) {
			if e, ok := n.(ast.Expr); ok && addsOne(e) {
				t.change(e, true /* grows */)
			}
		}
	case of == "record" || strings.HasPrefix(types.ExprString(call.Fun), "binary."):
		for _, arg := range call.Args {
			t.stored[t.fieldName(arg)] = true
		}
	}
}

// change records that a field or a local variable grows or shrinks. A variable goes by the name of its function.
func (t counterTracer) change(target ast.Expr, grows bool) {
	name := t.fieldName(target)
	switch {
	case grows && name == "":
		t.grows[t.function] = t.pkg.Fset.Position(target.Pos())
	case grows:
		t.grows[name] = t.pkg.Fset.Position(target.Pos())
	default:
		t.shrinks[name] = true
	}
}

// fieldName returns the name of the integer field that e denotes or points to, or "".
func (t counterTracer) fieldName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.UnaryExpr:
		return t.fieldName(e.X)
	case *ast.SelectorExpr:
		return t.fieldName(e.Sel)
	case *ast.Ident:
		if object := t.pkg.TypesInfo.Uses[e]; object != nil {
			return t.fields[object]
		}
	}
	return ""
}

// addsOne reports whether e is a sum with 1, possibly converted to another type.
func addsOne(e ast.Expr) bool {
	if conversion, ok := e.(*ast.CallExpr); ok && len(conversion.Args) == 1 && strings.Contains(types.ExprString(conversion.Fun), "int") {
		return addsOne(conversion.Args[0])
	}
	sum, ok := e.(*ast.BinaryExpr)
	return ok && sum.Op == token.ADD && types.ExprString(sum.Y) == "1"
}
