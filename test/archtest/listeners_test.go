package archtest

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	httpServer = regexp.MustCompile(`(^|[^.])\bhttp\.(Server\{|ListenAndServe|Serve\()`)
	sharedCall = regexp.MustCompile(`\.ServeHTTP\([\w.]+, \w+, `) // that of a handler has two arguments
)

// Every HTTP listener is served by doors.Door.ServeHTTP.
func TestHTTPListenersShareOneServeFunction(t *testing.T) {
	found := 0
	for _, p := range listAll(t) {
		pkg := strings.TrimPrefix(p.ImportPath, Module)
		// The agent's sidecar and relay and the demo's services are no listeners of a node.
		// They reject foreign web pages themselves, and test that.
		// Nor is that of a standby, which has nothing that writes.
		isNoNode := under("hosts/agent/internal/sidecar", "hosts/agent/internal/relay", demoPackage, "cmd/nekoq/internal/cli/backup")
		if isTestOnly(pkg) || pkg == "services/doors" || isNoNode(pkg) {
			continue
		}
		for _, name := range p.GoFiles {
			b, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Contains(b, []byte(`"net/http"`)) || !httpServer.Match(b) {
				continue
			}
			found++
			if !sharedCall.Match(b) {
				t.Errorf("%s/%s serves HTTP without doors.Door.ServeHTTP: foreign web pages could write there, and rejections be lost", pkg, name)
			}
		}
	}
	if found == 0 {
		t.Error("no HTTP listener was found")
	}
}
