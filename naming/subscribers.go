package naming

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/naming/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

// subscribers tracks the clients that watch a service on this node or have queried it recently.
type subscribers struct {
	mu    sync.Mutex
	byKey map[subscriberKey]*subscriber
	bytes int // the sum of the sizes of the keys
}

type subscriberKey struct{ service, name, address, listener string }

// size estimates the memory of a subscriber, in bytes.
func (k subscriberKey) size() int { return 160 + len(k.service) + len(k.name) + len(k.address) }

type subscriber struct {
	watches  int
	lastSeen int64 // Unix seconds
}

const (
	// subscriberRetention is how long an inactive subscriber stays listed, in seconds.
	subscriberRetention = 600
	// maxSubscriberBytes holds about 100,000 subscribers. Further ones are not listed.
	maxSubscriberBytes = 20 << 20
)

func keyOfSubscriber(ctx context.Context, req *api.QueryRequest) subscriberKey {
	p := auth.FromContext(ctx)
	return subscriberKey{service: strings.ToLower(req.Service), name: req.Subscriber, address: callerIP(ctx, ""), listener: p.Door}
}

// recordQuery records the caller of a query if it sent a subscriber name. Recording every caller would
// cost as much as serving the query.
func (x *subscribers) recordQuery(ctx context.Context, s *Service, req *api.QueryRequest) {
	if req.Subscriber == "" {
		return
	}
	key := keyOfSubscriber(ctx, req)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.getOrCreate(key).lastSeen = s.clock.Now().Unix()
}

func (x *subscribers) getOrCreate(key subscriberKey) *subscriber {
	e := x.byKey[key]
	if e == nil {
		e = &subscriber{}
		if x.bytes+key.size() <= maxSubscriberBytes {
			x.byKey[key] = e
			x.bytes += key.size()
		}
	}
	return e
}

// addWatch counts a watch for its subscriber until release is called.
func (x *subscribers) addWatch(ctx context.Context, s *Service, req *api.QueryRequest) (release func()) {
	key := keyOfSubscriber(ctx, req)
	x.mu.Lock()
	defer x.mu.Unlock()
	e := x.getOrCreate(key)
	e.watches++
	e.lastSeen = s.clock.Now().Unix()
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		e.watches--
		e.lastSeen = s.clock.Now().Unix()
	}
}

// sweep forgets the subscribers that have been inactive for subscriberRetention.
func (x *subscribers) sweep(now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for key, e := range x.byKey {
		if e.watches == 0 && now.Unix()-e.lastSeen > subscriberRetention {
			delete(x.byKey, key)
			x.bytes -= key.size()
		}
	}
}

// listLocal returns this node's subscribers that match the request.
func (x *subscribers) listLocal(node string, req *api.SubscribersRequest) []api.Subscriber {
	lower := strings.ToLower(req.Service)
	x.mu.Lock()
	defer x.mu.Unlock()
	var out []api.Subscriber
	for key, e := range x.byKey {
		name := cmp.Or(key.name, key.address)
		if (lower != "" && lower != key.service) || (req.Subscriber != "" && req.Subscriber != name) {
			continue
		}
		out = append(out, api.Subscriber{
			Service: key.service, Name: name, Address: key.address, Door: key.listener,
			Watches: e.watches, Last: time.Unix(e.lastSeen, 0).UTC(), Node: node,
		})
	}
	return out
}

// methodSubscribers fetches a peer's local subscribers. The request and the response are JSON.
const methodSubscribers wire.Method = 0x0f88

// peerCallTimeout limits the wait for responses from peers.
const peerCallTimeout = 2 * time.Second

// clusterSubscribers returns the subscribers of all nodes that respond.
func (s *Service) clusterSubscribers(ctx context.Context, req *api.SubscribersRequest) []api.Subscriber {
	all := s.subscribers.listLocal(s.deps.NodeID, req)
	if s.deps.Peers == nil {
		return all
	}

	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()

	payload, _ := json.Marshal(&api.SubscribersRequest{Service: req.Service, Subscriber: req.Subscriber}) // cannot fail for strings
	others := s.deps.Peers.Others()
	results := make(chan []api.Subscriber, len(others))
	for _, id := range others {
		go func() {
			var list []api.Subscriber
			if b, err := s.deps.Peers.Call(ctx, id, methodSubscribers, payload); err == nil && json.Unmarshal(b, &list) != nil {
				list = nil
			}
			results <- list
		}()
	}

	for range others {
		all = append(all, <-results...)
	}
	return all
}

func (s *Service) serveSubscribers(_ context.Context, payload, dst []byte) ([]byte, error) {
	var req api.SubscribersRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, errs.New(errs.ProtocolViolation, "the request for subscribers cannot be decoded").Wrap(err)
	}
	b, err := json.Marshal(s.subscribers.listLocal(s.deps.NodeID, &req))
	return append(dst, b...), err
}

// ListSubscribers returns a page of the clients that use each service, collected from all nodes that respond.
func (s *Service) ListSubscribers(ctx context.Context, req *api.SubscribersRequest) (*api.Subscribers, error) {
	all := s.clusterSubscribers(ctx, req)
	sortKey := func(x api.Subscriber) string {
		return strings.Join([]string{x.Service, x.Name, x.Address, x.Door, x.Node}, "\x00")
	}
	slices.SortFunc(all, func(a, b api.Subscriber) int { return strings.Compare(sortKey(a), sortKey(b)) })

	out := &api.Subscribers{Subscribers: []api.Subscriber{}}
	cursor, visible := string(req.Cursor()), auth.SightOf(ctx, "naming", "service")
	for _, x := range all {
		if sortKey(x) < cursor || !visible.Shows(api.ResourceOf("", x.Service)) {
			continue
		}
		if operation.IsPageFull(&req.Page, out.Subscribers) {
			out.GoOnAt([]byte(sortKey(x)))
			break
		}
		out.Subscribers = append(out.Subscribers, x)
	}
	return out, nil
}
