package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"

	"golang.org/x/tools/go/packages"
)

// cmp.Or(err, call()) reads as "stop at the first error", but makes the call anyway.
func TestErrorsDoNotHideCalls(t *testing.T) {
	found := map[token.Position]bool{}
	for _, p := range loadAll(t) {
		for _, file := range p.Syntax {
			for _, at := range eagerCalls(file, hasErrorType(p.TypesInfo)) {
				found[p.Fset.Position(at)] = true
			}
		}
	}

	// The types of tests and of other platforms would cost another build, so there the names must tell.
	for _, file := range parseAll(t) {
		for _, at := range eagerCalls(file.File, hasErrorName) {
			found[file.position(at)] = true
		}
	}

	for position := range found {
		t.Errorf("%s: cmp.Or makes its later calls even after an error; return early, or give the call a statement of its own", position)
	}
}

// eagerCalls returns each cmp.Or of errors that has a call after its first argument.
func eagerCalls(file *ast.File, isError func(ast.Expr) bool) (at []token.Pos) {
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok || !isCmpOr(call.Fun) {
			continue
		}
		if slices.ContainsFunc(call.Args, isError) && slices.ContainsFunc(call.Args[1:], containsCall) {
			at = append(at, call.Pos())
		}
	}
	return at
}

func isCmpOr(function ast.Expr) bool {
	if instance, ok := function.(*ast.IndexExpr); ok {
		function = instance.X
	}
	pkg, name := selected(function)
	return pkg == "cmp" && name == "Or"
}

func containsCall(e ast.Expr) bool {
	for node := range ast.Preorder(e) {
		if _, ok := node.(*ast.CallExpr); ok {
			return true
		}
	}
	return false
}

func hasErrorType(info *types.Info) func(ast.Expr) bool {
	errorType := types.Universe.Lookup("error").Type()
	return func(e ast.Expr) bool { return types.AssignableTo(info.TypeOf(e), errorType) }
}

var errorName = regexp.MustCompile(`(\berr|Err|\.Err\(\)|\.Close\(\))$`)

func hasErrorName(e ast.Expr) bool { return errorName.MatchString(types.ExprString(e)) }

func TestEagerCallCheckCatches(t *testing.T) {
	requireFindsMarkedLines(t, "eager call", func(p *packages.Package, file *ast.File) []token.Pos {
		return eagerCalls(file, hasErrorType(p.TypesInfo))
	})
	requireFindsMarkedLines(t, "eager call, also by its name", func(_ *packages.Package, file *ast.File) []token.Pos {
		return eagerCalls(file, hasErrorName)
	})
}
