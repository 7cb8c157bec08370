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

	who := auth.Principal{Name: call.Client.User, Door: "nats"}
	if who.Name == "" {
		who.Name = auth.Anonymous
	}
	if call.Client.Host != "" {
		who.Addr = b.door.web.addressOf(call.Client.ID, "["+call.Client.Host+"]:0")
	}
	auth.Note(b.door.deps.Auth, who, auth.Demand{Action: auth.Action(streamVerbs[verb]), Resource: auth.Resource{Service: "mq", Kind: "topic", Name: stream}}, nil)
}
