package mqtt

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"nekoq/internal/statetable"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/permission"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/auth"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// A client needs a rule on a filter that matches the message, or else the permission of a NATS client: read or
// write on the topic that owns the subject, and admin on system/mq/* for all other subjects. The authorizer
// weighs them against each other (services/access/policy/mqtt.go).

var onOtherSubjects = auth.Demand{Action: auth.Admin, Resource: auth.Resource{Service: "mq", Kind: "nats"}}

// onMessages returns the permission for the messages of an MQTT topic or filter. topic is NekoQ's topic that
// owns them, or "".
func onMessages(action auth.Action, name, topic, clientID string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: auth.MQTTMessages, Name: name, Topic: topic, ClientID: clientID}}
}

// onName is onMessages for an MQTT topic, without a client.
func (s *Service) onName(action auth.Action, name string) auth.Demand {
	return onMessages(action, name, s.topicOf(mqtttopic.Subject(name)), "" /* clientID */)
}

// toSubscribe returns the permissions for a filter. Each message is checked again when it is delivered.
func toSubscribe(text, clientID string) []auth.Demand {
	if queue, ok := strings.CutPrefix(text, mqtttopic.QueuePrefix); ok {
		return permission.ToConsume(queue)
	}

	filter, _ := mqtttopic.CutShare(text)
	return []auth.Demand{{Action: auth.Read, Resource: auth.Resource{Service: "mq", Kind: auth.MQTTSubscription, Name: filter, ClientID: clientID}}}
}

// toReadAll returns permissions with which a caller sees every message of a filter.
func (s *Service) toReadAll(filter string) (demands []auth.Demand) {
	reach := Topics(s.deps.Replica).Reach(filter)
	for _, topic := range reach.Topics {
		demands = append(demands, onMessages(auth.Read, filter, topic, "" /* clientID */))
	}
	if reach.Outside {
		demands = append(demands, onMessages(auth.Read, filter, "" /* topic */, "" /* clientID */))
	}
	if reach.AnyTopic {
		demands = append(demands, auth.Demand{Action: auth.Read, Resource: auth.Resource{Service: "mq", Kind: "topic"}})
	}
	return demands
}

func (s *Service) isEnforced() bool {
	_, allowsAll := s.deps.Auth.(auth.AllowAll)
	return !allowsAll && !auth.AllowsAll(s.deps.Auth)
}

// authorize checks the permissions that demands returns, and audits a denial. They depend on the topics,
// so it catches up with the leader before it denies.
func (c *connection) authorize(demands func() []auth.Demand) error {
	s := c.listener.service
	if !s.isEnforced() || c.check(demands()...) == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()
	if err := s.read(ctx, replica.Linearizable, func(*state.View) error { return nil }); err != nil {
		return err
	}
	return auth.Ask(c.unconfirmed, s.deps.Auth, demands())
}

// check checks permissions against this node's copy of the rules.
func (c *connection) check(demands ...auth.Demand) error {
	for _, d := range demands {
		if err := c.listener.service.deps.Auth.Allow(c.unconfirmed, c.caller, d.Action, d.Resource); err != nil {
			return err
		}
	}
	return nil
}

const freeClientID = "have an administrator run `nekoq mq mqtt delete-session CLIENT_ID`"

// authorizeAdoption keeps a session from before authentication from a user who may use none of its
// subscriptions. That user would discard the backlog, and lock the session's own client out.
func (c *connection) authorizeAdoption(ctx context.Context, op *mqtttable.Connect) error {
	if op.Owner == "" {
		return nil
	}

	s := c.listener.service
	var denial error
	err := s.read(ctx, replica.Stale, func(view *state.View) error { // it follows lookUp
		session, _, err := statetable.Read[mqtttable.Session](view, mqtttable.Sessions, []byte(op.ClientID))
		if session.Owner != "" || session.Backlog == 0 {
			return err
		}
		return mqtttable.ScanSubscriptions(view, session.Backlog, nil, func(_ []byte, _ uint64, filter string, _ mqtttable.Subscription) bool {
			denial = s.checkAdoptable(c, filter)
			return denial != nil
		})
	})
	if errs.Has(denial, errs.Forbidden) {
		denial = errs.New(errs.Forbidden,
			"%s may read no whole subscription of the MQTT session %.100q; grant one, or %s", op.Owner, op.ClientID, freeClientID)
		auth.Note(s.deps.Auth, c.caller, onOtherSubjects, denial)
	}
	return cmp.Or(err, denial)
}

