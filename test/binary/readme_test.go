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

// The README's commands create a secure three-node cluster. The test substitutes only the addresses, and
// the tokens that the commands print.
func TestReadmeCommandsCreateACluster(t *testing.T) {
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

	// All three nodes are voters, and the last one has the written key.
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

	// The NATS routes between nodes use TLS too, and require a node certificate.
	route, err := tls.Dial("tcp", m.Network+"1:9312", &tls.Config{InsecureSkipVerify: true})
	if err == nil {
		_, err = route.Read(make([]byte, 1)) // TLS 1.3 reports the rejection on the first read
		require.NoError(t, route.Close())
	}
	require.ErrorContains(t, err, "certificate required")

	// A client without credentials is rejected.
	out, err = m.Run(t.Context(), "host3", "nekoq kv get "+put[3])
	require.Error(t, err)
	require.Contains(t, out, "unauthenticated")
}

func readFile(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
