package eventlog

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func TestJudgePosition(t *testing.T) {
	group := func(leader string, silences ...time.Duration) *jetstream.ClusterInfo {
		c := &jetstream.ClusterInfo{Leader: leader}
		for _, silence := range silences {
			c.Replicas = append(c.Replicas, &jetstream.PeerInfo{Active: silence})
		}
		return c
	}

	for name, c := range map[string]struct {
		from    uint64
		cluster *jetstream.ClusterInfo
		want    errs.Code
	}{
		"the next message":           {from: 6},
		"beyond it":                  {from: 7, want: errs.FailedPrecond},
		"a leader with a quorum":     {from: 7, cluster: group("n1", time.Second, time.Minute), want: errs.FailedPrecond},
		"a leader that is cut off":   {from: 7, cluster: group("n1", 5*time.Second, 0), want: errs.Unavailable},
		"no leader":                  {from: 7, cluster: group("", time.Second, time.Second), want: errs.Unavailable},
		"no leader, but not too far": {from: 6, cluster: group("", 0, 0)},
	} {
		info := &jetstream.StreamInfo{Cluster: c.cluster, State: jetstream.StreamState{LastSeq: 5}}
		if c.cluster != nil {
			info.Config.Replicas = 3
		}
		err := judgePosition(info, c.from)
		if c.want == "" {
			require.NoError(t, err, name)
		} else {
			require.Equal(t, c.want, errs.CodeOf(err), name)
		}
	}
}
