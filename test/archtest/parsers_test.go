package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// parserLibrary matches the import paths of interpreters and of parsers whose cost the text controls,
// including those that nothing imports yet.
var parserLibrary = regexp.MustCompile(`jq|jsonpath|jmespath|jsonschema|gjson|template|expr|toml|yaml|xml|properties|diff|/hcl(/|$)|cel-go|starlark|lua|goja|regexp2|tidb`)

// dynamicRegexp stands for compiling a regular expression from something other than constants.
const dynamicRegexp = "regexp from a variable"

// boundedBy lists who may use a parser, and what bounds it there.
var boundedBy = []struct{ library, pkg, bound string }{
	{"github.com/itchyny/gojq", "pipelines/steps", "the sandbox"},
	{"github.com/theory/jsonpath", "pipelines/steps", "the limits of steps"},
	{"github.com/tidwall/gjson", "pipelines", "the depth of a record is checked first"},
	{"github.com/pingcap/tidb/pkg/parser", "pipelines/internal/mysql/statement", "maxTokens"},
	{"github.com/santhosh-tekuri/jsonschema", "warehouse/config/internal/schema", "the sandbox"},
	{"text/template", "scheduling", "measureTemplate, and the budget of a run"},
	{"html/template", "portal/internal/manual", "the only template is built in"},
	{"github.com/hashicorp/go-bexpr", "server/consul", "parseFilter"},
	{"github.com/dlclark/regexp2", "internal/rabbitpolicy", "limits.RegexpSize and matchTimeout"},
	{"github.com/hashicorp/hcl", "cmd/nekoq/internal/migrate/accounts", "decodePolicy"},
	{"github.com/aymanbagabas/go-udiff", "warehouse/config", "unifiedDiff reserves for each line"},
	{"github.com/aymanbagabas/go-udiff", "scheduling", "the size of a definition"},
	{"encoding/xml", "internal/backup/objectstore", "maxPrologBytes"},

	{"github.com/BurntSushi/toml", "warehouse/config/format", "admitTOML"},
	{"github.com/pelletier/go-toml", "warehouse/config/format", "admitTOML"},
	{"github.com/pelletier/go-toml", "configs", "one flag or variable of the operator"},
	{"github.com/pelletier/go-toml", "hosts/agent/internal/policy", "only the host's administrator writes the file"},
	{"go.yaml.in/yaml", "warehouse/config/format", "admitYAML and yamlMeter"},
	{"github.com/magiconair/properties", "warehouse/config/format", "measureProperties"},

	{dynamicRegexp, "internal/rabbitpolicy", "limits.RegexpSize"},
	{dynamicRegexp, "server/consul", "limits.RegexpSize"},
	{dynamicRegexp, "pipelines/internal/file", "limits.RegexpSize, when the definition is validated"},
	{dynamicRegexp, "hosts/agent/internal/policy", "only the host's administrator writes the file"},
	{dynamicRegexp, "deploy/module", "a tool for maintainers"},
	{dynamicRegexp, "internal/lazyregexp", "package variables, whose patterns are in the source"},
}

func TestParsersAreBounded(t *testing.T) {
	used := make([]bool, len(boundedBy))
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		if isTestOnly(pkg) {
			continue
		}

		for _, library := range parsersOf(t, p) {
			allowed := false
			for i, b := range boundedBy {
				if under(b.library)(library) && under(b.pkg)(pkg) {
					allowed, used[i] = true, true
				}
			}
			if !allowed {
				t.Errorf("%s uses %s, with which a short text can take all memory. Use warehouse/config/format or services/sandbox, "+
					"or reserve a memory.Scratch first and add the package to boundedBy", pkg, library)
			}
		}
	}

	for i, b := range boundedBy {
		if !used[i] {
			t.Errorf("%s no longer uses %s (%s); remove it from boundedBy", b.pkg, b.library, b.bound)
		}
	}
}

func parsersOf(t *testing.T, p Package) (found []string) {
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for _, spec := range file.Imports {
			path, _ := strconv.Unquote(spec.Path.Value)
			if !strings.HasPrefix(path, Module) && parserLibrary.MatchString(path) {
				found = append(found, path)
			}
			if path == "regexp" && (spec.Name != nil || compilesVariable(file)) {
				found = append(found, dynamicRegexp)
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// compilesVariable reports whether a function compiles anything but a literal. The initializer of a
// package-level variable has no input from users.
func compilesVariable(file *ast.File) (found bool) {
	ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok || (!strings.Contains(selector.Sel.Name, "Compile") && !strings.HasPrefix(selector.Sel.Name, "Match")) {
			return true
		}
		if id, ok := selector.X.(*ast.Ident); !ok || id.Name != "regexp" {
			return true
		}

		call, ok := stack[len(stack)-1].(*ast.CallExpr)
		if !ok || call.Fun != selector {
			found = true
			return true
		}
		_, isLiteral := call.Args[0].(*ast.BasicLit)
		inFunction := slices.ContainsFunc(stack, func(n ast.Node) bool { _, ok := n.(*ast.BlockStmt); return ok })
		found = found || (inFunction && !isLiteral)
		return true
	})
	return found
}
