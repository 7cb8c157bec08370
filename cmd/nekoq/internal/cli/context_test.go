package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
)

// operator runs commands with a configuration directory of its own.
type operator struct {
	t       *testing.T
	home    string
	connect func(client.Config) (*client.Client, error)
}

func newOperator(t *testing.T) *operator { return &operator{t: t, home: t.TempDir()} }

func (o *operator) file() string { return filepath.Join(o.home, "nekoq", "contexts.json") }

// run runs a line that may begin with environment variables, as in a shell.
func (o *operator) run(stdin, line string) result {
	environ, args := []string{"XDG_CONFIG_HOME=" + o.home}, strings.Fields(line)
	for strings.HasPrefix(args[0], "NEKOQ_") {
		environ, args = append(environ, args[0]), args[1:]
	}
	return run(o.t, setup{environ: environ, stdin: stdin, connect: o.connect}, args...)
}

func (o *operator) ok(line string) string {
	o.t.Helper()
	r := o.run("secret\n", line)
	require.Equal(o.t, exit.OK, r.code, "%s: %s", line, r.errOut)
	return r.out
}

// target returns the endpoints and the token with which a command connects.
func (o *operator) target(variables, flags string) (got string) {
	probe := *o
	probe.connect = func(cfg client.Config) (*client.Client, error) {
		got = strings.TrimSpace(strings.Join(cfg.Endpoints, ",") + " " + cfg.Token)
		return nil, errors.New("not connecting")
	}
	r := probe.run("", variables+" kv get a "+flags)
	if got == "" {
		return r.errOut
	}
	return got
}

// initCluster returns the new data directory and the root token.
func (o *operator) initCluster(host, flags string) (dir, token string) {
	dir = filepath.Join(o.home, host)
	var created struct {
		Token string `json:"root_token"`
	}
	require.NoError(o.t, json.Unmarshal([]byte(o.ok("cluster init -o json --advertise "+host+" --data-dir "+dir+" "+flags)), &created))
	return dir, created.Token
}

func TestContextPrecedence(t *testing.T) {
	o := newOperator(t)
	o.ok("context set a --endpoints a1:1,tls://a2:1 --token ta")
	o.ok("context set b --endpoints b:1 --token tb")
	require.Equal(t, "127.0.0.1:9313", o.target("", ""), "set selects nothing")
	o.ok("context use a")

	for _, c := range []struct{ variables, flags, want string }{
		{"", "", "a1:1,tls://a2:1 ta"},
		{"", "--context b", "b:1 tb"},
		{"", "--context default", "127.0.0.1:9313"},
		{"NEKOQ_CONTEXT=b", "", "b:1 tb"},
		{"NEKOQ_CONTEXT=a", "--context b", "b:1 tb"},
		{"NEKOQ_CONTEXT=b NEKOQ_TOKEN=env", "", "b:1 env"},
		{"NEKOQ_CONTEXT=b NEKOQ_TOKEN=env", "--token flag", "b:1 flag"},
		{"", "--endpoints a2:1", "tls://a2:1 ta"},

		// No token goes to another cluster.
		{"NEKOQ_ENDPOINTS=x:1 NEKOQ_TOKEN=env", "--context b", "b:1 tb"},
		{"NEKOQ_ENDPOINTS=b:1", "", "b:1"},
		{"", "--endpoints a1:1,b:1", "a1:1,b:1"},
		{"", "--context a --endpoints b:1", "b:1"},
	} {
		assert.Equal(t, c.want, o.target(c.variables, c.flags), "%s %s", c.variables, c.flags)
	}
	assert.Contains(t, o.target("", "--context c"), `context "c" not found; available contexts: a, b, default`)
	assert.Contains(t, o.target("", "--context="), "--context")

	o.ok("context set a --endpoints a1:1,a3:1")
	assert.Equal(t, "a1:1,a3:1 ta", o.target("", ""))
	o.ok("context set a --endpoints other:1")
	assert.Equal(t, "other:1", o.target("", ""))
}

func TestCredentialsForNekoqURLDoNotGoToTheDefault(t *testing.T) {
	o := newOperator(t)
	const elsewhere = "NEKOQ_URL=https://b:9310 NEKOQ_TOKEN=env"
	assert.Contains(t, o.target(elsewhere, ""), "set NEKOQ_ENDPOINTS")
	assert.Equal(t, "b:1 env", o.target(elsewhere+" NEKOQ_ENDPOINTS=b:1", ""))
	assert.Equal(t, "127.0.0.1:9313 env", o.target("NEKOQ_URL=http://localhost:9310/ NEKOQ_TOKEN=env", ""))
	assert.Contains(t, o.ok("cluster init --advertise b --data-dir "+t.TempDir()), "NEKOQ_ENDPOINTS=b:9313")
}

