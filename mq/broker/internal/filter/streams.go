package filter

import (
	"bytes"
	"encoding/json"
	"regexp"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/embedded"
)

// A client may give a stream more replicas or restore it itself, which needs the same precautions as when the
// supervisor does it (internal/replicas).

var updatePrefix = []byte(server.JSApiPrefix + ".STREAM.UPDATE.")

// beforeUpdate blocks a client's update of a stream until it is safe. The server then checks and handles it as usual.
func (l *Listener) beforeUpdate(subject, body []byte) {
	defer l.deps.AdmitUpdate() // last, since its effect is brief

	var config struct {
		Replicas int `json:"num_replicas"`
	}
	srv := l.deps.Running.CurrentInstance().ReplicaServer()
	if json.Unmarshal(body, &config) != nil || config.Replicas < 2 || srv == nil || config.Replicas > srv.NumRemotes()+1 {
		return
	}

	stream := string(bytes.TrimPrefix(subject, updatePrefix))
	if err := l.deps.Holds.BeforeUpdate(l.ctx, srv, stream, config.Replicas, string(body)); err != nil {
		l.deps.Log.Debug("nats: cannot hold the publishes to a stream that gets more replicas", "stream", stream, "error", err)
	}
}

var streamDeclaration = regexp.MustCompile(`^\$JS\.API\.STREAM\.(?:CREATE|UPDATE|RESTORE)\.(.+)`)

// checkDeclaration is embedded.CheckMoved for the subject of a client's request.
func checkDeclaration(running embedded.Locator, subject []byte) error {
	if m := streamDeclaration.FindSubmatch(subject); m != nil {
		return embedded.CheckMoved(running, string(m[1]))
	}
	return nil
}
