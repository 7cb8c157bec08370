package sdk_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/test/harness"
)

func TestInstallPython(t *testing.T) {
	t.Parallel()
	sources := map[string]func(t *testing.T) string{
		"wheel": func(t *testing.T) string { return buildPackage(t, pythonDir+"/build-wheel", "nekoq-1.2.3-*.whl") },
		"git":   func(t *testing.T) string { return gitURL(t) + "#subdirectory=client/python" },
	}
	for name, source := range sources {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir() // a script finds the packages beside it
			output(t, command(t, dir, debianPython, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir", "--target", dir, source(t)))
			require.FileExists(t, filepath.Join(dir, "nekoq", "py.typed"))
			runExample(t, debianPython, writeExample(t, "python", dir, "shop.py"))
		})
	}
}

func TestInstallTypeScript(t *testing.T) {
	t.Parallel()
	require.NoError(t, typeScriptBuild()) // puts the compiler into npm's cache
	sources := map[string]func(t *testing.T) string{
		"tarball": func(t *testing.T) string { return buildPackage(t, typeScriptDir+"/build-package", "nekoq-1.2.3.tgz") },
		"git":     gitURL,
	}
	for name, source := range sources {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			output(t, command(t, dir, "npm", "install", "--prefix", dir, "--offline", "--no-audit", "--no-fund", source(t)))
			runExample(t, "node", writeExample(t, "ts", dir, "shop.mjs")) // it has no type annotations

			versions := output(t, command(t, dir, "node", "-p", `require("nekoq").version + " " + require("nekoq/package.json").version`))
			require.Regexp(t, `^((1\.2\.3|\d+\.\d+\.\d+-\d{14}-\w{12})\s){2}$`, versions)
		})
	}
}

func TestJavaExample(t *testing.T) {
	t.Parallel()
	runExample(t, "java", writeExample(t, "java", t.TempDir(), "Shop.java"))
}

// buildPackage runs a script of make dist, and returns the file that it wrote.
func buildPackage(t *testing.T, script, pattern string) string {
	dir := t.TempDir()
	output(t, command(t, ".", script, "1.2.3", dir))
	files, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.Len(t, files, 1)
	return files[0]
}

// gitURL returns a repository with the files of the checkout that installers read, including uncommitted changes.
func gitURL(t *testing.T) string {
	const script = `git ls-files -z --cached --others --exclude-standard client/python client/typescript package.json |
		xargs -0 cp --parents -t "$1" && cd "$1" && git init -q && git add . &&
		git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm SDKs`
	dir := t.TempDir()
	output(t, command(t, "../..", "sh", "-c", script, "sh", dir))
	return "git+file://" + dir
}

// writeExample writes the clients page's example in a language into a file, and returns its path.
func writeExample(t *testing.T, language, dir, name string) string {
	page, err := os.ReadFile("../../docs/build/clients.md")
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(page), "```"+language)
	require.True(t, found, "docs/build/clients.md has no example in %s", language)
	_, rest, _ = strings.Cut(rest, "\n") // the options of the fence
	source, _, _ := strings.Cut(rest, "```")

	path := filepath.Join(dir, name)
	require.NoError(t, os.WriteFile(path, []byte(source), 0o600))
	return path
}

// runExample checks that an example stores its key, and receives and acknowledges its ID.
func runExample(t *testing.T, interpreter, path string) {
	c := harness.StartLocalSwitch(t, bin)
	c.MustNekoq("id", "create", "guests", "--kind", "format", "--template", "GUEST-{n}")
	c.MustNekoq("mq", "topics", "create", "guests")
	c.MustNekoq("mq", "queues", "create", "welcome")
	c.MustNekoq("mq", "bind", "guests", "welcome", "guest.*")

	interpreter, err := exec.LookPath(interpreter)
	require.NoError(t, err)
	example, err := process.Start(c.Dir, "example", []string{"NEKOQ_URL=" + c.Nodes[0].URL("")}, interpreter, path)
	require.NoError(t, err)
	defer example.Kill()

	c.Eventually("the example has handled its message", func(ctx context.Context) error {
		queue, err := c.Client.MQ().GetQueue(ctx, "welcome")
		if err == nil && (queue.Groups[0].Acked != 1 || !strings.Contains(example.Logs(), "received GUEST-1\n")) {
			err = errors.New(example.Logs())
		}
		return err
	})
	require.Contains(t, c.MustNekoq("kv", "get", "guests/greeting"), "hello")
}
