package archtest

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// isAbovePlatform matches the packages that lie among the platform's, but run a whole node or are its clients.
var isAbovePlatform = under("services/localswitch", "internal/backup/extract", "internal/backup/keyfile", "internal/filevalue")

// moduleImports returns the packages of this module that p or its tests import.
func moduleImports(p Package) (imports []string) {
	for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
		if pkg, ok := strings.CutPrefix(path, Module); ok {
			imports = append(imports, pkg)
		}
	}
	return imports
}

// The platform imports only itself, which also rules out indirect imports of a product service.
func TestPlatformImportsNoProductService(t *testing.T) {
	isPlatform := func(pkg string) bool {
		return under("services", "internal")(pkg) && !isAbovePlatform(pkg)
	}

	for _, p := range listAll(t) {
		if pkg := strings.TrimPrefix(p.ImportPath, Module); isPlatform(pkg) {
			assert.Empty(t, slices.DeleteFunc(moduleImports(p), isPlatform),
				"%s is below the product services, and so are its tests: code that needs one belongs in server or test", pkg)
		}
	}
}