// checkAdoptable checks one subscription of such a session. The user must be able to read all of it, since each
// device of a fleet may read a part of its backend's filter.
func (s *Service) checkAdoptable(c *connection, text string) error {
	if queue, ok := strings.CutPrefix(text, mqtttopic.QueuePrefix); ok {
		return c.check(permission.ToConsume(queue)...)
	}

	filter, _ := mqtttopic.CutShare(text)
	return c.check(onMessages(auth.Read, filter, s.topicOf(mqtttopic.Subject(filter)), c.clientID))
}

// identify authenticates the client by its password or token or, if it sent neither, by its certificate.
func (c *connection) identify(ctx context.Context, p *packet.Connect) (caller auth.Principal, err error) {
	deps := &c.listener.deps
	policy := c.listener.service.policy
	ctx = auth.NewContext(ctx, c.caller)
	switch {
	case policy == nil || policy.IsOff():
		caller.Name = cmp.Or(p.User, auth.Anonymous)
		caller.Door = accessName
		caller.Addr = c.caller.Addr
		return caller, nil
	case p.Password == "":
		caller, err = deps.ByCertificate(ctx, doors.TLSState(c.socket), c.caller.Addr)
	case p.User == "":
		caller, err = deps.Identify(ctx, "Bearer "+p.Password, c.caller.Addr)
	default:
		caller, err = deps.ByPassword(ctx, p.User, p.Password, c.caller.Addr)
	}

	if err == nil && (caller.Name == "" || caller.Name == auth.Anonymous) {
		err = errs.New(errs.Unauthenticated, "authentication is enabled: connect with a user and password, or with a token as the password")
	}
	caller.Door = accessName
	caller.Addr = c.caller.Addr
	return caller, err
}

// logIn sets the connection's principal.
func (c *connection) logIn(ctx context.Context, p *packet.Connect) error {
	caller, err := c.identify(ctx, p)
	if errs.Has(err, errs.Unauthenticated) {
		return packet.BadCredentials.Errorf("%s", errs.From(err).Message)
	}
	if err != nil {
		return err
	}

	rates := c.listener.deps.Door.Rates
	limited := caller
	limited.Door = Name
	if rates.Refuses(&limited) {
		return packet.Banned.Errorf("a limit blocks all requests of %s", caller.Name)
	}
	c.caller = caller
	c.rate = rates.Of(limited)
	c.unconfirmed = auth.Unconfirmed(auth.NewContext(context.Background(), caller))
	return nil
}

// followPermissions closes the connection when its login ends, or it loses the permission for a subscription.
func (c *connection) followPermissions() {
	policy := c.listener.service.policy
	if policy == nil {
		return
	}

	demands := slices.AppendSeq([]auth.Demand{auth.LoggedIn()}, maps.Keys(c.granted))
	unfollow := permission.Follow(c.unconfirmed, policy, demands, c.fail)

	c.unfollow()
	c.unfollow = unfollow
}

func (c *connection) authorizePublish(m *message) error {
	return c.authorize(func() []auth.Demand {
		return []auth.Demand{onMessages(auth.Write, m.Topic, c.listener.service.topicOf(m.subject), c.clientID)}
	})
}

func (c *connection) authorizeSubscription(s *subscription) error {
	return c.authorize(func() []auth.Demand {
		s.granted = toSubscribe(s.filter, c.clientID)
		return s.granted
	})
}

