package archtest

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// isTestOnly reports whether a package exists only for tests, such as the testkit or numgentest.
func isTestOnly(pkg string) bool {
	return under("services/testkit", "test")(pkg) || strings.HasSuffix(path.Base(pkg), "test")
}

// external is a dependency that only some packages may import.
type external struct {
	prefixes []string
	allowed  func(pkg string) bool
	reason   string
}

// under returns a predicate for the given packages and those below them.
func under(roots ...string) func(string) bool {
	return func(pkg string) bool {
		return slices.ContainsFunc(roots, func(r string) bool { return pkg == r || strings.HasPrefix(pkg, r+"/") })
	}
}

func servesHTTP(pkg string) bool {
	return path.Base(pkg) == "rest" || under("services/httpapi", "server/system", "server/internal/apidoc", "server/consul", "mq/amqp/management", "portal")(pkg)
}

// usesNATSServer matches the packages that may link nats-server. The migration uses its API types and snapshots.
var usesNATSServer = under("mq/broker", "internal/natsserver", "cmd/nekoq/internal/migrate/nats")

var externals = []external{
	{
		[]string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-wal", "github.com/hashicorp/raft-boltdb"},
		under("services/replica/raftnode", "server/internal/format3"), // the latter only reads an old log
		"only services/replica/raftnode knows Raft, so that services run the same over a local replica and the library can be replaced",
	},
	{
		[]string{"go.etcd.io/bbolt"},
		// raftnode needs it for the options of raft-boltdb. backend writes etcd's files, never the state
		// file, and snapshot reads them. format3 only reads old files. recovery has a file of its own for event logs.
		under("services/state", "services/replica/raftnode", "warehouse/etcd/internal/backend", "cmd/nekoq/internal/migrate/etcd/snapshot", "server/internal/format3",
			"internal/backup/recovery"),
		"only services/state touches the state file: what bypasses it is neither replicated nor in a snapshot",
	},
	{
		[]string{"github.com/nats-io/nats-server"},
		usesNATSServer,
		"only mq/broker embeds nats-server: it is a listener, and queues don't depend on it",
	},
	{
		[]string{"github.com/robfig/cron"},
		under("scheduling/internal/schedule"),
		"only scheduling/internal/schedule reads cron texts with it: its clock loses and doubles runs where clocks change",
	},
	{
		[]string{"github.com/miekg/dns"},
		under("naming/dns"),
		"only naming/dns speaks DNS: discovery doesn't depend on how it is asked",
	},
	{
		[]string{"github.com/gin-gonic/gin", "github.com/danielgtaylor/huma"},
		servesHTTP,
		"only HTTP listeners know the HTTP framework: a service that knows it cannot be used through the other listeners",
	},
	{
		[]string{"github.com/knadh/koanf"},
		under("configs"),
		"only configs reads configuration: packages get typed values and never look keys up",
	},
	{
		[]string{"github.com/spf13/cobra"},
		under("cmd"),
		"only cmd is a command line",
	},
	{
		[]string{
			"testing", "github.com/stretchr/testify", "pgregory.net/rapid", "go.uber.org/goleak",
			"github.com/anishathalye/porcupine",
		},
		isTestOnly,
		"test libraries stay out of the program",
	},
}

// clientMayImport reports whether pkg is small enough to be linked into users' programs with the SDK.
func (l layers) clientMayImport(pkg string) bool {
	return l[l.entryOf(pkg)] < l["services/disk"] || path.Base(pkg) == "api" ||
		under("services/command", "services/wire", "services/auth", "services/operation", "numgen/idgen", "warehouse/config/format")(pkg)
}

const demoPackage = "cmd/nekoq/internal/demo"

// demoMayImport reports whether pkg is the Go client or declares its types. internal/sleep knows nothing of NekoQ.
func demoMayImport(pkg string) bool {
	return path.Base(pkg) == "api" || under("client", "manifest/manifestfile", "services/errs", "services/operation", "internal/sleep")(pkg)
}

// CheckImports returns a message for each import that breaks a rule, and for each package without a layer.
func CheckImports(pkgs []Package) []string {
	ranks, err := readLayers()
	if err != nil {
		return []string{err.Error()}
	}

	var out []string
	for _, p := range pkgs {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		if ranks.entryOf(pkg) == "" {
			out = append(out, fmt.Sprintf("%s has no layer: add it to %s, or to test/archtest/layers.go", pkg, platformGuide))
			continue
		}
		for _, imp := range p.Imports {
			if to, inside := strings.CutPrefix(imp, Module); !inside {
				out = append(out, checkExternal(pkg, imp)...)
			} else if reason := ranks.forbids(pkg, to); reason != "" {
				out = append(out, fmt.Sprintf("%s imports %s: %s", pkg, to, reason))
			}
		}
	}
	return out
}

// forbids returns why pkg must not import another package of this module, or "" if it may.
func (l layers) forbids(pkg, imported string) string {
	from, to := l.entryOf(pkg), l.entryOf(imported)
	switch {
	case to == "" || isTestOnly(pkg):
		return ""
	case isTestOnly(imported):
		return "it exists for tests and stays out of the program"
	case pkg == demoPackage && !demoMayImport(imported):
		return "the demo is an example for users, so it uses only the public API"
	case to == "internal/natsserver" && !usesNATSServer(pkg):
		return "it links nats-server, which only mq/broker embeds"
	case from == to:
		return ""
	case from == "pipelines/api" && imported == "mq/api":
		return "" // definitions name topics and queues
	case slices.Contains(productServices, from) && slices.Contains(productServices, to):
		return "product services never import each other, so that each can be switched off; " +
			"package server passes each one the small interfaces that it declares"
	case from == "client" && !l.clientMayImport(imported):
		return "the client is part of users' programs and carries wire types only, never the server"
	case l[to] >= l[from]:
		return "a package imports only from lower layers (" + platformGuide + "); invert the dependency with an interface"
	}
	return ""
}

func checkExternal(pkg, imp string) []string {
	var out []string
	for _, e := range externals {
		for _, prefix := range e.prefixes {
			if (imp == prefix || strings.HasPrefix(imp, prefix+"/")) && !e.allowed(pkg) && !isTestOnly(pkg) {
				out = append(out, fmt.Sprintf("%s imports %s: %s", pkg, imp, e.reason))
			}
		}
	}
	return out
}

// vagueNames are package names that do not describe a responsibility.
var vagueNames = []string{"util", "utils", "common", "types", "helper", "helpers", "misc", "base", "shared", "lib"}

// CheckPackages returns a message for each package with a missing or malformed comment, or a vague name.
func CheckPackages(pkgs []Package) []string {
	var out []string
	for _, p := range pkgs {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			out = append(out, fmt.Sprintf("%s has no package comment: say what it owns, its concurrency rules and who may "+
				"import it", p.ImportPath))
		}
		if want := "Package " + p.Name + " "; p.Doc != "" && p.Name != "main" && !strings.HasPrefix(p.Doc, want) {
			out = append(out, fmt.Sprintf("%s: its comment starts %.30q; want %q", p.ImportPath, p.Doc, want+"..."))
		}
		if slices.Contains(vagueNames, p.Name) {
			out = append(out, fmt.Sprintf("%s: the name %q does not say what it owns", p.ImportPath, p.Name))
		}
	}
	return out
}
