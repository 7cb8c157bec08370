package eventlog

import (
	"context"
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

// leaderView answers for a log as its leader does.
type leaderView struct {
	jetstream.Stream
	info jetstream.StreamInfo
	last map[string]*jetstream.RawStreamMsg // by filter
}

func (v *leaderView) CachedInfo() *jetstream.StreamInfo { return &v.info }

func (v *leaderView) GetLastMsgForSubject(_ context.Context, filter string) (*jetstream.RawStreamMsg, error) {
	if m := v.last[filter]; m != nil {
		return m, nil
	}
	return nil, jetstream.ErrMsgNotFound
}

type oneStream struct {
	jetstream.JetStream
	stream jetstream.Stream
}

func (o oneStream) Stream(context.Context, string) (jetstream.Stream, error) { return o.stream, nil }

func TestAnEmptyPageIsCheckedWithTheLeader(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	log := &leaderView{
		info: jetstream.StreamInfo{
			State:   jetstream.StreamState{Msgs: 2, LastSeq: 9, LastTime: now},
			Cluster: &jetstream.ClusterInfo{Leader: "n1", Replicas: []*jetstream.PeerInfo{{Name: "n2"}}},
		},
		last: map[string]*jetstream.RawStreamMsg{">": {Sequence: 9, Time: now}, "log.old": {Sequence: 2}},
	}
	check := func(host string, config jetstream.ConsumerConfig) error {
		return checkReplica(t.Context(), oneStream{stream: log}, &jetstream.ConsumerInfo{Config: config, Cluster: &jetstream.ClusterInfo{Leader: host}})
	}

	for name, c := range map[string]struct {
		config jetstream.ConsumerConfig
		want   error
	}{
		"from the start":        {want: errReplicaBehind},
		"from the last message": {jetstream.ConsumerConfig{OptStartSeq: 9}, errReplicaBehind},
		"after it":              {jetstream.ConsumerConfig{OptStartSeq: 10}, nil},
		"since its time":        {jetstream.ConsumerConfig{OptStartTime: &now}, errReplicaBehind},
		"since later":           {jetstream.ConsumerConfig{OptStartTime: new(now.Add(1))}, nil},
		"a key":                 {jetstream.ConsumerConfig{FilterSubject: "log.old"}, errReplicaBehind},
		"after that key's last": {jetstream.ConsumerConfig{FilterSubject: "log.old", OptStartSeq: 3}, nil},
		"an unused key":         {jetstream.ConsumerConfig{FilterSubject: "log.none"}, nil},
	} {
		require.Equal(t, c.want, check("n2", c.config), name)
		require.NoError(t, check("n1", c.config), name)
	}

	log.info.Cluster.Leader = ""
	require.Equal(t, errs.Unavailable, errs.CodeOf(check("n2", jetstream.ConsumerConfig{OptStartSeq: 10})))
}
