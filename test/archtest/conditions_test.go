package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A reader skips the header of a branch that does not matter to them, and so misses what it changes.
func TestConditionsOnlyAsk(t *testing.T) {
	for _, file := range parseAll(t) {
		for _, at := range hiddenStatements(file.File) {
			t.Errorf("%s: the condition does not use what this statement sets; give the statement a line of its own", file.position(at))
		}
	}
}

func TestMixedConditionsHaveBrackets(t *testing.T) {
	for _, file := range parseAll(t) {
		for _, at := range unbracketed(file.File) {
			t.Errorf("%s: && is mixed with ||; give this part of the condition a name, or else brackets", file.position(at))
		}
	}
}

// unbracketed returns the conjunctions that are an operand of || without brackets.
func unbracketed(root ast.Node) (at []token.Pos) {
	for node := range ast.Preorder(root) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				at = append(at, and.Pos())
			}
		}
	}
	return at
}

func TestBracketCheckCatches(t *testing.T) {
	for source, want := range map[string]int{
		"a && b || c":         1,
		"a || b || c && d":    1,
		"f(a && b || c && d)": 2,
		"a && (b || c && d)":  1,
		"(a && b) || c":       0,
		"a && (b || c)":       0,
		"a == b || c&d != 0":  0,
	} {
		condition, err := parser.ParseExpr(source)
		require.NoError(t, err)
		require.Len(t, unbracketed(condition), want, source)
	}
}

// hiddenStatements returns where an if or a switch begins with a statement that its condition does not ask about.
func hiddenStatements(file *ast.File) (at []token.Pos) {
	for node := range ast.Preorder(file) {
		if init, conditions := branchHeader(node); init != nil && !feeds(init, conditions) {
			at = append(at, init.Pos())
		}
	}
	return at
}

// branchHeader returns the first statement of an if or a switch, and the expressions that choose its branch.
func branchHeader(node ast.Node) (init ast.Stmt, conditions []ast.Node) {
	switch s := node.(type) {
	case *ast.IfStmt:
		return s.Init, []ast.Node{s.Cond}
	case *ast.TypeSwitchStmt:
		return s.Init, []ast.Node{s.Assign}
	case *ast.SwitchStmt:
		if s.Tag != nil {
			conditions = append(conditions, s.Tag)
		}
		for _, clause := range s.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				conditions = append(conditions, e)
			}
		}
		return s.Init, conditions
	}
	return nil, nil
}

// feeds reports whether the conditions use what init sets.
func feeds(init ast.Stmt, conditions []ast.Node) bool {
	mentioned := map[string]bool{}
	for _, condition := range conditions {
		for node := range ast.Preorder(condition) {
			if e, ok := node.(ast.Expr); ok {
				mentioned[types.ExprString(e)] = true
			}
		}
	}
	used := func(e ast.Expr) bool { return mentioned[types.ExprString(e)] }

	switch s := init.(type) {
	case *ast.IncDecStmt:
		return used(s.X)
	case *ast.AssignStmt:
		// New variables end with the branch, and the results of one call cannot be assigned apart.
		if s.Tok == token.DEFINE || len(s.Rhs) == 1 {
			return slices.ContainsFunc(s.Lhs, used)
		}
		return !slices.ContainsFunc(s.Lhs, func(e ast.Expr) bool { return !used(e) })
	}
	return false
}

func TestConditionCheckCatches(t *testing.T) {
	for body, want := range map[string]int{
		`if c.Own = 0; granted {}`:            1,
		`if c.Own = 0; c.Granted {}`:          1,
		`if a {} else if n++; b {}`:           1,
		`if mu.Lock(); closed {}`:             1,
		`if done <- err; err != nil {}`:       1,
		`if now := time.Now(); first {}`:      1,
		`if a, b = b, nil; a == nil {}`:       1,
		`switch n += 2; { case done: }`:       1,
		`switch n = 0; v.(type) {}`:           1,
		`switch n = 0; kind { case a: f(n) }`: 1,

		`if c.Own = f(); c.Own > 0 {}`:       0,
		`if n++; n > limit {}`:               0,
		`if v, err = f(); err != nil {}`:     0,
		`if v, ok := m[k]; ok {}`:            0,
		`switch n := f(); { case n > 0: }`:   0,
		`switch v := f(); v.(type) {}`:       0,
		`for n = 0; more(); n++ { if a {} }`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\nfunc f() {\n"+body+"\n}\n", 0)
		require.NoError(t, err)
		require.Len(t, hiddenStatements(file), want, body)
	}
}
