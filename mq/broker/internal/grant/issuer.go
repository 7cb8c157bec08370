package grant

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq/broker/internal/mqttimport"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Issuer computes grants from the present rules, topics and queues.
type Issuer struct {
	auth     auth.Authorizer
	policy   auth.Policy // the authorizer, if its rules can change; otherwise nil
	topology func() *topology.Topology
}

// NewIssuer returns an issuer that asks authorizer about the topics and queues that current returns.
func NewIssuer(authorizer auth.Authorizer, current func() *topology.Topology) *Issuer {
	policy, _ := authorizer.(auth.Policy)
	return &Issuer{auth: authorizer, policy: policy, topology: current}
}

// Issue translates a principal's permissions into NATS subjects. Subjects that belong to no topic
// require the admin permission on mq/nats.
func (i *Issuer) Issue(ctx context.Context, p auth.Principal) *Grant {
	// A principal that is no longer authenticated loses even the subjects that all users have, which ends
	// its connection.
	if err := i.auth.Allow(auth.NewContext(ctx, p), p, auth.Read, ResourceOf("nats", "")); errs.Has(err, errs.Unauthenticated) {
		none := &server.SubjectPermission{Deny: []string{">"}}
		return &Grant{User: p.Name, Publish: none, Subscribe: none}
	}

	// Check against the local state. If this node is behind, package clientauth corrects the permissions
	// when it has caught up.
	ctx = auth.Unconfirmed(auth.NewContext(ctx, p))
	r := subjectRules{
		may: func(action auth.Action, kind, name string) bool {
			return i.auth.Allow(ctx, p, action, ResourceOf(kind, name)) == nil
		},
		publish: &server.SubjectPermission{}, subscribe: &server.SubjectPermission{},
	}
	if i.policy != nil && r.allowsEverything() { // a policy that allows all names allows each of them
		return &Grant{User: p.Name, Wide: true} // covers future topics too, so a new topic changes nothing
	}

	// A stream can capture and republish any subject, regardless of its creator's permissions. Creating
	// one therefore requires access to all topics.
	r.mayCreateStreams = r.may(auth.Read, "topic", "") && r.may(auth.Write, "topic", "")
	if r.defaultAllow = r.may(auth.Admin, "nats", ""); r.defaultAllow {
		r.publish.Allow = []string{">"}
		r.subscribe.Allow = []string{">"}
		r.set(r.publish, r.mayCreateStreams, subjectsToCreate("*")...)
	} else {
		r.publish.Allow = []string{protocol.APIPrefix + "INFO", "$JS.API.INFO"}
		r.subscribe.Allow = []string{"_INBOX.>", protocol.InboxOf(p.Name) + ".>"}
	}
	topo := i.topology()
	if r.defaultAllow || i.policy == nil {
		r.addTopology(topo)
	} else {
		r.addVisible(topo, func(action auth.Action, kind string) []auth.Names {
			return i.policy.See(p, auth.Demand{Action: action, Resource: ResourceOf(kind, "")})
		})
	}

	// API calls are authorized individually by the bridge. In addition, a client that may administer
	// nothing cannot send the calls that make changes.
	r.set(r.publish, true /* allowed */, protocol.APIPrefix+protocol.RejectedCall, protocol.APIPrefix+"STREAM.NAMES", protocol.APIPrefix+"STREAM.LIST", protocol.APIPrefix+"STREAM.INFO.*")
	r.set(r.publish, true /* allowed */, protocol.APIPrefix+"CONSUMER.NAMES.*", protocol.APIPrefix+"CONSUMER.LIST.*", protocol.APIPrefix+"CONSUMER.INFO.*.*")
	r.set(r.publish, true /* allowed */, protocol.APIPrefix+"STREAM.MSG.GET.*", protocol.APIPrefix+"DIRECT.GET.>")
	r.set(r.publish, i.mayAdministerAny(p, "topic"), protocol.APIPrefix+"STREAM.CREATE.*", protocol.APIPrefix+"STREAM.UPDATE.*", protocol.APIPrefix+"STREAM.DELETE.*",
		protocol.APIPrefix+"STREAM.PURGE.*", protocol.APIPrefix+"STREAM.MSG.DELETE.*")
	r.set(r.publish, i.mayAdministerAny(p, "queue"), protocol.APIPrefix+"CONSUMER.CREATE.>",
		protocol.APIPrefix+"CONSUMER.DURABLE.CREATE.>", protocol.APIPrefix+"CONSUMER.DELETE.>")

	// A responder must be able to publish to inboxes. nats-server's response permission is not used,
	// because a client could write anywhere by sending a request to itself.
	if r.receivesRequests {
		r.set(r.publish, true /* allowed */, "_INBOX.>", protocol.UserInboxes+">")
	}
	return &Grant{
		User: p.Name, Publish: r.publish, Subscribe: r.subscribe, Unreadable: r.unreadableStreams(topo),
		OnlyTopics: !r.defaultAllow, Wide: r.defaultAllow && !r.hasUnreadableQueue,
	}
}

