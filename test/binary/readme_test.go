package binary_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// The README's commands make a secure cluster of three as they stand there. Only the addresses are others,
// and the tokens are those that the commands print.
func TestReadmeMakesACluster(t *testing.T) {
	t.Parallel()
	m := process.NewMachines(bin, t.TempDir())
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(m.Logs())
		}
		m.Stop()
	})
	commands, err := m.FollowReadme(t.Context(), "../../README.md")
	require.NoError(t, err)
	require.Len(t, commands, 7)

	// All three vote, and the last one has what was put.
	var status peerapi.Cluster
	wait.NoError(t, "three voters are alive", func() error {
		out, err := m.Run(t.Context(), "host1", "nekoq cluster status -o json 2>/dev/null")
		if err == nil {
			err = json.Unmarshal([]byte(out), &status)
		}
		if err == nil && (status.Quorum.Voters != 3 || status.Quorum.Alive != 3) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
	put := strings.Fields(commands[6])
	root := regexp.MustCompile(`"[0-9a-f]{32}": "(nqt_\w+)"`).FindStringSubmatch(readFile(t, filepath.Join(m.Dir, "host1/.config/nekoq/logins.json")))
	require.Len(t, root, 2)
	out, err := m.Run(t.Context(), "host3", "env NEKOQ_TOKEN="+root[1]+" nekoq kv get "+put[3])
	require.NoError(t, err, out)
	require.Equal(t, put[4], strings.TrimSpace(out))

	// The routes between the NATS doors have TLS too, and want a node's certificate.
	route, err := tls.Dial("tcp", m.Network+"1:9312", &tls.Config{InsecureSkipVerify: true})
	if err == nil {
		_, err = route.Read(make([]byte, 1)) // with TLS 1.3 the refusal comes now
		require.NoError(t, route.Close())
	}
	require.ErrorContains(t, err, "certificate required")

	// Who shows nothing gets nothing.
	out, err = m.Run(t.Context(), "host3", "nekoq kv get "+put[3])
	require.Error(t, err)
	require.Contains(t, out, "unauthenticated")
}

func readFile(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