// coverageOf returns how much of a subscription its client may read. previous is the coverage so far, or Whole.
// A subscription from an earlier cluster version stays as it is, because its client may rely on an unfiltered backlog.
func (s *Service) coverageOf(sub *subscription, previous mqtttable.Coverage) mqtttable.Coverage {
	c := sub.conn
	if previous == mqtttable.Legacy {
		return mqtttable.Legacy
	}
	if _, isQueue := sub.queue(); isQueue || !s.isEnforced() {
		return previous
	}

	filter, _ := mqtttopic.CutShare(sub.filter)
	topics := topicMap{s.topology()}
	mayReadIn := func(topic string) bool { return c.check(onMessages(auth.Read, filter, topic, c.clientID)) == nil }
	owner := ""
	if topics.isWithinOne(filter) {
		owner = s.topicOf(mqtttopic.Subject(filter))
	}

	if !mayReadIn(owner) {
		return mqtttable.Partial
	}
	if topics.Reach(filter).AnyTopic && !mayReadIn(auth.EveryTopic) {
		return mqtttable.Partial
	}
	return mqtttable.Whole
}

// addCaller adds the owner and the will to op.
func (c *connection) addCaller(op *mqtttable.Connect, will *packet.Publish) error {
	s := c.listener.service
	if s.isEnforced() {
		op.Owner = c.caller.Name
		op.Token = c.caller.Shown.Token
	}
	if will == nil {
		return nil
	}

	m := messageOf(will)
	if err := c.authorizePublish(m); errs.Has(err, errs.Forbidden) && c.peer.Version == packet.V311 {
		s.metrics.drop(droppedForbidden, m.Topic, err)
		return nil
	} else if err != nil {
		return err
	}

	owner, err := s.deps.Owners.Caller(c.unconfirmed)
	op.Will = &mqtttable.Will{Publication: m.publication(), Delay: will.Properties.Number(packet.WillDelay), Owner: owner}
	return err
}

// reauthorizePublish checks a publish against this node's copy of the rules. topic is NekoQ's topic that gets it.
func (c *connection) reauthorizePublish(m *message, topic string) error {
	s := c.listener.service
	if !s.isEnforced() {
		return nil
	}
	return auth.Ask(c.unconfirmed, s.deps.Auth, []auth.Demand{onMessages(auth.Write, m.Topic, topic, c.clientID)})
}

// authorizeWill checks that the owner of a will may still publish it. topic is NekoQ's topic that gets it.
func (s *Service) authorizeWill(will *mqtttable.DueWill, m *message, topic string) error {
	clientID, _, _ := strings.Cut(string(will.Key), "\x00") // see mqtttable.WillKey
	return s.deps.Owners.Check(will.Owner, onMessages(auth.Write, m.Topic, topic, clientID))
}

// readPermission is what each subscriber of a message needs.
type readPermission struct {
	demand *auth.Demand // nil without authentication
}

// toRead returns the permission for the messages of an MQTT topic.
func (s *Service) toRead(topic string) readPermission {
	if !s.isEnforced() {
		return readPermission{}
	}
	return readPermission{demand: new(s.onName(auth.Read, topic))}
}

func (p readPermission) check(c *connection) error {
	if p.demand == nil {
		return nil
	}

	demand := *p.demand
	demand.Resource.ClientID = c.clientID
	return c.check(demand)
}

func (c *connection) explainConnect(outcome mqtttable.Outcome) error {
	switch outcome {
	case mqtttable.Later:
		return packet.ServerBusy.Errorf("a later connection has taken the client ID; try again")
	case mqtttable.Full:
		return packet.QuotaExceeded.Errorf("too many MQTT sessions: %s; delete unused ones", c.listener.service.surveyor.current().sessions)
	case mqtttable.DiskFull:
		return packet.QuotaExceeded.Errorf("the disk of a node is nearly full; connect without a new persistent session or a large will")
	case mqtttable.Forbidden:
		err := errs.New(errs.Forbidden, "%s may not use the MQTT client ID %.100q: it belongs to another user; choose another ID, or %s", c.caller.Name, c.clientID, freeClientID)
		auth.Note(c.listener.service.deps.Auth, c.caller, onOtherSubjects, err)
		return err
	}
	return nil
}
