package archtest

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// belowRequests matches the packages whose writes are not those of a user's request: storage engines and
// caches, which have their own recovery, transports, programs that follow the state, and build tools.
var belowRequests = under(
	"services/state", "services/replica/raftnode", "services/replica/local", "server/internal/format3", "services/peer/trust",
	"traces/internal", "scheduling/internal/runlog", "hosts/internal/samples", "numgen/idgen", "services/sandbox",
	"services/doors", "services/grpcserver", "services/httpapi", "services/operation", "services/wire",
	"hosts/agent", "pipelines/connect", "deploy", "examples", "cmd/nekoq/internal/demo", "portal/build", "portal/site",
	"cmd/nekoq/internal/migrate", // a migration is many fenced batches, and can be resumed or aborted
	"internal/backup/extract",    // an extraction is many conditional batches, and can be run again
	"internal/backup/recovery",   // it stages its work in a directory on which no node starts, and can be run again
	"internal/backup/objectstore", "internal/backup/backuprepo",
)

// localCaches are the functions that copy what has been read into a file.
var localCaches = []string{"client.replaceFile", "services/peer.Service.syncIdentity"}

// A rejected request leaves nothing behind, so no function writes twice without a stated reason. This
// holds for every listener, the Go client and the CLI.
func TestNothingWritesTwiceWithoutAReason(t *testing.T) {
	pkgs := slices.DeleteFunc(loadAll(t), func(p *packages.Package) bool {
		pkg := strings.TrimPrefix(p.PkgPath, Module)
		return isTestOnly(pkg) || belowRequests(pkg)
	})
	found := FindSecondWrites(pkgs, localCaches...)

	for _, name := range slices.Sorted(maps.Keys(found)) {
		at := found[name]
		if writesTwice[name] == "" {
			t.Errorf("%s writes in %s:%d and again in line %d, so a failure of the second write leaves the first behind. "+
				"Join them with replica.Atomically, or give the reason in writesTwice", name, filepath.Base(at[0].Filename), at[0].Line, at[1].Line)
		}
	}
	for name := range writesTwice {
		if _, still := found[name]; !still {
			t.Errorf("%s no longer writes twice; remove it from writesTwice", name)
		}
	}
}

func TestFindSecondWrites(t *testing.T) {
	var got []string
	for name := range FindSecondWrites(loadTyped(t, "./test/archtest/testdata/writes")) {
		_, function, _ := strings.Cut(name, ".")
		got = append(got, function)
	}
	slices.Sort(got)
	if want := []string{"badInterfaceAndField", "badIterator", "badLoopWithClosure", "badSequence"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
}

func loadTyped(t *testing.T, paths ...string) []*packages.Package {
	t.Helper()
	pkgs, err := packages.Load(&packages.Config{Dir: root, Mode: packages.LoadSyntax}, paths...)
	if err != nil {
		t.Fatal(err)
	}
	if packages.PrintErrors(pkgs) > 0 {
		t.Fatal("the packages do not compile")
	}
	return pkgs
}
