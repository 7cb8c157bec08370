package mq

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/tracecontext"
)

// A group request (Ask) goes to every member of a consumer group, on all nodes, and collects their
// replies. Members are the consumers that wait for messages, identified by name. The request is broadcast
// over NATS. Each node reports how many of its members received it, so that the caller knows how many
// replies to expect.

// memberRegistry tracks the consumers on this node that can receive group requests.
type memberRegistry struct {
	node
	nats *natsLink

	mu             sync.Mutex
	groups         map[groupKey]map[string]*member
	count          int
	sweepThreshold int    // inactive members are removed when count exceeds this
	unnamed        uint64 // numbers the members without a name
	listening      bool
}

// member is one consumer, tracked across its Take calls.
type member struct {
	name     string // "" for an unnamed consumer
	requests chan *api.Message
	waiting  int       // number of Take calls in progress
	lastSeen time.Time // when the last Take ended
}

const (
	groupRequestRoot  = "$MQ.ASK"
	defaultGroupToken = "~" // names the default group in a subject, whose tokens cannot be empty
	// AskedHeader marks a node's report, as opposed to a member's reply. Its value is the number of
	// members on that node that received the group request.
	AskedHeader = "Nekoq-Asked"
	// Everybody, as the reply limit of Network.Request, waits for a reply from every member that received
	// the request.
	Everybody = 0
	// maxPendingGroupRequests limits the group requests buffered for a busy member.
	maxPendingGroupRequests = 16
)

// beginWait registers a waiting consumer as a member of its group. The caller must call endWait
// afterwards. Each call without a name creates a new member.
func (r *memberRegistry) beginWait(key groupKey, name string) *member {
	r.mu.Lock()
	defer r.mu.Unlock()

	id := name
	if name == "" {
		r.unnamed++
		id = "#" + strconv.FormatUint(r.unnamed, 10)
	}
	if r.groups[key] == nil {
		r.groups[key] = map[string]*member{}
	}
	mem := r.groups[key][id]
	if mem == nil {
		mem = &member{name: name, requests: make(chan *api.Message, maxPendingGroupRequests), lastSeen: r.clock.Now()}
		r.groups[key][id] = mem
		r.count++
	}

	mem.waiting++
	if r.count > r.sweepThreshold {
		r.sweep(r.clock.Now())
	}
	return mem
}

func (r *memberRegistry) endWait(mem *member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	mem.waiting--
	mem.lastSeen = r.clock.Now()
}

// sweep removes inactive members. The caller must hold r.mu.
func (r *memberRegistry) sweep(now time.Time) {
	r.count = 0
	for key, group := range r.groups {
		maps.DeleteFunc(group, func(_ string, mem *member) bool { return !mem.isActive(now) })
		r.count += len(group)
		if len(group) == 0 {
			delete(r.groups, key)
		}
	}
	r.sweepThreshold = 2*r.count + 64
}

// isActive reports whether the member can still receive a request. An unnamed one ends with its Take.
func (mem *member) isActive(now time.Time) bool {
	return mem.waiting > 0 || (mem.name != "" && now.Sub(mem.lastSeen) < consumerLinger)
}

// subscribe subscribes to group requests on the NATS listener. It does nothing if already
// subscribed, unless resubscribe is set. The caller must hold no lock.
func (r *memberRegistry) subscribe(resubscribe bool) {
	network, err := r.nats.get()
	if err != nil {
		return // the listener calls RenewListening when it starts
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listening && !resubscribe {
		return
	}
	_, err = network.Listen(groupRequestRoot+".>", "", func(m *api.Message) { r.deliver(network, m) })
	r.listening = err == nil
	if err != nil {
		r.log.Warn("mq: failed to subscribe to group requests; consumers on this node will not receive them until the bindings change", "error", err)
	}
}

// deliver passes a group request to the group's active members on this node, and sends their
// number to the reply subject.
func (r *memberRegistry) deliver(network Network, m *api.Message) {
	// The subject is $MQ.ASK.queue.group.key.
	parts := append(strings.SplitN(m.Key, ".", 4), "", "", "")
	queue, _ := url.PathUnescape(parts[1]) // a malformed name matches no group
	key := groupKey{queue, strings.TrimSuffix(parts[2], defaultGroupToken)}
	request := *m
	request.Topic, request.Key = "", parts[3]

	r.mu.Lock()
	delivered, now := 0, r.clock.Now()
	for _, mem := range r.groups[key] {
		if !mem.isActive(now) {
			continue
		}
		clone := request
		r.nats.stampDirect(&clone, now)
		select {
		case mem.requests <- &clone:
			delivered++
		default: // the member's buffer is full
		}
	}
	r.mu.Unlock()

	report := &api.NewMessage{Headers: api.Headers{{Name: AskedHeader, Value: strconv.Itoa(delivered)}}}
	if err := network.Send(m.ReplyTo, report); err != nil {
		r.log.Warn("mq: failed to report how many consumers on this node received a group request", "error", err)
	}
}

// Ask sends a request to every member of a consumer group, and returns the replies that arrive before the timeout.
func (s *Service) Ask(ctx context.Context, req *api.AskRequest) (*api.CallAnswer, error) {
	timeout := cmp.Or(time.Duration(req.Timeout), api.CallTimeout)
	if maxWait := s.cfg.Load().MaxWait; timeout < 0 || timeout > maxWait {
		return nil, errs.Invalid("timeout", req.Timeout, "at most mq.max_wait = "+maxWait.String())
	}
	trace := tracecontext.FromContext(ctx)
	message := api.NewMessage{Key: req.Key, Headers: req.Headers.WithTrace(trace.Parent, trace.State), Content: req.Content}
	if _, err := encodeMessage(&message, topicRules); err != nil {
		return nil, err
	}
	_, known := s.topology().GetGroup(req.Queue, req.Group)
	if err := s.catchUpUnless(ctx, known); err != nil {
		return nil, err
	}
	if _, known := s.topology().GetGroup(req.Queue, req.Group); !known {
		return nil, topology.NotFound("queue", req.Queue)
	}
	network, err := s.nats.get()
	if err != nil {
		return nil, err
	}

	root := groupRequestRoot + "." + streams.Token(req.Queue) + "." + cmp.Or(req.Group, defaultGroupToken)
	replies, err := s.calls.request(ctx, network, timeout, root, &message, Everybody)
	if errs.Has(err, errs.FailedPrecond) {
		err = errs.New(errs.FailedPrecond, "no consumer is waiting for messages of %s", req.Queue+" "+req.Group).Wrap(err)
	}
	if err != nil {
		return nil, err
	}
	return &api.CallAnswer{Answers: replies}, nil
}
