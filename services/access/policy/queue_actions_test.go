package policy

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyQueuesHavePublishAndConsume(t *testing.T) {
	for _, action := range []string{"publish", "read,consume"} {
		for _, resource := range []string{"queue", "queue/a", "queue/a*", "queue/a..b", "vhost/s/queue/a", "vhost/a%2Fb/queue/*"} {
			r, err := Parse("rule", "deny "+action+" "+resource)
			require.NoError(t, err)
			require.Equal(t, action, strings.Join(r.Words(), ","))
		}

		for _, resource := range []string{"*", "topic/a", "key", "vhost", "vhost/s", "vhost/s/*", "vhost/s/topic/a", "vhost/s/queue/..t"} {
			_, err := Parse("rule", "deny "+action+" "+resource)
			require.ErrorContains(t, err, "only queues have publish and consume", resource)
		}
	}
}
