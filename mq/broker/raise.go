package broker

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/nats-io/nats-server/v2/server"
)

// A client may give a stream more replicas itself, which needs the same hold on its publishes as when the
// supervisor does it (internal/replicas).

var updatePrefix = []byte(server.JSApiPrefix + ".STREAM.UPDATE.")

// beforeUpdate blocks a client's update of a stream until it is safe. The server then checks and handles it as usual.
func (l *listener) beforeUpdate(subject, body []byte) {
	var config struct {
		Replicas int `json:"num_replicas"`
	}
	srv := l.replicaServer()
	if json.Unmarshal(body, &config) != nil || config.Replicas < 2 || srv == nil || config.Replicas > srv.NumRemotes()+1 {
		return
	}

	stream := string(bytes.TrimPrefix(subject, updatePrefix))
	if err := l.holds.BeforeUpdate(l.ctx, srv, stream, config.Replicas, string(body)); err != nil {
		l.log.Debug("nats: cannot hold the publishes to a stream that gets more replicas", "stream", stream, "error", err)
	}
}

// heldMQTT delays an MQTT client's input during every hold, because most of its packets write to some stream.
func (l *listener) heldMQTT(source io.Reader) io.Reader {
	anySubject := []byte(">")
	return readerFunc(func(p []byte) (int, error) {
		n, err := source.Read(p)
		l.holds.Wait(l.ctx.Done(), anySubject)
		return n, err
	})
}
