package binary_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/peer/trust"
	"nekoq/services/state"
	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/release"
)

func TestLocalSwitchOfTheRelease(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, 0)
	n := c.nodes[0]
	before := s.run(t, n, "read.txt")
	t.Run("backup", func(t *testing.T) { s.restoreBackup(t, n, before) })

	c.upgrade(n)
	s.requireSameData(t, n, before)
	c.awaitClusterVersion(state.MaxClusterVersion)
	s.run(t, n, "use.txt")
}

func TestClusterOfTheRelease(t *testing.T) {
	t.Parallel()
	c, s := startRelease(t, 3)
	released := c.clusterVersion()
	t.Run("backup", func(t *testing.T) { s.restoreBackup(t, c.nodes[0], s.run(t, c.nodes[0], "read.txt")) })

	// While versions are mixed, first a new node leads and then an old one.
	for i, leader := range []*process.Nekoq{c.nodes[0], c.nodes[2], nil} {
		n := c.nodes[i]
		before := s.run(t, n, "read.txt")
		c.upgrade(n)
		s.requireSameData(t, n, before)
		if leader == nil {
			break
		}

		c.moveLeadership(leader)
		for _, through := range []*process.Nekoq{c.nodes[0], c.nodes[2]} {
			s.vars["id"] = "after-" + n.ID + "-through-" + through.ID
			s.run(t, through, "mixed.txt")
		}
		c.equalHashes()
		require.Equal(t, released, c.clusterVersion(), "while a node of the release is a member")

		rejected := c.storeError()
		_, report := call(t, leader, "POST", "/v1/system/cluster/hashes", `{"content":true}`)
		require.Contains(t, report, peerapi.HashUnknown, "new nodes abstain")
		require.NotContains(t, report, peerapi.HashDiverged)
		if i == 0 { // the second error remains until the upgrade is complete, and must compare as equal then
			require.NoError(t, rejected.Close())
		}
	}

	c.awaitClusterVersion(state.MaxClusterVersion)
	s.run(t, c.follower(), "use.txt")
	for id, cli := range map[string]string{"released-cli": s.cli, "current-cli": bin} {
		s.vars["id"], s.cli = id, cli
		s.run(t, c.follower(), "cli.txt")
	}
	c.equalHashes()
}

// storeError returns a client whose session stores an error that the release words differently.
func (c *cluster) storeError() *client.Client {
	rejected := c.client(process.Endpoints(c.nodes)...)
	_, err := rejected.Areas().Create(c.t.Context(), "default", "", "")
	require.Equal(c.t, errs.AlreadyExists, errs.CodeOf(err), "%v", err)
	return rejected
}

// startRelease starts the release as a secure cluster, or with 0 nodes as a LocalSwitch with authentication,
// and stores every kind of data in it.
func startRelease(t *testing.T, nodes int) (*cluster, *scripts) {
	s := &scripts{cli: binaryOf(t, release.Version1Commit), vars: map[string]string{
		"tomorrow": time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339),
		"unused":   ports.Addr(t),
		"target":   startJobTarget(t),
	}}

	c := prepareCluster(t, nodes, process.StableLeader()...)
	for _, n := range c.nodes {
		n.UseBinary(s.cli)
	}
	c.start()

	first := c.nodes[0]
	if nodes == 0 {
		c.write(first, "POST", "/v1/auth/enable", `{"password":"root's password"}`)
		_, login := call(t, first, "POST", "/v1/auth/login", `{"user":"root","password":"root's password"}`)
		first.Token = jsonField(t, login, "token")
	}

	s.run(t, first, "fill.txt")
	s.vars["filled"] = time.Now().UTC().Format(time.RFC3339Nano)
	return c, s
}

