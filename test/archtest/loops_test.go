package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A loop that subscribes and waits by itself can lose a wake-up between its read and its wait.
// The rule covers the functions that are named in a call of OnLeader, but not those that they call.
func TestLeaderLoopsDoNotWaitByThemselves(t *testing.T) {
	checked := 0
	for _, p := range listAll(t) {
		if isTestOnly(strings.TrimPrefix(p.ImportPath, Module)) {
			continue
		}

		fset := token.NewFileSet()
		var decls []ast.Decl
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			decls = append(decls, file.Decls...)
		}

		for _, loop := range leaderLoops(decls) {
			checked++
			for _, call := range methodCalls(loop, "NewTicker", "NewTimer", "Follow", "FollowNotify", "Subscribe", "SubscribeNotify") {
				t.Errorf("%s: the leader loop %s has its own timer or subscription; use internal/leader, which loses no wake-up",
					fset.Position(call.Pos()), loop.Name)
			}
		}
	}
	if checked < 20 {
		t.Errorf("found only %d leader loops", checked)
	}
}

// leaderLoops returns the functions of a package that it names in a call of OnLeader.
func leaderLoops(decls []ast.Decl) (loops []*ast.FuncDecl) {
	registered := map[string]bool{}
	for _, decl := range decls {
		for _, call := range methodCalls(decl, "OnLeader") {
			for node := range ast.Preorder(call.Args[1]) {
				if name, ok := node.(*ast.Ident); ok {
					registered[name.Name] = true
				}
			}
		}
	}

	for _, decl := range decls {
		if f, ok := decl.(*ast.FuncDecl); ok && registered[f.Name.Name] {
			loops = append(loops, f)
		}
	}
	return loops
}

// methodCalls returns the calls below root that have the form x.Name(...), for any of the names.
func methodCalls(root ast.Node, names ...string) (calls []*ast.CallExpr) {
	for node := range ast.Preorder(root) {
		if call, ok := node.(*ast.CallExpr); ok {
			if method, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(names, method.Sel.Name) {
				calls = append(calls, call)
			}
		}
	}
	return calls
}
