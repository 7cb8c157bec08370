package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// own are the packages that open connections to addresses that no user gave, and why.
var own = map[string]string{
	"client":            "programs of users open their own connections",
	"cmd":               "so does the command line",
	"services/peer":     "to the other nodes",
	"services/pki":      "to the other nodes",
	"services/outgoing": "it is the guard",
	"mq/broker":         "to the server that is embedded there",
	"hosts/agent":       "the agent is a client, and checks the apps of its own host",

	"internal/natsserver":         "to the embedded server",
	"internal/backup/objectstore": "to the store that the settings name",
	"services/access/oidc":        "to the provider that the settings name",
}

// Requests to user-supplied addresses go through services/outgoing, which checks the resolved address. A
// separate client, transport or dialer would bypass that check.
func TestOutboundConnectionsUseTheGuard(t *testing.T) {
	checked := 0
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		if isTestOnly(pkg) || pkg == "services/localswitch" || isOwn(pkg) {
			continue
		}
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			fset := token.NewFileSet()
			file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			checked++
			for _, at := range dials(file) {
				t.Errorf("%s/%s:%d opens connections without services/outgoing: a user could have the server ask an address that it alone reaches. "+
					"Use outgoing.Guard, or, where no user gives the address, say so in the list of this test", pkg, name, fset.Position(at).Line)
			}
		}
	}
	if checked < 100 {
		t.Errorf("%d files were checked", checked)
	}
}

func isOwn(pkg string) bool {
	for root := range own {
		if pkg == root || strings.HasPrefix(pkg, root+"/") {
			return true
		}
	}
	return false
}

// forbidden are the ways to open a connection, by package and name.
var forbidden = map[string][]string{
	"net":  {"Dial", "DialTimeout", "DialTCP", "DialUDP", "DialIP", "DialUnix", "Dialer"},
	"tls":  {"Dial", "DialWithDialer", "Dialer"},
	"http": {"Get", "Head", "Post", "PostForm", "DefaultClient", "DefaultTransport"},
}

// dials returns the places in a file that open connections, or create clients that do. A transport is
// allowed as the argument of the guard's Transport method, and a client is allowed if it sets a
// transport.
func dials(file *ast.File) (at []token.Pos) {
	guarded := map[ast.Node]bool{}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "Transport" && len(n.Args) == 1 {
				if made, ok := n.Args[0].(*ast.UnaryExpr); ok {
					guarded[made.X] = true
				}
			}
		case *ast.CompositeLit:
			of, name := selected(n.Type)
			if of == "http" && ((name == "Transport" && !guarded[n]) || (name == "Client" && !hasField(n, "Transport"))) {
				at = append(at, n.Pos())
			}
		case *ast.SelectorExpr:
			of, name := selected(n)
			for _, bad := range forbidden[of] {
				if name == bad {
					at = append(at, n.Pos())
				}
			}
		}
		return true
	})
	return at
}

// selected returns the parts of a qualified name such as http.Client.
func selected(e ast.Expr) (of, name string) {
	if s, ok := e.(*ast.SelectorExpr); ok {
		if x, ok := s.X.(*ast.Ident); ok {
			return x.Name, s.Sel.Name
		}
	}
	return "", ""
}

func hasField(lit *ast.CompositeLit, name string) bool {
	for _, e := range lit.Elts {
		if kv, ok := e.(*ast.KeyValueExpr); ok {
			if key, ok := kv.Key.(*ast.Ident); ok && key.Name == name {
				return true
			}
		}
	}
	return false
}

func TestDialCheckCatches(t *testing.T) {
	for body, want := range map[string]int{
		`net.Dial("tcp", "x")`: 1, `_ = net.Dialer{}`: 1, `http.Get("x")`: 1, `_ = http.Client{}`: 1, `_ = &http.Transport{}`: 1,
		`_ = http.Client{Transport: t}`: 0, `_ = g.Transport(&http.Transport{})`: 0, `net.Listen("tcp", "x")`: 0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\nfunc f() {\n"+body+"\n}\n", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(dials(file)); got != want {
			t.Errorf("%s: %d places, want %d", body, got, want)
		}
	}
}
