package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// A bare number does not say what it enables, and nobody finds all that a version has changed.
func TestClusterVersionsComeFromTheTable(t *testing.T) {
	for _, p := range loadAll(t) {
		if isTestOnly(strings.TrimPrefix(p.PkgPath, Module)) {
			continue
		}
		for _, file := range p.Syntax {
			for _, at := range bareVersions(p, file) {
				t.Errorf("%s: name what this version enables in internal/clusterversion, and use that constant", p.Fset.Position(at))
			}
		}
	}
}

// bareVersions returns the constant cluster versions that are not from the table.
func bareVersions(p *packages.Package, file *ast.File) (at []token.Pos) {
	for node := range ast.Preorder(file) {
		version := versionIn(p.TypesInfo, node)
		value := p.TypesInfo.Types[version].Value
		if value == nil || value.String() == "0" || value.String() == "1" { // "none" and the first version need no name
			continue
		}

		name := types.ExprString(version)
		if !strings.HasPrefix(name, "clusterversion.") && !strings.HasSuffix(name, "MaxClusterVersion") {
			at = append(at, version.Pos())
		}
	}
	return at
}

// versionArguments has the functions that take a cluster version, with the index of that argument.
var versionArguments = map[string]int{
	"(*nekoq/services/record.Codec).Since":       0,
	"(*nekoq/services/state.Registry).Handle":    2,
	"(*nekoq/services/state.Registry).OnUpgrade": 0,
	"(*nekoq/services/state.Tx).AtLeastVersion":  0,
	"nekoq/services/record.Tagged":               2,
	"nekoq/services/state.ErrVersionTooOld":      1,
}

// versionIn returns what node compares with the cluster version or passes as one, or nil.
func versionIn(info *types.Info, node ast.Node) ast.Expr {
	switch node := node.(type) {
	case *ast.BinaryExpr:
		if isClusterVersion(node.X) {
			return node.Y
		}
		if isClusterVersion(node.Y) {
			return node.X
		}
	case *ast.CallExpr:
		if callee := typeutil.StaticCallee(info, node); callee != nil {
			if index, ok := versionArguments[callee.FullName()]; ok {
				return node.Args[index]
			}
		}
	}
	return nil
}

// isClusterVersion reports whether e is a variable, field or call of that name.
func isClusterVersion(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.CallExpr:
		return isClusterVersion(e.Fun)
	case *ast.SelectorExpr:
		return isClusterVersion(e.Sel)
	case *ast.Ident:
		return strings.EqualFold(e.Name, "ClusterVersion")
	}
	return false
}

func TestVersionCheckCatches(t *testing.T) {
	requireFindsMarkedLines(t, "bare version", bareVersions)
}
