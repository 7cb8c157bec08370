package harness

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/stretchr/testify/require"

	peerapi "nekoq/services/peer/api"
	"nekoq/services/testkit/wait"
)

// RequireEqualHashes compares the state hashes of all members. It retries while nodes are still catching up.
func (c *Cluster) RequireEqualHashes() {
	c.T.Helper()
	wait.NoError(c.T, "the hashes are equal", func() error {
		code, body := Call(c.T, c.Nodes[len(c.Nodes)-1], "POST", "/v1/system/cluster/hashes", `{"content":true}`)
		if code != http.StatusOK {
			return fmt.Errorf("%d: %s", code, body)
		}
		var r peerapi.HashReport
		if err := json.Unmarshal([]byte(body), &r); err != nil {
			return err
		}

		for _, n := range r.Nodes {
			require.NotEqual(c.T, peerapi.HashDiverged, n.Verdict, body)
			if n.Verdict != peerapi.HashEqual || n.Content == "" {
				return fmt.Errorf("not compared yet: %s", body)
			}
		}
		if len(r.Nodes) != len(c.Nodes) {
			return fmt.Errorf("%d nodes compared, want %d", len(r.Nodes), len(c.Nodes))
		}
		return nil
	})
}
