package httpapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/gin-gonic/gin"
)

// behindHeader marks every response of a node that has no leader or lags far behind it. The SDKs then look
// for another node.
const behindHeader = "Nekoq-Behind"

// behindComment says the same in an event stream. An event would reach clients that do not expect its type.
const behindComment = ": behind\n\n"

// setLagHeaders describes the node's state before the handler reads it, so the lag is never understated.
func (s *Server) setLagHeaders(c *gin.Context) {
	if s.lag == nil {
		return
	}

	lag, h := s.lag.Lag(), c.Writer.Header()
	markBehind(h, !lag.IsCurrent())
	if asksForStale(c) {
		h["Nekoq-Lag-Entries"] = []string{strconv.FormatUint(lag.Entries, 10)}
		h["Nekoq-Lag-Age"] = []string{lag.Age.String()}
		h["Nekoq-Leader-Known"] = []string{strconv.FormatBool(lag.LeaderKnown())}
	}
}

func asksForStale(c *gin.Context) bool {
	if !strings.Contains(c.Request.URL.RawQuery, staleQuery) { // saves parsing the query
		return false
	}
	stale, _ := StaleOf(c) // the handler reports an invalid value
	return stale
}

func markBehind(h http.Header, isBehind bool) {
	if isBehind {
		h[behindHeader] = []string{"true"}
	} else {
		delete(h, behindHeader)
	}
}

// maxWaitWhileBehind makes a client hear regularly that its node is behind, since another may have recovered.
const maxWaitWhileBehind = 5 * time.Second

// limitWhileBehind returns how long the poll of r may wait.
func limitWhileBehind(r *request, wait time.Duration) time.Duration {
	if r != nil && r.srv.lag != nil && r.srv.lag.Lag().Behind {
		return min(wait, maxWaitWhileBehind)
	}
	return wait
}

// endWhenBehind calls endWait if the node falls behind, since the awaited change may then have happened
// unseen. The caller must call the returned function after the wait, which updates behindHeader.
func endWhenBehind(r *request, endWait func()) (done func()) {
	if r == nil || r.srv.lag == nil {
		return func() {}
	}

	detach := context.AfterFunc(r.srv.lag.UntilBehind(), endWait)
	return func() {
		detach()
		markBehind(r.respHeader, !r.srv.lag.Lag().IsCurrent())
	}
}
