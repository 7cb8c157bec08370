package broker

import (
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/services/auth"
)

// streamVerbs are the calls of the JetStream API that people ask about later. Consumers come and
// go with their clients.
var streamVerbs = map[string]string{"CREATE": "create", "UPDATE": "change", "DELETE": "delete", "PURGE": "purge", "RESTORE": "restore"}

// noteStream tells the audit what a client has done to a stream that nats-server keeps, and of
// which the log knows nothing.
func (b *bridge) noteStream(m *nats.Msg) {
	var call server.JSAPIAudit
	if json.Unmarshal(m.Data, &call) != nil || call.Client == nil || call.Client.User == ownUser {
		return
	}
	if call.Client.Server != b.door.deps.NodeID {
		return // only its own node knows where a client of WebSocket comes from
	}

	rest, ok := strings.CutPrefix(call.Subject, server.JSApiPrefix+".STREAM.")
	verb, stream, named := strings.Cut(rest, ".")
	var answer struct {
		Error *struct{} `json:"error"`
	}
	if !ok || !named || streamVerbs[verb] == "" || json.Unmarshal([]byte(call.Response), &answer) != nil || answer.Error != nil {
		return
	}

	if strings.HasPrefix(stream, "$MQTT_") && call.Client.User == "" {
		return // the server makes those for itself
	}

	auth.Note(b.door.deps.Auth, b.principalOf(call.Client), auth.Demand{Action: auth.Action(streamVerbs[verb]), Resource: resourceOf("topic", stream)}, nil)
}
