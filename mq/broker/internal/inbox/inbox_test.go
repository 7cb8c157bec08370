package inbox

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/mq/broker/internal/embedded"
)

// noServer is a node whose server has not started.
type noServer struct{}

func (noServer) CurrentInstance() *embedded.Instance { return nil }
func (noServer) CurrentServer() *server.Server       { return nil }
func (noServer) StartedServer() *server.Server       { return nil }

// connect returns the set of a new connection that tries to subscribe to a subject.
func connect(t *testing.T, r *Registry, holder, subject string) (_ *Set, allowed bool) {
	s := r.NewSet()
	s.SetHolder(holder)
	allowed, err := s.Subscribe(subject, "1")
	require.NoError(t, err)
	return s, allowed
}

func TestInboxIsPrivateWhileItHasASubscription(t *testing.T) {
	r := NewRegistry(noServer{}, false /* inCluster */)
	alice, _ := connect(t, r, "alice", "_INBOX.a.*")
	require.True(t, alice.Has([]byte("_INBOX.a.1")))

	for _, subject := range []string{"_INBOX.a.1", "_INBOX.a.>", "_INBOX.*.1", "_INBOX.>"} {
		_, allowed := connect(t, r, "bob", subject)
		require.False(t, allowed, subject)
	}

	alice.Unsubscribe("1", false /* deferred */)
	_, allowed := connect(t, r, "bob", "_INBOX.a.1")
	require.True(t, allowed)
}

func TestRandomInboxWaitsForItsHolderToReconnect(t *testing.T) {
	r := NewRegistry(noServer{}, false /* inCluster */)
	subject := "_INBOX." + strings.Repeat("x", randomTokenBytes) + ".*"
	alice, _ := connect(t, r, "alice", subject)
	alice.Close()

	_, allowed := connect(t, r, "bob", subject)
	require.False(t, allowed)
	_, allowed = connect(t, r, "alice", subject)
	require.True(t, allowed)
}

func TestClosedConnectionIsKnownUntilItsLongestPullEnds(t *testing.T) {
	const minute, second = `{"expires": 60000000000}`, `{"expires": 1000000000}`
	for _, c := range []struct {
		pulls []string
		want  time.Duration
	}{
		{[]string{minute, second}, time.Minute},
		{[]string{second, minute}, time.Minute},
		{[]string{"1", second}, time.Hour},
		{[]string{second, "1"}, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := NewRegistry(noServer{}, false /* inCluster */)
			s, _ := connect(t, r, "alice", "_INBOX.a.*")
			for _, body := range c.pulls {
				s.RecordPull("$JS.API.CONSUMER.MSG.NEXT.orders.work", "_INBOX.a.1", []byte(body))
			}
			s.Close()

			time.Sleep(c.want - time.Second)
			_, known := r.pullers.Load(s)
			require.True(t, known, c.pulls)

			time.Sleep(2 * time.Second)
			_, known = r.pullers.Load(s)
			require.False(t, known, c.pulls)
		})
	}
}
