package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// outsideServer are the packages that do not write into a node's data directory.
var outsideServer = under("client", "cmd", "deploy", "portal/build", "portal/site", "hosts/agent", "hosts/appfile")

// unaccounted are the server packages that create files without claiming space, and why.
var unaccounted = map[string]string{
	"services/state":            "the reserve is kept for it",
	"services/replica/raftnode": "the reserve is kept for it",
	"server/internal/format3":   "it migrates the state before the node starts",
	"server/internal/datadir":   "the directory itself, an empty marker and an ID",
	"server/internal/offline":   "the recovery of a stopped node",

	"internal/backup/inherited": "no node runs on the directory yet",
	"internal/backup/recovery":  "no node runs on the directory yet",
	"internal/natsserver":       "the recovery of a stopped node",

	"services/sandbox":  "it writes to /proc",
	"internal/proctree": "it writes to /sys/fs/cgroup, and empty files to the temporary directory",

	"services/localswitch": "an empty directory for a test's contexts, outside the data directory",

	"services/datafile":               "its callers are checked",
	"warehouse/etcd/internal/backend": "its caller claims each step",

	"internal/backup/site":            "the record of a promotion",
	"internal/storedtoken":            "a few lines, written outside the data directory by another container",
	"services/access":                 "one line, written by the command line",
	"services/doors/tlsdoor":          "one certificate and its key",
	"services/peer/internal/identity": "the identity of the node",
	"services/peer/trust":             "the certificates of the node",
	"services/seal":                   "the cluster keys",
}

// createsFiles are the functions that create files, by package.
var createsFiles = map[string][]string{
	"os":       {"Create", "CreateTemp", "OpenFile", "WriteFile", "CopyFS", "Mkdir", "MkdirAll", "MkdirTemp", "O_CREATE"},
	"datafile": {"Copy", "Replace", "ReplaceFunc", "SaveJSON"},
	"bolt":     {"Open"},
	"bbolt":    {"Open"},
	"server":   {"NewServer"},
}

func TestWritersUseTheDiskAccount(t *testing.T) {
	unused := maps.Clone(unaccounted)
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		if isTestOnly(pkg) || outsideServer(pkg) {
			continue
		}
		at, claims := findWrites(t, p)
		if at == "" || claims {
			continue
		}

		delete(unused, pkg)
		if unaccounted[pkg] == "" {
			t.Errorf("%s creates files without the disk account, so it could use up the reserve and stop all writes of the state. "+
				"Use disk.Account.Claim, or give the reason in the list of this test", at)
		}
	}
	require.Empty(t, unused, "these exemptions are no longer needed")
}

// findWrites returns a place where a package creates files, and whether it names a disk.Class, as every claim does.
func findWrites(t *testing.T, p Package) (at string, claims bool) {
	fset := token.NewFileSet()
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		require.NoError(t, err)

		for n := range ast.Preorder(file) {
			if e, ok := n.(ast.Expr); ok {
				of, name := selected(e)
				if slices.Contains(createsFiles[of], name) {
					at = fset.Position(n.Pos()).String()
				}
				claims = claims || (of == "disk" && slices.Contains([]string{"Expendable", "Durable", "Accepted"}, name))
			}
		}
	}
	return at, claims
}