// unreadableStreams returns the subjects of the event logs and buckets that the client may not read.
func (r *subjectRules) unreadableStreams(topo *topology.Topology) (subjects []string) {
	if !r.defaultAllow {
		subjects = []string{"$KV.>", "$O.>"}
	}
	for name, topic := range topo.Topics() {
		if topic.Log && !protocol.IsInbox(name+".") && !r.may(auth.Read, "topic", name) {
			subjects = append(subjects, protocol.SubjectsOf(name)...)
		}
	}
	return subjects
}

// mayAdministerAny reports whether the principal might be allowed to create or delete some resource of
// the kind, "topic" or "queue".
func (i *Issuer) mayAdministerAny(p auth.Principal, kind string) bool {
	return i.policy == nil || len(i.policy.See(p, auth.Demand{Action: auth.Admin, Resource: ResourceOf(kind, "")})) > 0
}

// subjectsToConsume returns the subjects that a client publishes to in order to read a stream. Verbs and
// the number of tokens in an acknowledgement are spelled out. With wildcards there, a stream named NEXT,
// CREATE or mq would match the subjects of other streams.
func subjectsToConsume(stream string) []string {
	const consumer = "$JS.API.CONSUMER."
	subjects := []string{
		"$JS.API.STREAM.INFO." + stream, "$JS.API.STREAM.MSG.GET." + stream,
		consumer + "CREATE." + stream, consumer + "NAMES." + stream, consumer + "LIST." + stream,
		"$JS.ACK." + stream + ".*.*.*.*.*.*", "$JS.ACK._.*." + stream + ".*.*.*.*.*.>",
		"$JS.FC." + stream + ".*.*", "$JS.FC._.*." + stream + ".*.*",
	}
	for _, verb := range []string{"CREATE", "DURABLE.CREATE", "INFO", "DELETE", "PAUSE", "RESET", "UNPIN", "MSG.NEXT"} {
		subjects = append(subjects, consumer+verb+"."+stream+".>")
	}
	return subjects
}

func subjectsToCreate(stream string) []string {
	return []string{"$JS.API.STREAM.CREATE." + stream, "$JS.API.STREAM.UPDATE." + stream, "$JS.API.STREAM.RESTORE." + stream}
}

// subjectRules accumulates the allowed or denied subjects of one client.
type subjectRules struct {
	may                func(action auth.Action, kind, name string) bool
	publish, subscribe *server.SubjectPermission

	defaultAllow       bool // list the denied subjects instead of the allowed ones
	mayCreateStreams   bool
	receivesRequests   bool // the client may subscribe to some topic
	hasUnreadableQueue bool
}

// allowsEverything reports whether the client has every relevant permission, as it does while authentication is off.
func (r *subjectRules) allowsEverything() bool {
	for _, kind := range []string{"nats", "topic", "queue"} {
		for _, action := range []auth.Action{auth.Admin, auth.Read, auth.Write} {
			if !r.may(action, kind, "") {
				return false
			}
		}
	}
	return r.may(auth.Delete, "topic", "")
}

// set adds subjects to p's allow or deny list, unless the default already has that effect.
func (r *subjectRules) set(p *server.SubjectPermission, allowed bool, subjects ...string) {
	if allowed && !r.defaultAllow {
		p.Allow = append(p.Allow, subjects...)
	} else if !allowed && r.defaultAllow {
		p.Deny = append(p.Deny, subjects...)
	}
}

// addTopology adds the subjects of all topics, and those of their consumers.
func (r *subjectRules) addTopology(topo *topology.Topology) {
	mayConsume := map[string]bool{}
	bound := map[string]bool{}
	for name := range topo.Queues() {
		if !topo.InJetStream(name) {
			continue
		}
		read := r.may(auth.Read, "queue", name)
		r.hasUnreadableQueue = r.hasUnreadableQueue || !read
		mayConsume[name] = read && r.may(auth.Consume, "queue", name)
	}

	for name, topic := range topo.Topics() {
		r.addTopic(name, &topic)
		if !topology.IsPlainName(name) {
			continue
		}
		for _, g := range topo.ConsumersOf(name) {
			bound[g.Queue] = true
			r.set(r.publish, mayConsume[g.Queue], subjectsToPull(name, g.ConsumerName(name))...)
		}
	}

	// Deny a queue even before it is bound, so that the rule is in place before the queue has messages.
	for g := range topo.AscendGroups {
		if !bound[g.Queue] && !mayConsume[g.Queue] && topo.InJetStream(g.Queue) {
			r.set(r.publish, false /* allowed */, subjectsToPull("*", g.ConsumerName(""))...)
		}
	}
}

