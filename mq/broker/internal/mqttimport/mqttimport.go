// Package mqttimport imports the MQTT sessions, retained messages and undelivered publishes that nats-server has
// stored in streams. It served MQTT below clusterversion.MQTT, so such streams come with old data directories and backups.
package mqttimport

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

const (
	requestTimeout    = 5 * time.Second
	leaderlessTimeout = 200 * time.Millisecond
)

var errNotStarted = errs.New(errs.Unavailable, "the NATS listener of this node is not running")

// Deps is what the package needs of the NATS listener.
type Deps struct {
	Ctx     context.Context // canceled when the broker drains
	Current func() *Server  // nil while no server runs
	Service *mq.Service
	Clock   clock.Clock
	Log     *slog.Logger

	HasListener bool // the node has an MQTT port

	HasUnmoved  func() bool // the node has streams from before it joined the cluster
	HeadersOf   func(nats.Header) api.Headers
	IsRejection func(error) bool
}

// Importer moves the content of the streams into the state, and deletes them. It is safe for concurrent use.
type Importer struct {
	Deps
	relayWanted chan struct{} // makes the relay look for its consumer at once
}

// Server is the embedded server with an internal connection.
type Server struct {
	Server    *server.Server
	JetStream jetstream.JetStream
	Ctx       context.Context // ends with the connection
	Importer  *Importer
	IsMoving  func() bool // some node is moving streams of MQTT into the cluster
}

// New returns the importer of a node.
func New(d Deps) *Importer {
	return &Importer{Deps: d, relayWanted: make(chan struct{}, 1)}
}

// Run does the background work until the broker drains.
func (i *Importer) Run() {
	var running sync.WaitGroup
	running.Go(i.relay)
	if i.HasListener {
		i.upgrade()
	}
	running.Wait()
}

// progress returns how far the import has come in the cluster.
func (i *Importer) progress() (mqtttable.Progress, error) {
	ctx, cancel := context.WithTimeout(i.Ctx, requestTimeout)
	defer cancel()
	view, _, err := i.Service.Streams().View(ctx, replica.Linearizable)
	if err != nil {
		return mqtttable.Progress{}, err
	}
	defer view.Release()

	return mqtttable.ReadProgress(view)
}
