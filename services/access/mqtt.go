package access

import (
	"cmp"
	"strings"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/api"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// UseTopics registers the source of NekoQ's present topics, for rules on MQTT's filters. It must be called
// before any listener opens.
func (s *Service) UseTopics(current func() auth.TopicMap) { s.authorizer.topics = current }

// topicsFor returns the Topics of a question about a kind.
func (az *authorizer) topicsFor(perms *accesstable.Rights, kind string) auth.TopicMap {
	isAffected := kind == "topic" || kind == "system"
	if az.topics == nil || !isAffected || !perms.DeniesFilters() {
		return nil
	}
	return az.topics()
}

// errUnreadable is routine for a wide subscription, so it costs nothing. It does not reveal the message's topic.
var errUnreadable = errs.New(errs.Forbidden, "the subscriber may not read the MQTT topic of this message")

// authorizeMQTT is the part of authorize for the resources of MQTT.
func (az *authorizer) authorizeMQTT(perms *accesstable.Rights, p *auth.Principal, a auth.Action, r auth.Resource) error {
	q := az.buildMQTTQuestion(perms, p, a, r)
	if perms.AllowsMQTT(&q) {
		return nil
	}
	if a == auth.Read && r.Kind == auth.MQTTMessages {
		return errUnreadable
	}

	rule, tokenRefuses := perms.DecidingMQTT(&q)
	subject := p.Name
	if tokenRefuses {
		subject = describeToken(perms)
	}

	reason := "no rule allows it" + explainMissingRule(&q)
	if rule != nil {
		reason = "denied by " + rule.Text
	}
	return errs.New(errs.Forbidden, "%s may not %s mqtt/%.200s: %s%s", subject, a, r.Name, reason, explainPlaceholders(&q))
}

// explainMissingRule continues "no rule allows it" with what a rule could name instead of the filter.
func explainMissingRule(q *policy.MQTTQuestion) string {
	switch {
	case q.Topic != "":
		return " or topic/" + q.Topic
	case q.AnyTopic:
		return " or any part of it"
	}
	return ", and its first level names no existing topic"
}

// explainPlaceholders continues a denial if a placeholder has no value.
func explainPlaceholders(q *policy.MQTTQuestion) string {
	switch {
	case !policy.FitsLevel(q.ClientID):
		return "; %c cannot stand for a client ID with /, + or #"
	case !policy.FitsLevel(q.User):
		return "; %u cannot stand for a name with /, + or #"
	}
	return ""
}

// buildMQTTQuestion is buildQuestion for the resources of MQTT. A subscription can have messages in several
// topics and outside them. Its question is about a part that is allowed, if there is one.
func (az *authorizer) buildMQTTQuestion(perms *accesstable.Rights, p *auth.Principal, a auth.Action, r auth.Resource) policy.MQTTQuestion {
	q := policy.MQTTQuestion{Action: a, Filter: r.Name, Topic: r.Topic, User: perms.Name, ClientID: r.ClientID, Door: p.Door}
	if perms.HasConditions() {
		q.From = policy.AddressOf(p.Addr)
	}
	q.Partly = r.Kind == auth.MQTTSubscription
	if !q.Partly || az.topics == nil {
		return q
	}

	reach := az.topics().Reach(r.Name)
	q.AnyTopic = reach.AnyTopic
	if reach.Outside && perms.AllowsMQTT(&q) {
		return q
	}
	for _, q.Topic = range reach.Topics {
		if perms.AllowsMQTT(&q) {
			break
		}
	}
	return q
}

// canMQTT is the part of can for an MQTT topic, or for a subscription to a filter.
func (s *Service) canMQTT(perms *accesstable.Rights, req *api.CanRequest, filter string) (*api.Verdict, error) {
	action := auth.Action(req.Action)
	hasWildcard := strings.ContainsAny(filter, "+#")
	if filter == "" || (hasWildcard && action != auth.Read) {
		return nil, errs.Invalid("resource", req.Resource, "mqtt/TOPIC, or mqtt/FILTER with the action read")
	}

	// A topic is a filter whose only part is the whole.
	p := auth.Principal{Door: cmp.Or(req.Door, policy.MQTTListener), Addr: req.From}
	r := auth.Resource{Service: "mq", Kind: auth.MQTTSubscription, Name: filter, ClientID: req.ClientID}
	q := s.authorizer.buildMQTTQuestion(perms, &p, action, r)
	rule, _ := perms.DecidingMQTT(&q)

	asked := req.Action + " " + req.Resource
	if hasWildcard {
		asked = "subscribe to " + req.Resource
	}
	v := newVerdict(perms, perms.AllowsMQTT(&q), rule, asked)
	if !v.Allowed {
		v.Reason += explainPlaceholders(&q)
		if req.ClientID == "" && perms.UsesClientID(action) {
			v.Reason += "; a rule has %c, so give the client ID to check it (--client-id)"
		}
	} else if hasWildcard {
		v.Reason += "; each message is checked by its own topic"
	}
	return v, nil
}

// maxOwnFilters limits the rules of the kind mqtt in a token that users create for themselves. Those rules
// are tried in turn for each message, in the publisher's time.
const maxOwnFilters = 64

func limitOwnFilters(rules []policy.Rule) error {
	count := 0
	for i := range rules {
		if rules[i].Kind == policy.MQTT {
			count++
		}
	}
	if count > maxOwnFilters {
		return errs.New(errs.InvalidArgument, "the token has %d rules of the kind mqtt, and the limit is %d; use wildcards, or ask an administrator", count, maxOwnFilters)
	}
	return nil
}
