package install_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
)

func TestGitRoutes(t *testing.T) {
	t.Parallel()
	require.NoError(t, makeDist()) // fills the build cache; concurrent builds would compile everything twice
	checkout := clone(t)
	original := serve(t, makeInstall(t, checkout))

	t.Run("client by replace", func(t *testing.T) {
		// go mod tidy also needs the modules that the tests of dependencies import.
		env := moduleEnv(t, upstream, run(t, "", nil, "go", "env", "GOPROXY"))
		app := newApplication(t, "nekoq")
		run(t, app, env, "go", "mod", "edit", "-replace", "nekoq="+upstream+"@"+version)
		run(t, app, env, "go", "mod", "tidy")
		assert.Equal(t, "replaced", run(t, app, env, "go", "run", ".", original.Native, "replaced"))
	})

	t.Run("renamed module", func(t *testing.T) {
		const module = gitHost + "/team/nekoq.git"
		out, bin := t.TempDir(), t.TempDir()
		run(t, checkout, nil, "make", "module", "MODULE="+module, "OUT="+out)
		require.NoError(t, publish(out, module))

		// The build cache has no package under the new path, and unoptimised code compiles faster.
		env := append(moduleEnv(t, module, "off", "'-gcflags="+module+"/...=-N -l -dwarf=false'"), "GOBIN="+bin)
		run(t, bin, env, "go", "install", module+"/cmd/nekoq@latest")
		renamed := serve(t, filepath.Join(bin, "nekoq"))

		// Schema names derive from package paths, and the other two are embedded files.
		for _, path := range []string{"/openapi.json", "/portal/lib/preact.js", "/docs"} {
			assert.True(t, get(t, original, path) == get(t, renamed, path), "%s differs in the renamed module", path)
		}

		app := newApplication(t, module)
		run(t, app, env, "go", "get", module+"/client@latest")
		assert.Equal(t, "renamed", run(t, app, env, "go", "run", ".", renamed.Native, "renamed"))
	})
}

// makeInstall runs `make install` on a machine without a C compiler, and returns the installed binary.
func makeInstall(t *testing.T, checkout string) string {
	tools, gobin := t.TempDir(), t.TempDir()
	for _, name := range []string{"go", "git", "make", "cut"} {
		path, err := exec.LookPath(name)
		require.NoError(t, err)
		require.NoError(t, os.Symlink(path, filepath.Join(tools, name)))
	}
	env := []string{"PATH=" + tools, "CGO_ENABLED=", "GOBIN=" + gobin}

	bin := filepath.Join(gobin, "nekoq")
	assert.Contains(t, run(t, checkout, env, "make", "install"), "Installed "+bin)

	// PREFIX takes precedence over GOBIN. Go finds the binary up to date there, which saves linking it again.
	stage := t.TempDir()
	staged := filepath.Join(stage, "opt/bin/nekoq")
	require.NoError(t, os.MkdirAll(filepath.Dir(staged), 0o755))
	require.NoError(t, os.Link(bin, staged))
	assert.Contains(t, run(t, checkout, env, "make", "install", "DESTDIR="+stage, "PREFIX=/opt"), "Installed "+staged)
	return bin
}

// moduleEnv makes Go fetch the private module with git, into a module cache of the tests. Other modules come
// from the user's cache, which stays unchanged, or else from the fallback proxy. With -trimpath, the build
// cache is valid for both module caches.
func moduleEnv(t *testing.T, private, fallback string, flags ...string) []string {
	goEnv := func(name string) string { return run(t, "", nil, "go", "env", name) }
	return []string{
		"GOMODCACHE=" + filepath.Join(scratch, "modules"),
		"GOPROXY=file://" + goEnv("GOMODCACHE") + "/cache/download," + fallback,
		"GOPRIVATE=" + private, "GONOPROXY=" + private, "GOSUMDB=off",
		"GOFLAGS=" + goEnv("GOFLAGS") + " -trimpath -modcacherw " + strings.Join(flags, " "), "GOWORK=off", "CGO_ENABLED=0",
	}
}

// newApplication creates a module that imports the client from the given module path.
func newApplication(t *testing.T, module string) string {
	source, err := os.ReadFile("testdata/application.go.txt")
	require.NoError(t, err)

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(strings.Replace(string(source), "MODULE", module, 1)), 0o600))
	run(t, dir, nil, "go", "mod", "init", "example.com/shop")
	return dir
}

func get(t *testing.T, node *process.Nekoq, path string) string {
	body, err := node.Get(t.Context(), path)
	require.NoError(t, err, path)
	return string(body)
}
