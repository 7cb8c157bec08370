package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// wholeNodeSuites are the packages whose tests link a whole node.
var wholeNodeSuites = []string{
	"cmd/nekoq/internal/cli", "mq/amqp", "mq/broker", "mq/mqtt", "portal", "server",
	"test/binary", "test/client", "test/coordination", "test/etcd", "test/simulation", "test/workloads",
	"services/localswitch", // An example must be in the package that it documents.
	"examples/shop/go",     // It shows users how to test their application.
}

func TestFewSuitesLinkAWholeNode(t *testing.T) {
	var found []string
	for _, p := range listAll(t) {
		if slices.ContainsFunc(slices.Concat(p.TestImports, p.XTestImports), func(path string) bool {
			return slices.Contains([]string{"server", "services/localswitch", "test/nodes"}, strings.TrimPrefix(path, Module))
		}) {
			found = append(found, strings.TrimPrefix(p.ImportPath, Module))
		}
	}
	require.ElementsMatch(t, wholeNodeSuites, found, "linking a node takes longer than most tests: add the test to one of these suites")
}

func TestTestsDoNotDependOnTheMachinesSpeed(t *testing.T) {
	checked := 0
	for _, p := range listAll(t) {
		fset := token.NewFileSet()
		var decls []ast.Decl
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			decls = append(decls, file.Decls...)
			checked++
		}
		for _, at := range realDeadlines(decls) {
			t.Errorf("%s: a busy machine can fail this. Wait with wait.For, or move the test into virtual.Test (docs/contribute/testing.md)", fset.Position(at))
		}
	}
	require.Greater(t, checked, 100)
}

// realDeadlines returns where tests that never enter a bubble, or the functions that they call, poll with
// a deadline of their own or assert on elapsed time. It does not follow methods or variables.
func realDeadlines(decls []ast.Decl) (found []token.Pos) {
	functions := map[string]*ast.FuncDecl{}
	for _, decl := range decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil {
			functions[f.Name.Name] = f
		}
	}

	for name := range functions {
		if !strings.HasPrefix(name, "Test") {
			continue
		}
		calls := reachableCalls(functions, name, map[string]bool{})
		if slices.ContainsFunc(calls, entersBubble) {
			continue
		}
		for _, call := range calls {
			if isTimed(call) {
				found = append(found, call.Pos())
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func reachableCalls(functions map[string]*ast.FuncDecl, name string, seen map[string]bool) (calls []*ast.CallExpr) {
	if functions[name] == nil || seen[name] {
		return nil
	}
	seen[name] = true

	for node := range ast.Preorder(functions[name]) {
		if call, ok := node.(*ast.CallExpr); ok {
			calls = append(calls, call)
			if callee, ok := call.Fun.(*ast.Ident); ok {
				calls = append(calls, reachableCalls(functions, callee.Name, seen)...)
			}
		}
	}
	return calls
}

func entersBubble(call *ast.CallExpr) bool {
	pkg, name := selected(call.Fun)
	return slices.Contains([]string{"virtual.Test", "virtual.Run", "synctest.Test", "rapid.SyncTest"}, pkg+"."+name)
}

func isTimed(call *ast.CallExpr) bool {
	pkg, name := selected(call.Fun)
	if pkg != "require" && pkg != "assert" {
		return name == "Within" && (pkg == "wait" || pkg == "cluster")
	}
	for node := range ast.Preorder(call) {
		if e, ok := node.(ast.Expr); ok {
			if pkg, name := selected(e); pkg == "time" && (name == "Since" || name == "Until") {
				return true
			}
		}
	}
	return strings.HasPrefix(name, "Eventually") || strings.HasPrefix(name, "Never")
}

func TestDeadlineCheckCatches(t *testing.T) {
	const helper = "func timed() { require.Less(t, time.Since(start), time.Second) }"
	for body, want := range map[string]int{
		`timed()`: 1, `require.Eventually(t, f, time.Second, tick)`: 1, `wait.Within(t, time.Second, "", f)`: 1,
		`virtual.Test(t, func() { timed() })`: 0, `wait.For(t, "", f)`: 0, `t.Log(time.Since(start))`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\n"+helper+"\nfunc TestX() {\n"+body+"\n}\n", 0)
		require.NoError(t, err)
		require.Len(t, realDeadlines(file.Decls), want, body)
	}
}

// go mod tidy follows the tests of every package that a program imports, directly or not.
func TestTestsOfTheClientAddNoServerToGoSum(t *testing.T) {
	all := map[string]Package{}
	for _, p := range listAll(t) {
		all[p.ImportPath] = p
	}

	linked := map[string]bool{}
	addImports(all, linked, Module+"client", Module+"client/balance")
	require.Contains(t, linked, Module+"services/wire")

	for pkg := range linked {
		tested := map[string]bool{}
		addImports(all, tested, slices.Concat(all[pkg].TestImports, all[pkg].XTestImports)...)

		// Every service imports the state machine, and with it modules that the client does not need.
		if tested[Module+"services/state"] {
			t.Errorf("the tests of %s import the server, whose modules would be in the go.sum of the client's users: move them to test/client", pkg)
		}
	}
}

// addImports adds the given packages to found, and all that they import.
func addImports(all map[string]Package, found map[string]bool, paths ...string) {
	for _, path := range paths {
		if !found[path] {
			found[path] = true
			addImports(all, found, all[path].Imports...)
		}
	}
}
