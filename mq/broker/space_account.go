package broker

import (
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/jsapi"
)

// nats-server also checks each update of a stream against the account's storage limit, on every node that has a
// replica. As soon as any stream has a max_bytes, the limit of a full disk would reject all updates, even the one that
// frees the space. So all nodes lift that limit for the moment of an update, and publishes wait meanwhile.

const (
	// liftSubject is where a node asks all nodes to lift their account limits, in the system account.
	liftSubject = "$NEKOQ.LIFT"
	liftTime    = 2 * time.Second
	// holdBeyondLift covers the request for the lift, and the measurement that sets the limit again.
	holdBeyondLift = time.Second
)

// accountLimit is the storage limit of the clients' account on this node.
type accountLimit struct {
	mu          sync.Mutex
	liftedUntil time.Time
}

// set makes the streams that srv leads reject publishes to file storage while the disk is full, and those to
// memory storage while the memory is.
func (a *accountLimit) set(srv *server.Server, diskFull, memoryFull bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	var limits map[string]server.JetStreamAccountLimits
	if (diskFull || memoryFull) && time.Now().After(a.liftedUntil) {
		noStorage := jsapi.NoLimits
		if diskFull {
			noStorage.MaxStore = 1
		}
		if memoryFull {
			noStorage.MaxMemory = 1
		}
		limits = map[string]server.JetStreamAccountLimits{"": noStorage}
	}
	_ = srv.GlobalAccount().UpdateJetStreamLimits(limits) // fails only while JetStream is disabled
}

// serveLift handles a message on liftSubject.
func (a *accountLimit) serveLift(srv *server.Server, m *nats.Msg) {
	a.mu.Lock()
	a.liftedUntil = time.Now().Add(liftTime)
	a.mu.Unlock()

	a.set(srv, false /* diskFull */, false /* memoryFull */)
	_ = m.Respond(nil) // fails only if the connection is closed
}

// admitUpdate lets the update of a stream pass that the caller sends next. It does nothing unless a disk or the memory is full.
func (s *supervisor) admitUpdate() {
	srv := s.running.CurrentInstance().ReplicaServer()
	memoryFull := s.space.rejectingMemory.Load()
	if srv == nil || (s.space.fullNodes() == 0 && !memoryFull) {
		return
	}

	// With a quorum that has room, publishes may go on. The server's limit protects the full nodes.
	if s.isQuorumFull() || memoryFull {
		s.holds.HoldStreams(srv, liftTime+holdBeyondLift)
	}
	if _, err := srv.AskAll(liftSubject, nil, liftTime/4); err != nil {
		s.log.Debug("nats: cannot lift the storage limit for the update of a stream", "error", err)
	}
}