// startJobTarget returns a URL that accepts only requests with the secrets that the scripts give their jobs.
func startJobTarget(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mac := hmac.New(sha256.New, []byte("a job's signing secret"))
		fmt.Fprintf(mac, "%s.%s.", r.Header.Get("Webhook-Id"), r.Header.Get("Webhook-Timestamp"))
		_, _ = io.Copy(mac, r.Body)
		signature := "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))

		if r.Header.Get("Authorization") != "Bearer job-secret" || r.Header.Get("Webhook-Signature") != signature {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// restoreBackup takes a backup with the release, and restores it as a LocalSwitch of the current build.
func (s *scripts) restoreBackup(t *testing.T, from *process.Nekoq, before []response) {
	c := prepareCluster(t, 0)
	n, file := c.nodes[0], filepath.Join(c.dir, "release.nqb")
	run := func(bin string, args ...string) {
		out, err := runCLI(t, bin, from, args...)
		require.NoError(t, err, out)
	}
	run(s.cli, "backup", file)
	run(bin, "backup", "verify", file)
	run(bin, "restore", file, "--data-dir", n.Dir)

	key := filepath.Join(trust.Folder, "cluster.key")
	require.NoError(t, os.MkdirAll(filepath.Join(n.Dir, trust.Folder), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(n.Dir, key), []byte(readFile(t, filepath.Join(from.Dir, key))), 0o600))
	n.Token = from.Token
	c.start()

	s.requireSameData(t, n, before, changedByRestore...)
	s.run(t, n, "use.txt")
}

// upgrade restarts a node with the current build.
func (c *cluster) upgrade(n *process.Nekoq) {
	n.Terminate()
	n.UseBinary(bin)
	c.restart(n)
}

func (c *cluster) moveLeadership(to *process.Nekoq) {
	wait.NoError(c.t, to.ID+" leads", func() error {
		if c.leader() == to {
			return nil
		}
		_, body := call(c.t, to, "POST", "/v1/system/cluster/leader", `{"to":"`+to.ID+`"}`)
		return errors.New(body)
	})
}

func (c *cluster) clusterVersion() string {
	body, err := c.nodes[0].Get(c.t.Context(), "/v1/system/node")
	require.NoError(c.t, err)
	return jsonField(c.t, string(body), "cluster_version")
}

func (c *cluster) awaitClusterVersion(want uint32) {
	wait.NoError(c.t, "the cluster version rises", func() error {
		if is := c.clusterVersion(); is != strconv.Itoa(int(want)) {
			return fmt.Errorf("cluster version %s, want %d", is, want)
		}
		return nil
	})
}

// changedByRestore are the fields that a restore changes on purpose (docs/backup.md): revisions jump, and
// runs that have not ended are lost.
var changedByRestore = []string{"claims.revision", "used_bytes", "jobs.state.running", "runs.state", "runs.reason", "runs.not_before"}

// requireSameData requires a node to return everything that read.txt returned before.
func (s *scripts) requireSameData(t *testing.T, n *process.Nekoq, before []response, ignore ...string) {
	t.Helper()
	var lost []string
	for i, now := range s.run(t, n, "read.txt") {
		// The revision of a response is that of the whole store, which every node that starts advances.
		ignored := slices.Concat(ignore, []string{"revision"}, strings.Fields(strings.Join(now.options["ignore"], " ")))
		for _, difference := range lostFields("", decodeJSON(t, before[i].body), decodeJSON(t, now.body), ignored) {
			lost = append(lost, now.request+": "+difference)
		}
	}
	if len(lost) > 0 {
		t.Errorf("%s returns other data than the release:\n%s", n.ID, strings.Join(lost, "\n"))
	}
}

// lostFields lists where two JSON values differ. Added fields are no difference. A path such as
// locks.ttl, which leaves out positions in lists, is skipped if it is in ignore.
func lostFields(path string, was, is any, ignore []string) (lost []string) {
	if slices.Contains(ignore, path) {
		return nil
	}

	switch was := was.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for name, value := range was {
			// This built-in role is not stored. It lists the kinds, to leave out running code on hosts.
			if was["name"] == "system:operator" && name == "rules" {
				continue
			}
			lost = append(lost, lostFields(strings.TrimPrefix(path+"."+name, "."), value, is[name], ignore)...)
		}
	case []any:
		is, _ := is.([]any)
		if path == "roles" { // the release lacks this built-in role
			isAdded := func(item any) bool {
				role, _ := item.(map[string]any)
				return role["name"] == "system:runtime"
			}
			if !slices.ContainsFunc(was, isAdded) {
				is = slices.DeleteFunc(slices.Clone(is), isAdded)
			}
		}
		if len(is) != len(was) {
			return []string{fmt.Sprintf("%s had %d items, has %d", path, len(was), len(is))}
		}
		for i := range was {
			lost = append(lost, lostFields(path, was[i], is[i], ignore)...)
		}
	default:
		if was != is {
			return []string{fmt.Sprintf("%s was %v, is %v", path, was, is)}
		}
	}
	return lost
}

func TestDataCheckFails(t *testing.T) {
	was := decodeJSON(t, `{"keys":[{"id":9007199254740993,"ttl":"1s"}]}`)
	for is, want := range map[string][]string{
		`{"keys":[{"id":9007199254740993,"ttl":"2s","added":1}]}`: nil,
		`{"keys":[{"id":9007199254740992}]}`:                      {"keys.id was 9007199254740993, is 9007199254740992"},
		`{"keys":[{}]}`:                                           {"keys.id was 9007199254740993, is <nil>"},
		`{"keys":[{},{}]}`:                                        {"keys had 1 items, has 2"},
		`{}`:                                                      {"keys had 1 items, has 0"},
	} {
		require.Equal(t, want, lostFields("", was, decodeJSON(t, is), []string{"keys.ttl"}), is)
	}
}
