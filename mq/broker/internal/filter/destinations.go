package filter

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/grant"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// callsWithDestinations are the calls of nats-server's JetStream API whose requests name subjects at
// which the server then publishes or subscribes, without any permission check.
var callsWithDestinations = []string{
	"CONSUMER.CREATE.", "CONSUMER.DURABLE.CREATE.", "STREAM.CREATE.", "STREAM.UPDATE.", "STREAM.RESTORE.", "STREAM.SNAPSHOT.",
}

func isCallWithDestinations(subject []byte) bool {
	call, isCall := bytes.CutPrefix(subject, []byte(server.JSApiPrefix+"."))
	return isCall && slices.ContainsFunc(callsWithDestinations, func(prefix string) bool { return bytes.HasPrefix(call, []byte(prefix)) })
}

// destinations holds the checked fields of the requests in callsWithDestinations.
type destinations struct {
	DeliverSubject string                 `json:"deliver_subject"`
	Subjects       []string               `json:"subjects"`
	RePublish      *server.RePublish      `json:"republish"`
	Mirror         *server.StreamSource   `json:"mirror"`
	Sources        []*server.StreamSource `json:"sources"`
	Metadata       map[string]string      `json:"metadata"`
}

func isCheckedCall(subject []byte) bool {
	return isCallWithDestinations(subject) || bytes.HasPrefix(subject, infoPrefix)
}

// checkCall returns why one of the checked calls must not reach the server, or nil.
func (f *Filter) checkCall(subject, body []byte) error {
	if isCallWithDestinations(subject) {
		if err := f.checkRequest(body); err != nil {
			return err
		}
	}
	if err := f.checkGap(f.client, subject, body); err != nil {
		return err
	}
	return checkDeclaration(f.deps.Running, subject)
}

// checkRequest rejects a request that would make the server use a subject that is denied to the client,
// or that has a wrong value for one of NekoQ's own options.
func (f *Filter) checkRequest(body []byte) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}

	var request struct {
		destinations
		Config destinations `json:"config"`
	}
	invalid := json.Unmarshal(body, &request)
	if err := replicas.CheckMetadata(request.Metadata); err != nil {
		return err
	}
	if err := replicas.CheckMetadata(request.Config.Metadata); err != nil {
		return err
	}
	if f.grant.Load() == nil {
		return nil
	}

	if invalid != nil {
		return errs.New(errs.Forbidden, "invalid JSON: %.200v", invalid)
	}
	if err := f.checkDestinations(&request.destinations); err != nil {
		return err
	}
	return f.checkDestinations(&request.Config)
}

func (f *Filter) checkDestinations(d *destinations) error {
	g := f.grant.Load()
	if d.DeliverSubject != "" && !f.maySendTo(d.DeliverSubject) {
		return errPublishDenied(g, "deliver_subject", d.DeliverSubject)
	}
	if d.RePublish != nil && !g.MayPublish(patternOfMapping(d.RePublish.Destination)) {
		return errPublishDenied(g, "republish.dest", d.RePublish.Destination)
	}
	for _, subject := range d.Subjects {
		if !g.MayCapture(subject) {
			return errCaptureDenied(g, "subjects", subject)
		}
	}

	for _, source := range append(d.Sources, d.Mirror) {
		if source != nil {
			if err := checkSource(g, source); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkSource(g *grant.Grant, source *server.StreamSource) error {
	if c := source.Consumer; c != nil && c.DeliverSubject != "" && !g.MayCapture(c.DeliverSubject) {
		return errCaptureDenied(g, "consumer.deliver_subject", c.DeliverSubject)
	}

	switch e := source.External; {
	case e == nil:
	case e.ApiPrefix != "" && !g.MayPublish(e.ApiPrefix+".CONSUMER.>"):
		return errPublishDenied(g, "external.api", e.ApiPrefix)
	case e.DeliverPrefix != "" && !g.MayPublish(e.DeliverPrefix+".>"):
		return errPublishDenied(g, "external.deliver", e.DeliverPrefix)
	}
	return nil
}

// mappingFunction matches a token that the server computes, such as $1 or {{wildcard(1)}}.
var mappingFunction = regexp.MustCompile(`^$|^\$[-+]?[0-9]|\{\{`)

// patternOfMapping returns a pattern that matches every subject that a mapping can produce.
func patternOfMapping(destination string) string {
	tokens := strings.Split(destination, ".")
	if i := slices.IndexFunc(tokens, mappingFunction.MatchString); i >= 0 {
		tokens = append(tokens[:i], ">")
	}
	return strings.Join(tokens, ".")
}

func errPublishDenied(g *grant.Grant, field, subject string) error {
	return errs.New(errs.Forbidden, "%s: %s may not publish to %.200q; use an inbox, or a subject that you may write", field, g.User, subject)
}

func errCaptureDenied(g *grant.Grant, field, subject string) error {
	return errs.New(errs.Forbidden, "%s: a stream of %s may not store %.200q; use subjects that you may read and that match no inbox",
		field, g.User, subject)
}
