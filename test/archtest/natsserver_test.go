package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// mayKnowNATSInternals reports whether a package may depend on the internals of nats-server. The hooks into its
// MQTT are the one exception to the single package.
func mayKnowNATSInternals(pkg string) bool {
	return pkg == "internal/natsserver" || pkg == "mq/broker/internal/mqttimport"
}

// An upgrade of nats-server can break its internals without a compiler error, so one package holds and tests them.
func TestOnlyOnePackageKnowsNATSInternals(t *testing.T) {
	allowed := 0
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
			require.NoError(t, err)

			uses := natsInternalsIn(pkg, file)
			if mayKnowNATSInternals(pkg) {
				allowed += len(uses)
			} else if len(uses) > 0 {
				t.Errorf("%s/%s uses %q: move that to internal/natsserver, with a test against the real server", pkg, name, uses)
			}
		}
	}
	require.NotZero(t, allowed, "the check misses even the uses that are allowed")
}

func TestNATSInternalsCheckCatchesViolations(t *testing.T) {
	for source, want := range map[string]string{
		"//go:linkname f github.com/nats-io/nats-server/v2/server.f\nfunc f()": "go:linkname",
		`import "unsafe"`: "unsafe",
		`import "github.com/nats-io/nats-server/v2/server/archive"`: "archive",
		`import "github.com/klauspost/compress/s2"`:                 "s2",
		`import r "reflect"`: "reflect",
		`var _ = reflect.ValueOf(srv).Elem().FieldByName("js")`: "reflect.ValueOf",
		`var _ = server.JetStreamMetaFile`:                      "server.JetStreamMetaFile",
		`var _ = filepath.Join(dir, "jetstream")`:               "jetstream",
		`var _ = dir + "/*/obs/*"`:                              "/*/obs/*",
		`var _ = "LS+ " + subject`:                              "LS+ ",

		`import "github.com/nats-io/nats.go/jetstream"; var _ = reflect.DeepEqual(a, "streams")`: "",
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p\n"+source, parser.ParseComments)
		require.NoError(t, err)
		require.Equal(t, want, strings.Join(natsInternalsIn("mq/broker", file), ","), source)
	}

	require.False(t, mayKnowNATSInternals("mq/broker"))
	require.Len(t, CheckImports([]Package{{ImportPath: Module + "client", Imports: []string{Module + "internal/natsserver"}}}), 1)
}

var (
	// natsInternalImports reach private fields, or read snapshots.
	natsInternalImports = []string{"unsafe", "archive", "s2", "highwayhash"}
	natsInternalNames   = regexp.MustCompile(`^(reflect\.(ValueOf|TypeOf|TypeFor|NewAt)|server\.JetStream(StoreDir|MetaFile\w*))$`)
	// natsInternalTexts are the server's directories and files, and the operations of leaf nodes.
	natsInternalTexts = regexp.MustCompile(`(^|/)(jetstream|obs|_js_|meta\.(inf|sum)|state\.json)(/|$)|^(LS[+-]|LMSG)( |$)`)
)

// natsInternalsIn returns how a file depends on the internals of nats-server.
func natsInternalsIn(pkg string, file *ast.File) (uses []string) {
	for _, group := range file.Comments {
		for _, c := range group.List {
			if strings.HasPrefix(c.Text, "//go:linkname ") && strings.Contains(c.Text, "github.com/nats-io/") {
				uses = append(uses, "go:linkname")
			}
		}
	}
	if !usesNATSServer(pkg) {
		return uses
	}

	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			name := path.Base(strings.Trim(n.Path.Value, `"`))
			if slices.Contains(natsInternalImports, name) || (name == "reflect" && n.Name != nil) {
				uses = append(uses, name)
			}
			return false
		case *ast.SelectorExpr:
			if of, name := selected(n); natsInternalNames.MatchString(of + "." + name) {
				uses = append(uses, of+"."+name)
			}
		case *ast.BasicLit:
			if text, _ := strconv.Unquote(n.Value); natsInternalTexts.MatchString(text) {
				uses = append(uses, text)
			}
		}
		return true
	})
	return uses
}
