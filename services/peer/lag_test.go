package peer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/peer/api"
)

func TestVoterThatIsBehindIsNoSpare(t *testing.T) {
	current := api.Node{Alive: true}
	behind := api.Node{Alive: true, Behind: true}
	var down api.Node
	for name, c := range map[string]struct {
		voters  []api.Node
		state   string
		mayFail int
	}{
		"all current":     {[]api.Node{current, current, current}, api.QuorumHealthy, 1},
		"one of three":    {[]api.Node{current, current, behind}, api.QuorumDegraded, 0},
		"one of five":     {[]api.Node{current, current, current, current, behind}, api.QuorumDegraded, 1},
		"behind and down": {[]api.Node{current, behind, down}, api.QuorumDegraded, 0},
		"alone":           {[]api.Node{behind, down, down}, api.QuorumLost, 0},
	} {
		q := quorumOf(c.voters, nil /* reports */)
		require.Equal(t, c.state, q.State, name)
		require.Equal(t, c.mayFail, q.MayFail, name)
	}
}
