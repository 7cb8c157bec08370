package bridge

import (
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/grant"
	"nekoq/services/auth"
)

// auditVerbs maps the audited JetStream stream operations to their verbs in the audit log. Consumer
// operations are not audited, because clients create and delete consumers routinely.
var auditVerbs = map[string]string{"CREATE": "create", "UPDATE": "change", "DELETE": "delete", "PURGE": "purge", "RESTORE": "restore"}

// auditStreamCall handles an API advisory of nats-server. It audits a client's successful change to a
// native JetStream stream, which leaves no command in the Raft log.
func (s *callServer) auditStreamCall(m *nats.Msg) {
	var call server.JSAPIAudit
	if json.Unmarshal(m.Data, &call) != nil || call.Client == nil || call.Client.User == embedded.InternalUser {
		return
	}
	if call.Client.Server != s.link.Server.Name() {
		return // only the client's own node knows the address of a WebSocket client
	}

	rest, ok := strings.CutPrefix(call.Subject, server.JSApiPrefix+".STREAM.")
	verb, stream, named := strings.Cut(rest, ".")
	var resp struct {
		Error *server.ApiError `json:"error"`
	}
	if !ok || !named || auditVerbs[verb] == "" || json.Unmarshal([]byte(call.Response), &resp) != nil {
		return
	}
	if resp.Error != nil {
		s.holds.Rejected(stream, call.Request)
		if verb == "DELETE" && server.IsNatsErr(resp.Error, server.JSStreamNotFoundErr) {
			s.forgetLost(stream)
		}
		return
	}

	auth.Note(s.auth, s.principalOf(call.Client), auth.Demand{
		Action:   auth.Action(auditVerbs[verb]),
		Resource: grant.ResourceOf("topic", stream),
	}, nil)
}
