package release_test

import (
	"cmp"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// isStable reports whether an importable package is one whose whole API is promised.
func isStable(pkg string) bool {
	return strings.HasPrefix(pkg+"/", "nekoq/client/") ||
		(path.Base(pkg) == "api" && !strings.HasPrefix(pkg, "nekoq/services/testkit/")) ||
		slices.Contains([]string{"nekoq/configs", "nekoq/numgen/idgen", "nekoq/services/errs", "nekoq/services/localswitch"}, pkg)
}

// operationValues are the types of package operation that requests and responses have.
var operationValues = []string{"Duration", "Empty", "Next", "OnNode", "Page", "Part"}

// isMachinery reports whether a type serves to declare or to authorize operations, which is not promised.
func isMachinery(typ *types.TypeName) bool {
	if typ.Pkg() == nil {
		return false
	}
	pkg := typ.Pkg().Path()
	return pkg == "nekoq/services/auth" || (pkg == "nekoq/services/operation" && !slices.Contains(operationValues, typ.Name()))
}

// removedNames are gone on purpose, by package. The manual of the release shows none, and the changelog names each.
var removedNames = map[string][]string{
	"nekoq/client":              {"Config.OnPart", "Lock.Proof"},
	"nekoq/client/balance":      {"Options.RestFor"},
	"nekoq/pipelines/api":       {"Protocol", "ProtocolWithCertificates", "ProtocolWithExcludedTables", "ProtocolWithForward"},
	"nekoq/services/backup/api": {"MaxPeriods"},
}

func isInternal(pkg string) bool { return strings.Contains(pkg+"/", "/internal/") }

func TestManualListsTheStablePackages(t *testing.T) {
	var listed []string
	for _, match := range regexp.MustCompile("`(nekoq/[\\w/]+)`").FindAllStringSubmatch(readFile(t, thisTree, "docs/reference/compatibility.md"), -1) {
		listed = append(listed, match[1])
	}
	require.ElementsMatch(t, loadModule(t, thisTree).stable, listed)
}

func TestPackagesOfTheReleaseRemain(t *testing.T) {
	old := loadModule(t, oldTree)
	require.Contains(t, old.stable, "nekoq/client")

	var intended []string
	changelog := readFile(t, thisTree, "CHANGELOG.md")
	for pkg, names := range removedNames {
		for _, name := range names {
			require.True(t, strings.Contains(changelog, "`"+name+"`"), "CHANGELOG.md does not name %s", name)
			intended = append(intended, pkg+": "+name+": removed")
		}
	}

	broken := brokenPackages(t, old, loadModule(t, thisTree))
	for i := range broken {
		broken[i] = strings.NewReplacer("(*", "", ").", ".").Replace(broken[i])
	}
	requireNone(t, missing(broken, intended))
	require.Empty(t, missing(intended, broken), "these names are not gone")
}

func TestPackageCheckFails(t *testing.T) {
	const sample = `-- go.mod
module nekoq
go 1.26
-- client/client.go
package client
import ("nekoq/errs"; "nekoq/internal/codes")
type Config struct{ Timeout int }
func Get(key string) []*errs.Error { return nil }
func Last() codes.Entry { return codes.Entry{} }
-- internal/codes/codes.go
package codes
import "nekoq/errs"
type Entry struct{ Count int }
const Private errs.Code = 2
-- errs/errs.go
package errs
type Error struct{ Detail Detail }
func (*Error) Retry() bool { return false }
type Detail struct{ Field string; Code Code }
type Code int
const NotFound Code = 1
func Unexposed() {}
-- tool/tool.go
package tool
`
	old := writeModule(t, sample)
	check := func(t *testing.T, _, now string) []string { return brokenPackages(t, old, writeModule(t, now)) }

	checkEdits(t, sample, check, []edit{
		{"key string", "key []byte", "nekoq/client: Get: changed"},
		{"Timeout", "Deadline", "nekoq/client: Config.Timeout: removed"},
		{"Retry", "Retryable", "nekoq/errs: (*Error).Retry: removed"},
		{"Field", "Name", "nekoq/errs: Detail.Field: removed"},
		{"NotFound", "Missing", "nekoq/errs: NotFound: removed"},
		{"tool/", "internal/tool/", ""},
		{"-- client/", "-- internal/client/", "nekoq/client: removed"},
		{"Timeout int", "Timeout, Retries int", ""},
		{"Unexposed", "Renamed", ""},
		{"Count", "Total", "nekoq/internal/codes: Entry.Count: removed"},
		{"Private", "Renamed", ""},
	})
}

func TestPackageCheckIgnoresHowOperationsAreDeclared(t *testing.T) {
	const sample = `-- go.mod
module nekoq
go 1.26
-- mq/api/api.go
package api
import ("nekoq/services/auth"; "nekoq/services/operation")
type Request struct{ operation.Page; Queue string }
func (*Request) Demands() []auth.Demand { return nil }
var List = operation.Call[Request]{}
-- services/operation/operation.go
package operation
type Page struct{ Limit int }
type Call[Q any] struct{ Joins bool }
-- services/auth/auth.go
package auth
type Demand struct{ Action string }
`
	old := writeModule(t, sample)
	check := func(t *testing.T, _, now string) []string { return brokenPackages(t, old, writeModule(t, now)) }

	checkEdits(t, sample, check, []edit{
		{"Limit", "Size", "Limit: removed"},
		{"Queue", "Name", "nekoq/mq/api: Request.Queue: removed"},
		{"var List", "var Lists", "nekoq/mq/api: List: removed"},
		{"Joins", "InTransaction", ""},
		{"Action", "Verb", ""},
		{"Demands()", "Requirements()", ""},
	})
}

func TestPackageCheckFollowsMoves(t *testing.T) {
	const sample = `-- go.mod
module nekoq
go 1.26
-- client/client.go
package client
import "nekoq/before"
func Get() *before.Node { return nil }
-- before/node.go
package before
type Node struct{ ID int }
`
	moved := strings.ReplaceAll(sample, "before", "after") + `-- before/deprecated.go
package before
import "nekoq/after"
type Node = after.Node
`
	old := writeModule(t, sample)
	check := func(from, to string) string {
		return strings.Join(brokenPackages(t, old, writeModule(t, strings.Replace(moved, from, to, 1))), "\n")
	}

	require.Empty(t, check("ID int", "ID, Port int"))
	require.Contains(t, check("ID int", "Name int"), "nekoq/before: Node.ID: removed")
	require.Contains(t, check("*after.Node", "[]after.Node"), "nekoq/client: Get: changed")
	require.Contains(t, check("Node = after", "Node after"), "nekoq/client: Get: changed")

	// Only one of the package's types moves.
	const stays = "type Stays struct{}\n"
	old = writeModule(t, sample+stays)
	moved += stays
	require.Empty(t, check("ID int", "ID, Port int"))
	require.Contains(t, check("ID int", "Name int"), "nekoq/before: Node.ID: removed")
}

// writeModule loads a module from a text in which "-- name" begins each file.
func writeModule(t *testing.T, text string) module {
	dir := t.TempDir()
	for _, file := range strings.Split(text, "-- ")[1:] {
		name, content, _ := strings.Cut(file, "\n")
		require.NoError(t, os.MkdirAll(filepath.Join(dir, path.Dir(name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return loadModule(t, dir)
}

type module struct {
	dir        string
	importable []string // the packages that other modules can import
	stable     []string
	reachable  []string // the stable packages and those of the module that they depend on
}

func loadModule(t *testing.T, dir string) module {
	m := module{dir: dir}
	var stable []*packages.Package
	for _, pkg := range m.load(t, packages.NeedImports|packages.NeedDeps, "./...") {
		if pkg.Name == "main" || isInternal(pkg.PkgPath) || len(pkg.GoFiles) == 0 {
			continue
		}
		m.importable = append(m.importable, pkg.PkgPath)
		if isStable(pkg.PkgPath) {
			m.stable, stable = append(m.stable, pkg.PkgPath), append(stable, pkg)
		}
	}

	for pkg := range packages.Postorder(stable) {
		if strings.HasPrefix(pkg.PkgPath, "nekoq/") {
			m.reachable = append(m.reachable, pkg.PkgPath)
		}
	}
	return m
}

func (m module) load(t *testing.T, mode packages.LoadMode, patterns ...string) []*packages.Package {
	pkgs, err := packages.Load(&packages.Config{Context: t.Context(), Dir: m.dir, Mode: mode | packages.NeedName | packages.NeedFiles}, patterns...)
	require.NoError(t, err)
	for _, pkg := range pkgs {
		require.Empty(t, pkg.Errors, pkg.PkgPath)
	}
	return pkgs
}

// types loads the reachable packages and the extra ones, and returns them by path.
func (m module) types(t *testing.T, extra ...string) map[string]*types.Package {
	mode := packages.NeedTypes
	if m.dir == oldTree {
		// The build cache lacks the release, and checking its source is much quicker than compiling it.
		mode |= packages.NeedSyntax | packages.NeedImports | packages.NeedDeps
	}

	byPath := map[string]*types.Package{}
	for _, pkg := range m.load(t, mode, slices.Concat(m.reachable, extra)...) {
		byPath[pkg.PkgPath] = pkg.Types
	}
	return byPath
}

// changedName finds the top-level name in a message of apidiff, such as "(*Error).Retry: removed".
var changedName = regexp.MustCompile(`\w+`)

// changedType finds the old and the new type in a message of apidiff.
var changedType = regexp.MustCompile(`: changed from (.+) to (.+)$`)

// movedTypes returns the new package of each type that has become an alias of its namesake there.
func movedTypes(was, is *types.Package) map[string]string {
	moved := map[string]string{}
	for _, name := range was.Scope().Names() {
		old, ok := was.Scope().Lookup(name).(*types.TypeName)
		if !ok || !old.Exported() || old.IsAlias() {
			continue
		}
		alias, ok := is.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.IsAlias() {
			continue
		}
		if named, ok := types.Unalias(alias.Type()).(*types.Named); ok && named.Obj().Name() == name {
			moved[name] = named.Obj().Pkg().Path()
		}
	}
	return moved
}

// changesOf compares a package with its successor, and each of its types that has moved with its new declaration.
func changesOf(was *types.Package, is map[string]*types.Package) []apidiff.Change {
	moved := movedTypes(was, is[was.Path()])
	homes := append(slices.Compact(slices.Sorted(maps.Values(moved))), was.Path())

	var changes []apidiff.Change
	for _, home := range homes {
		for _, change := range apidiff.Changes(was, is[home]).Changes {
			name := changedName.FindString(change.Message)
			if home == cmp.Or(moved[name], was.Path()) {
				changes = append(changes, change)
			}
		}
	}
	return changes
}

// brokenPackages lists the stable packages that are gone, and the incompatible changes of stable packages and of
// the types that these expose.
func brokenPackages(t *testing.T, old, now module) (broken []string) {
	for _, pkg := range missing(old.stable, now.stable) {
		broken = append(broken, pkg+": removed")
	}

	// A package that has moved is no longer reachable by its old path.
	was := old.types(t)
	is := now.types(t, slices.DeleteFunc(slices.Clone(now.importable), func(pkg string) bool { return was[pkg] == nil })...)

	var renames []string
	for pkg := range was {
		if is[pkg] != nil {
			for name, home := range movedTypes(was[pkg], is[pkg]) {
				renames = append(renames, pkg+"."+name, home+"."+name)
			}
		}
	}
	moves := strings.NewReplacer(renames...)

	exposed := exposure{}
	for _, pkg := range old.stable {
		exposed.addPackage(was[pkg])
	}

	for _, pkg := range slices.Sorted(maps.Keys(was)) {
		if is[pkg] == nil {
			continue // reported above, or as a change of the package that exposed it
		}
		for _, change := range changesOf(was[pkg], is) {
			if m := changedType.FindStringSubmatch(change.Message); m != nil && m[1] != m[2] && moves.Replace(m[1]) == m[2] {
				continue // apidiff does not follow aliases into other packages
			}
			object := was[pkg].Scope().Lookup(changedName.FindString(change.Message))
			isPromised := slices.Contains(old.stable, pkg) || exposed.has(object)
			if isPromised && !change.Compatible && !isAuthorization(object, change.Message) {
				broken = append(broken, pkg+": "+change.Message)
			}
		}
	}
	return broken
}

// changedMember finds the field or method in a message of apidiff.
var changedMember = regexp.MustCompile(`^\S+\.(\w+):`)

// isAuthorization reports whether a message of apidiff is about a function, field or method of object whose
// type has one of package auth.
func isAuthorization(object types.Object, message string) bool {
	if m := changedMember.FindStringSubmatch(message); m != nil && object != nil {
		object, _, _ = types.LookupFieldOrMethod(object.Type(), true /* addressable */, object.Pkg(), m[1])
	}
	return object != nil && strings.Contains(object.Type().String(), "nekoq/services/auth.")
}

// exposure is the named types that a user can reach through exported names, fields and methods.
type exposure map[types.Object]bool

// has reports whether an object is an exposed type, or one of its constants that a program can name.
func (e exposure) has(object types.Object) bool {
	if constant, ok := object.(*types.Const); ok {
		named, ok := constant.Type().(*types.Named)
		return ok && e[named.Obj()] && !isInternal(constant.Pkg().Path())
	}
	return e[object]
}

func (e exposure) addPackage(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		e.addExported(pkg.Scope().Lookup(name))
	}
}

func (e exposure) addExported(object types.Object) {
	if field, ok := object.(*types.Var); object.Exported() || (ok && field.Embedded()) {
		e.add(object.Type())
	}
}

func (e exposure) add(typ types.Type) {
	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		e.addNamed(typ)
	case *types.Struct:
		for field := range typ.Fields() {
			e.addExported(field)
		}
	case *types.Interface:
		for method := range typ.Methods() {
			e.addExported(method)
		}
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(typ.Params().Variables()), typ.Results().Variables()) {
			e.add(v.Type())
		}
	case *types.Map:
		e.add(typ.Key())
		e.add(typ.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array, channel
		e.add(typ.Elem())
	}
}

func (e exposure) addNamed(typ *types.Named) {
	for argument := range typ.TypeArgs().Types() {
		e.add(argument)
	}

	typ = typ.Origin()
	if e[typ.Obj()] || isMachinery(typ.Obj()) {
		return
	}
	e[typ.Obj()] = true
	if typ.String() == "nekoq/server.App" {
		return // its methods are promised, but the parts of a node that they return are not
	}

	e.add(typ.Underlying())
	for method := range typ.Methods() {
		e.addExported(method)
	}
}
