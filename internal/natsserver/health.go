package natsserver

import (
	"regexp"

	"github.com/nats-io/nats-server/v2/server"
)

// writeError matches the health errors of the meta group, a stream or a consumer that has failed to write.
// They have no code. Names contain no spaces, so they cannot pass for the words around them.
var writeError = regexp.MustCompile(`^JetStream (?:meta layer|\w+ '\S+(?: > \S+)+'(?: is not current: \w+)?) write error: `)

// WriteError describes a failed write that has disabled a stream or consumer until the server's next start,
// or returns "". A missing leader or quorum does not count. It visits all of this server's streams and
// consumers, but none while the meta group has no leader.
func WriteError(srv *server.Server) string {
	for _, e := range srv.Healthz(&server.HealthzOptions{Details: true}).Errors {
		if writeError.MatchString(e.Error) {
			return e.Error
		}
	}
	return ""
}
