package archtest

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"

	"nekoq/internal/clusterversion"
)

const versionTable = Module + "internal/clusterversion"

// readsBackups has the packages whose states may be at any cluster version.
var readsBackups = under("internal/backup")

// A node serves only at clusterversion.Floor or above. After the floor is raised, this test lists the checks that can go.
func TestOnlyReplayChecksVersionsUpToTheFloor(t *testing.T) {
	for _, p := range loadAll(t) {
		if pkg := strings.TrimPrefix(p.PkgPath, Module); isTestOnly(pkg) || readsBackups(pkg) {
			continue
		}
		for _, file := range p.Syntax {
			for _, at := range settledChecks(p, file) {
				t.Errorf("%s: every node that serves has this version; delete the check, and the code for older versions", p.Fset.Position(at))
			}
		}
	}
}

// settledChecks returns the uses of versions up to the floor that neither an applier nor an encoding needs.
func settledChecks(p *packages.Package, file *ast.File) (at []token.Pos) {
	holdsAppliers := strings.Contains(p.PkgPath, "table") || p.PkgPath == Module+"services/state"

	for _, decl := range file.Decls {
		if holdsAppliers && !readsServedVersion(p.TypesInfo, decl) {
			continue
		}
		ast.Inspect(decl, func(node ast.Node) bool {
			if name, ok := node.(*ast.Ident); ok && isUpToTheFloor(p.TypesInfo.Uses[name]) {
				at = append(at, name.Pos())
			}
			return !slices.Contains(replayCalls, calleeName(p.TypesInfo, node))
		})
	}
	return at
}

// replayCalls take a version on behalf of an applier or an encoding.
var replayCalls = []string{
	"(*nekoq/services/record.Codec).Since",
	"(*nekoq/services/state.Registry).Handle",
	"(*nekoq/services/state.Registry).OnUpgrade",
	"(*nekoq/services/state.Tx).AtLeastVersion",
	"nekoq/services/record.Tagged",
}

// readsServedVersion reports whether a declaration takes the cluster version from a view, as only a serving node does.
func readsServedVersion(info *types.Info, decl ast.Decl) bool {
	for node := range ast.Preorder(decl) {
		if calleeName(info, node) == "(*nekoq/services/state.View).ClusterVersion" {
			return true
		}
	}
	return false
}

// calleeName returns the full name of the function that node calls, or "".
func calleeName(info *types.Info, node ast.Node) string {
	if call, ok := node.(*ast.CallExpr); ok {
		if callee := typeutil.StaticCallee(info, call); callee != nil {
			return callee.FullName()
		}
	}
	return ""
}

func isUpToTheFloor(object types.Object) bool {
	if !isFeatureVersion(object) {
		return false
	}
	version, _ := constant.Int64Val(object.(*types.Const).Val())
	return version <= clusterversion.Floor
}

// isFeatureVersion reports whether object is the constant of a feature in the table of cluster versions.
func isFeatureVersion(object types.Object) bool {
	_, isConstant := object.(*types.Const)
	return isConstant && object.Pkg() != nil && object.Pkg().Path() == versionTable && object.Name() != "Floor" && object.Name() != "Latest"
}

func TestFloorCheckCatches(t *testing.T) {
	requireFindsMarkedLines(t, "settled version", settledChecks)
}

func TestEveryClusterVersionConstantIsUsed(t *testing.T) {
	var declared []string
	used := map[string]bool{}
	for _, p := range loadAll(t) {
		if p.PkgPath == versionTable {
			scope := p.Types.Scope()
			declared = slices.DeleteFunc(scope.Names(), func(name string) bool { return !isFeatureVersion(scope.Lookup(name)) })
		}
		if isTestOnly(strings.TrimPrefix(p.PkgPath, Module)) {
			continue
		}
		for _, object := range p.TypesInfo.Uses {
			if isFeatureVersion(object) {
				used[object.Name()] = true
			}
		}
	}

	require.NotEmpty(t, declared)
	require.Empty(t, slices.DeleteFunc(declared, func(name string) bool { return used[name] }), "delete these constants")
}