func TestContextCommands(t *testing.T) {
	o := newOperator(t)
	o.ok("context set a --endpoints a:1 --token -")
	o.ok("context set b --endpoints b:1 --user bob:secret")
	o.ok("context use a")
	require.Equal(t, "a:1 secret", o.target("", ""))

	for _, line := range []string{"context list", "context show", "context show b", "context set b", "context current"} {
		assert.NotContains(t, o.ok(line)+o.ok(line+" -o json"), "secret", line)
	}
	assert.Regexp(t, `\* +a +a:1 +token +-\n- +b +b:1 +password +bob`, o.ok("context list"))
	assert.Contains(t, o.ok("__complete context use a"), "a\ta:1\n")
	assert.Contains(t, o.ok("__complete kv get --context b"), "b\tb:1\n")
	info, err := os.Stat(o.file())
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o600), info.Mode())

	for line, code := range map[string]int{
		"context use c": exit.NotFound, "context delete c": exit.NotFound, "context rename c d": exit.NotFound, "context rename a b": exit.Conflict,
		"context set c": exit.Usage, "context set default --endpoints c:1": exit.Usage, "context set c --endpoints c": exit.Usage,
		"context set a --ca missing.pem": exit.Usage, "context delete default": exit.Usage, "cluster init --context a --advertise 127.0.0.1 --data-dir " + o.home: exit.Usage,
	} {
		assert.Equal(t, code, o.run("", line).code, line)
	}

	o.ok("context rename a c")
	assert.Equal(t, "c\n", o.ok("context current"))
	o.ok("context delete c")
	assert.Equal(t, "default\n", o.ok("context current"))
}

func TestContextsOfNewClusters(t *testing.T) {
	o := newOperator(t)
	dirA, tokenA := o.initCluster("127.0.0.2", "--context a")
	dirB, tokenB := o.initCluster("127.0.0.3", "")
	a, b, besideA := "127.0.0.2:9313 "+tokenA, "127.0.0.3:9313 "+tokenB, "NEKOQ_NODE__DATA_DIR="+dirA

	assert.Equal(t, b, o.target("", ""), "the last one, from any directory")
	assert.Equal(t, a, o.target("", "--context a"))
	assert.Equal(t, a, o.target(besideA, ""), "a data directory wins over what init has selected")
	assert.Equal(t, "127.0.0.3:9313", o.target("", "--endpoints 127.0.0.3:9313"))

	require.NoError(t, os.RemoveAll(dirB))
	gone := o.run("", "cluster status")
	assert.NotZero(t, gone.code)
	assert.Contains(t, gone.errOut, "is gone; remove the context with `nekoq context delete cluster-")
	assert.Equal(t, "other:1", o.target("", "--endpoints other:1"))
	assert.Equal(t, a, o.target(besideA, ""))
	assert.Equal(t, "127.0.0.1:9313", o.target("", "--context default"))

	created := o.ok(besideA + " cluster init --context d --advertise 127.0.0.4 --data-dir " + filepath.Join(o.home, "d"))
	assert.Contains(t, created, "nekoq serve --data-dir '"+filepath.Join(o.home, "d")+"'\n")
	assert.Contains(t, o.target(besideA, ""), "127.0.0.4:9313 ", "named where another node would hide it")

	o.ok("context set c --endpoints c:1")
	o.ok("context use c")
	assert.Equal(t, "c:1", o.target(besideA, ""), "what the user has selected wins")

	// Earlier releases stored only logins.json.
	contexts, err := os.ReadFile(o.file())
	require.NoError(t, err)
	require.NoError(t, os.Remove(o.file()))
	assert.Equal(t, a, o.target(besideA, ""))
	require.NoError(t, os.WriteFile(o.file(), contexts, 0o600))

	require.NoError(t, os.RemoveAll(dirA))
	assert.Contains(t, o.target("", "--context a"), "is gone; remove the context with `nekoq context delete a`")
	o.initCluster("127.0.0.2", "")
	assert.Contains(t, o.target("", "--context a"), "nekoq context delete a", "another cluster has the address and the CA file")
}