// addVisible is addTopology for a list without deny rules. It visits only the names in the ranges that
// see returns, so its cost does not grow with the topics and queues of other users.
func (r *subjectRules) addVisible(topo *topology.Topology, see func(auth.Action, string) []auth.Names) {
	added := map[string]bool{}
	for _, names := range slices.Concat(see(auth.Read, "topic"), see(auth.Write, "topic"), see(auth.Admin, "topic")) {
		topo.AscendTopics(names.From, func(name string, topic topology.Topic) bool {
			inRange := names.To == "" || name < names.To
			if inRange && !added[name] {
				added[name] = true
				r.addTopic(name, &topic)
			}
			return inRange
		})
	}

	for _, names := range see(auth.Read, "queue") {
		topo.AscendQueues(names.From, func(name string, _ topology.Queue) bool {
			inRange := names.To == "" || name < names.To
			if inRange && topo.InJetStream(name) && r.may(auth.Read, "queue", name) && r.may(auth.Consume, "queue", name) {
				r.allowPulls(topo, name)
			}
			return inRange
		})
	}
}

// allowPulls allows consuming a queue through each topic that it is bound to.
func (r *subjectRules) allowPulls(topo *topology.Topology, queue string) {
	previous := ""
	for b := range topo.BindingsOfQueue(queue) { // sorted by topic
		if _, exists := topo.GetTopic(b.Topic); !exists || b.Topic == previous || !topology.IsPlainName(b.Topic) {
			continue
		}
		previous = b.Topic

		for _, g := range topo.GroupsOf(queue) {
			r.set(r.publish, true /* allowed */, subjectsToPull(b.Topic, g.ConsumerName(b.Topic))...)
		}
	}
}

// subjectsToPull returns the subjects on which a client pulls and acknowledges the messages of a consumer
// in the domain mq.
func subjectsToPull(stream, consumer string) []string {
	return []string{protocol.NextPrefix + stream + "." + consumer, protocol.AckPrefix + "*." + stream + "." + consumer + ".>"}
}

func (r *subjectRules) addTopic(name string, topic *topology.Topic) {
	if !topic.HasSubjects(name) || protocol.IsInbox(topology.RootOf(name)+".") {
		return
	}

	subjects := topic.Subjects(name)
	var mqttSubjects []string
	for _, subject := range subjects {
		mqttSubjects = append(mqttSubjects, mqttimport.MessagesPrefix+subject)
	}

	write := r.may(auth.Write, "topic", name)
	r.set(r.publish, write, subjects...)
	if !write { // the import of MQTT relays this stream into topics
		r.set(r.publish, false /* allowed */, mqttSubjects...)
	}

	read := r.may(auth.Read, "topic", name)
	r.receivesRequests = r.receivesRequests || read
	r.set(r.subscribe, read, subjects...)
	if !read {
		r.set(r.subscribe, false /* allowed */, mqttSubjects...)
	}

	if topology.IsPlainName(name) { // any other name could be a wildcard, or several tokens
		r.addStream(name, read)
	}
}

// addStream adds the API of the stream that has the name of a topic outside the domain mq, as an event log has.
func (r *subjectRules) addStream(name string, read bool) {
	r.set(r.publish, read, subjectsToConsume(name)...)

	// The response to a direct get is the bare message, sent to any reply subject. It is
	// indistinguishable from a publish, so it requires access to all topics.
	r.set(r.publish, read && r.mayCreateStreams, protocol.SubjectsOf("$JS.API.DIRECT.GET."+name)...)

	admin := r.may(auth.Admin, "topic", name)
	r.set(r.publish, admin && r.may(auth.Delete, "topic", name), "$JS.API.STREAM.DELETE."+name,
		"$JS.API.STREAM.PURGE."+name, "$JS.API.STREAM.MSG.DELETE."+name)
	r.set(r.publish, admin && read, "$JS.API.STREAM.SNAPSHOT."+name)
	r.set(r.publish, admin && r.mayCreateStreams, subjectsToCreate(name)...)
}

// ResourceOf returns a resource of the messaging service. Its kind is "nats", "topic" or "queue".
func ResourceOf(kind, name string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: kind, Name: name}
}
