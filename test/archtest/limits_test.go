package archtest

import (
	"go/ast"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A limit is found by its traces: an integer setting, a declaration that rejects for lack of room, or one that
// creates a semaphore. A declaration is named PACKAGE.NAME, and a method without its receiver.

// limitCodes are the error codes that say that something has run out.
var limitCodes = []string{"TooManyRequests", "QuotaExceeded", "Exhausted", "StorageFull"}

var integerSetting = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| integer \\|")

// The packages that apply the rule of a shared limit.
var appliesShares = under("internal/share", "services/replica/internal/space")

func TestEveryLimitHasAShareOrAReason(t *testing.T) {
	found := findLimits(t)
	require.Greater(t, len(found), 200, "the test no longer finds the limits")

	unlisted := maps.Clone(found)
	list := func(names []string) {
		for _, name := range names {
			assert.NotEmpty(t, found[name], "%s is no longer a limit; remove it from limits_list_test.go", name)
			delete(unlisted, name)
		}
	}

	for _, limit := range sharedLimits {
		list(limit.names)
		assert.NotEmpty(t, limit.holder, limit.names)
		assert.True(t, usesShares(t, limit.pkg), "%s is said to share %v by %s, but does not use internal/share", limit.pkg, limit.names, limit.holder)
	}
	for _, limit := range unsharedLimits {
		list(limit.names)
		assert.NotEmpty(t, limit.reason, limit.names)
	}

	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		t.Errorf("%s (%s) is a limit that one team may be able to use up for all. "+
			"Give it a share with internal/share, or a reason, and add it to limits_list_test.go", name, unlisted[name])
	}
}

// findLimits returns the traces of all limits, with where each is.
func findLimits(t *testing.T) map[string]string {
	const settingsPage = "docs/reference/settings.md"
	page, err := os.ReadFile(filepath.Join(root, settingsPage))
	require.NoError(t, err)

	found := map[string]string{}
	for _, setting := range integerSetting.FindAllStringSubmatch(string(page), -1) {
		found[setting[1]] = settingsPage
	}

	for _, file := range parseAll(t) {
		if file.isTest || isTestOnly(file.pkg) || outsideServer(file.pkg) {
			continue
		}
		for _, d := range declarationsOf(file.File) {
			for n := range ast.Preorder(d.node) {
				if call, ok := n.(*ast.CallExpr); ok && (rejectsAtLimit(call) || createsSemaphore(call)) {
					found[file.pkg+"."+d.name] = file.position(call.Pos()).String()
				}
			}
		}
	}
	return found
}

// declaration is a function, a method or a variable.
type declaration struct {
	name string
	node ast.Node
}

func declarationsOf(file *ast.File) (all []declaration) {
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			all = append(all, declaration{n.Name.Name, n})
		case *ast.ValueSpec:
			all = append(all, declaration{n.Names[0].Name, n})
		default:
			return true
		}
		return false
	})
	return all
}

func rejectsAtLimit(call *ast.CallExpr) bool {
	if of, name := selected(call.Fun); of != "errs" || name != "New" {
		return false
	}
	_, code := selected(call.Args[0])
	return slices.Contains(limitCodes, code)
}

// createsSemaphore skips channels with a capacity of one, which are locks and wake-ups.
func createsSemaphore(call *ast.CallExpr) bool {
	if of, name := selected(call.Fun); of+"."+name == "semaphore.NewWeighted" || of+"."+name == "pool.New" {
		return true
	}
	if len(call.Args) != 2 {
		return false
	}

	channel, ok := call.Args[0].(*ast.ChanType)
	if !ok {
		return false
	}
	element, ok := channel.Value.(*ast.StructType)
	if !ok || element.Fields.NumFields() > 0 {
		return false
	}

	capacity, isLiteral := call.Args[1].(*ast.BasicLit)
	return !isLiteral || capacity.Kind != token.INT || capacity.Value != "1"
}

func usesShares(t *testing.T, pkg string) bool {
	for _, file := range parseAll(t) {
		if file.pkg != pkg || file.isTest {
			continue
		}
		for _, spec := range file.Imports {
			path, _ := strconv.Unquote(spec.Path.Value)
			if appliesShares(strings.TrimPrefix(path, Module)) {
				return true
			}
		}
	}
	return false
}
