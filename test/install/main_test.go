// Package install_test installs NekoQ in each documented way, outside the checkout, and uses the result.
// The source is a local git repository made from the working tree. The tests of the Debian package and of
// the Kubernetes manifests run as root, or through sudo, in namespaces that leave the machine unchanged.
package install_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

const (
	// gitHost is never contacted: git maps it to a local directory and may use no other protocol.
	gitHost = "git.example.com"
	// upstream is the repository that holds the working tree, with the tag version.
	upstream = gitHost + "/upstream/nekoq.git"
	version  = "v1.2.3-rc.1"
)

// scratch holds what the tests share: the git repositories, a module cache and the release files.
var scratch string

func TestMain(m *testing.M) {
	code := 1
	err := setUp()
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}

	_ = os.RemoveAll(scratch)
	os.Exit(code)
}

func setUp() (err error) {
	if scratch, err = os.MkdirTemp("", "nekoq-install-"); err != nil {
		return err
	}

	config := filepath.Join(scratch, "gitconfig")
	text := fmt.Sprintf(`[url "file://%s/%[2]s/"]
	insteadOf = https://%[2]s/
[protocol]
	allow = never
[protocol "file"]
	allow = always
[user]
	name = test
	email = test@example.com
`, scratch, gitHost)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return err
	}
	os.Setenv("GIT_CONFIG_GLOBAL", config)
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")

	// An outer make passes its variables on, and they would override those of the tests.
	for _, name := range []string{"MAKEFLAGS", "MAKELEVEL", "VERSION", "PREFIX", "DESTDIR", "OUT", "TEST_CPU_LOG"} {
		os.Unsetenv(name)
	}
	return publish("../..", upstream)
}

// publish commits a directory to a new repository on gitHost, and tags it.
func publish(dir, repository string) error {
	_, err := output(dir, []string{"repository=" + filepath.Join(scratch, repository)}, "sh", "-ec", `
		git init --quiet --bare --initial-branch main "$repository"
		export GIT_DIR="$repository" GIT_WORK_TREE=.
		git add --all
		git commit --quiet --message Import
		git tag `+version)
	return err
}

// clone clones upstream into a new directory.
func clone(t *testing.T) string {
	dir := t.TempDir()
	run(t, dir, nil, "git", "clone", "--quiet", "https://"+upstream, ".")
	return dir
}

// output runs a command with additional environment variables, and returns its standard output.
func output(dir string, env []string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = slices.Concat(cmd.Environ(), []string{process.BuildGC}, env)

	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// run is output for a command that must succeed.
func run(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	out, err := output(dir, env, args...)
	require.NoError(t, err)
	return out
}

// serve runs a binary as LocalSwitch, checks its version, and puts and gets a key with its command line.
func serve(t *testing.T, bin string) *process.Nekoq {
	t.Helper()
	dir := t.TempDir()
	nodes, err := process.NewNekoq(process.Options{Bin: bin, Dir: dir})
	require.NoError(t, err)
	node := nodes[0]
	require.NoError(t, node.Start())
	t.Cleanup(node.Stop)
	node.WaitReady(t)

	env := []string{"XDG_CONFIG_HOME=" + dir, "NEKOQ_ENDPOINTS=" + node.Native, "NEKOQ_TIMEOUT=" + wait.Timeout.String()}
	require.Contains(t, run(t, dir, env, bin, "--version"), "nekoq "+version+" (")
	run(t, dir, env, bin, "kv", "put", "greeting", "hello")
	require.Equal(t, "hello", run(t, dir, env, bin, "kv", "get", "greeting"))
	return node
}
