package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A service that sends notifications by itself would need its own retries and owner checks.
func TestOnlyTheAlertEngineGetsASender(t *testing.T) {
	fset, engines := token.NewFileSet(), 0
	check := func(n ast.Node) bool {
		literal, ok := n.(*ast.CompositeLit)
		if !ok {
			return true
		}
		switch pkg, name := selected(literal.Type); pkg + "." + name {
		case "engine.Engine":
			engines++
			return false
		case "notify.Sender":
			t.Errorf("%s creates its own notify.Sender; give services/alerts/engine a Source instead", fset.Position(n.Pos()))
		}
		return true
	}

	for _, p := range listAll(t) {
		if !slices.Contains(p.Imports, Module+"services/notify") {
			continue
		}
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			ast.Inspect(file, check)
		}
	}
	require.NotZero(t, engines)
}
