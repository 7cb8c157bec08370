package wire

import (
	"maps"
	"slices"
	"sync"
)

// A server tells a client whether its node is behind: in the handshake, and with a status frame at each
// change. Only a client that has asked for these frames gets them, because older ones would reject them.

// statusBehind is a flag in the first byte of a status frame.
const statusBehind = 1 << 0

// clientStatus is what one client has been told.
type clientStatus struct {
	mu         sync.Mutex
	subscribed bool // the client has asked for status frames, and the handshake is complete
	behind     bool
}

// AnnounceStatus tells the clients about a change of ServerOptions.Behind.
func (s *Server) AnnounceStatus() {
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()

	for _, sc := range conns {
		sc.announceStatus()
	}
}

func (s *Server) isBehind() bool { return s.opts.Behind != nil && s.opts.Behind() }

// subscribeToStatus starts the status frames of a client whose handshake has reported behind.
func (sc *serverConn) subscribeToStatus(behind bool) {
	sc.status.mu.Lock()
	sc.status.subscribed = true
	sc.status.behind = behind
	sc.status.mu.Unlock()

	sc.announceStatus() // it may have changed during the handshake
}

func (sc *serverConn) announceStatus() {
	sc.status.mu.Lock()
	defer sc.status.mu.Unlock()
	behind := sc.srv.isBehind()
	if !sc.status.subscribed || behind == sc.status.behind {
		return
	}

	var flags byte
	if behind {
		flags = statusBehind
	}
	sendControl(sc.w, frameStatus, 0, []byte{flags})
	sc.status.behind = behind
}

// Behind reports whether the server's node has no leader or lags far behind it, so that its stale reads and
// watches may miss changes. It follows changes only if Options.OnBehind is set.
func (c *Conn) Behind() bool { return c.behind.Load() }

func (c *Conn) handleStatus(body []byte) error {
	if len(body) == 0 {
		return violation("a status frame is empty")
	}

	behind := body[0]&statusBehind != 0
	c.behind.Store(behind)
	if behind && c.opts.OnBehind != nil {
		c.opts.OnBehind()
	}
	return nil
}