func TestLoginSavesTheSession(t *testing.T) {
	o := newOperator(t)
	o.connect = on(startNode(t))
	o.ok("auth user set alice --password -")
	o.ok("auth enable --password -")

	o.ok("auth login root --no-save")
	require.Equal(t, exit.Denied, o.run("", "auth user list").code)
	root := strings.TrimSpace(o.ok("auth login root --context prod --endpoints prod:1"))
	require.Equal(t, "prod:1 "+root, o.target("", ""))
	o.ok("auth user list")

	alice := strings.TrimSpace(o.ok("auth login alice"))
	assert.Equal(t, "alice@prod\n", o.ok("context current"))
	assert.Equal(t, "prod:1 "+alice, o.target("", ""))
	assert.Equal(t, "prod:1 "+root, o.target("", "--context prod"), "root's session is kept")

	o.ok("context set prod --token nqs_expired")
	r := o.run("", "auth user list --context prod")
	assert.Contains(t, r.errOut, `this command used context "prod"`)
	o.ok("auth login root --context prod")
	o.ok("auth user list --context prod")

	assert.Equal(t, exit.NotFound, o.run("secret\n", "auth login root --context typo").code)
}

func TestContextFileEditedByHand(t *testing.T) {
	o := newOperator(t)
	o.ok("context use default")
	for content, want := range map[string]string{
		"\ufeff{\r\n\"current\": \"a\", \"contexts\": {\"a\": {\"endpoints\": [\"a:1\"]}}}\r\n": "a:1",
		"":                                      "127.0.0.1:9313",
		"{\n\"contexts\": {},\n}":               "line 3",
		`{"contexts": {"a": {"tokn": "x"}}}`:    `unknown field "tokn"`,
		`{"contexts": {"a": {}}}`:               "want one or more host:port",
		`{"current": "a", "contexts": {}}`:      `the current context "a" is not defined`,
		`{"contexts": {}} {"current": "other"}`: "unexpected text",
	} {
		require.NoError(t, os.WriteFile(o.file(), []byte(content), 0o600))
		assert.Contains(t, o.target("", ""), want)
		assert.Equal(t, "x:1", o.target("", "--endpoints x:1"))
	}
}

func TestConcurrentContextUpdates(t *testing.T) {
	o := newOperator(t)
	const writers = 8
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() { assert.Equal(t, exit.OK, o.run("", fmt.Sprintf("context set c%d --endpoints c:1", i)).code) })
	}
	wg.Wait()
	assert.Equal(t, writers, strings.Count(o.ok("context list"), "c:1"))
}

func TestCredentialsAreRemovedWithTheirContext(t *testing.T) {
	o := newOperator(t)
	dir := filepath.Join(o.home, "a")
	beside := "NEKOQ_NODE__DATA_DIR=" + dir
	o.ok("cluster init --context a --advertise 127.0.0.2 --data-dir " + dir)
	require.Contains(t, o.target(beside, ""), "nqt_")

	o.ok("context set b --endpoints b:1 --token secret --ca " + filepath.Join(dir, "secrets", "ca.pem"))
	o.ok("context set b --ca=")
	assert.Equal(t, "b:1", o.target("", "--context b"))

	o.ok("context delete a")
	assert.Equal(t, "127.0.0.2:9313", o.target(beside, ""))
}

func TestKeyExportFollowsTheContext(t *testing.T) {
	o := newOperator(t)
	dirA, dirB := filepath.Join(o.home, "a"), filepath.Join(o.home, "b")
	o.ok("cluster init --context a --advertise 127.0.0.2 --data-dir " + dirA)
	o.ok("cluster init --context b --advertise 127.0.0.3 --data-dir " + dirB)
	o.ok("context set remote --endpoints remote:1")

	besideB := "NEKOQ_NODE__DATA_DIR=" + dirB
	assert.Equal(t, o.ok("cluster key export --data-dir "+dirA), o.ok(besideB+" cluster key export --context a"))
	assert.Equal(t, exit.Usage, o.run("", besideB+" cluster key export --context remote").code)
}

func TestLinkedContextFileStaysLinked(t *testing.T) {
	o := newOperator(t)
	o.ok("context set a --endpoints a:1 --token old")
	target := filepath.Join(o.home, "linked.json")
	require.NoError(t, os.Rename(o.file(), target))
	require.NoError(t, os.Symlink(target, o.file()))

	o.ok("context set a --token new")
	content, err := os.ReadFile(target)
	require.NoError(t, err)
	assert.Contains(t, string(content), `"new"`)
}

func TestContextFileAndNamesAreBounded(t *testing.T) {
	o := newOperator(t)
	assert.Equal(t, exit.Usage, o.run("", "context set a\xff --endpoints a:1").code)

	o.ok("context set a --endpoints a:1")
	require.NoError(t, os.Truncate(o.file(), 5<<20))
	assert.Contains(t, o.target("", ""), "the maximum is 4194304")
}
