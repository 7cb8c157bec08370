// Package jsapi serves the JetStream API of the domain mq, except for pull requests. In this domain a
// stream is a topic, and a consumer is a group of a queue that is bound to the topic.
//
// Each request field either has its JetStream meaning or is rejected with an error that names it
// (fields.go). A call validates its request against a linearizable view and then submits one command. If
// the view was outdated, the command is rejected and the call is retried.
package jsapi

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Domain is the JetStream domain of topics and queues.
const Domain = "mq"

// Deps holds the dependencies of an API.
type Deps struct {
	Service *mq.Service
	Auth    auth.Authorizer
	// Nodes returns the size of the cluster.
	Nodes func() int
	// Waiting returns how many pulls wait for each consumer of a stream.
	Waiting func(stream string) map[string]int
	// EncodeHeaders returns the headers of a message in the NATS wire format.
	EncodeHeaders func(*api.Message) []byte
	// Changed is called after a stream or consumer was changed. It updates subscriptions and permissions,
	// so that the caller can use the result immediately.
	Changed func(ctx context.Context, stream string)
}

// API serves JetStream API calls. It is safe for concurrent use.
type API struct {
	Deps
	store *streams.Store
	gated func(context.Context, *change) (*struct{}, error)
}

// change is a write and the permissions that it requires. It runs through an operation.Gate, like any
// other operation.
type change struct {
	needs []auth.Demand
	do    func(context.Context) error
}

// New returns the API of a node.
func New(d Deps) *API {
	call := operation.Call[change, struct{}]{
		Name: "mq.jetstream", Method: api.SetTopic.Method, Effect: operation.Write, NativeOnly: "only the NATS listener serves it",
		Needs: func(c *change) []auth.Demand { return c.needs },
	}
	do := call.Do(func(ctx context.Context, c *change) (*struct{}, error) { return &struct{}{}, c.do(ctx) })
	return &API{Deps: d, store: d.Service.Streams(), gated: operation.Typed(operation.NewGate(d.Auth, operation.Pages{}), &call, do)}
}

// request is the parsed subject and the body of an API call.
type request struct {
	stream, consumer string
	rest             string // the subject's tokens after the names
	body             []byte
}

// calls maps subject prefixes to handlers. names is the number of tokens after the prefix that name the
// stream and the consumer.
var calls = []struct {
	subject  string
	names    int
	response string
	serve    func(*API, context.Context, *request) (any, error)
}{
	{"INFO", 0, "account_info", (*API).accountInfo},
	{"STREAM.NAMES", 0, "stream_names", (*API).streamNames},
	{"STREAM.LIST", 0, "stream_list", (*API).streamList},
	{"STREAM.INFO", 1, "stream_info", (*API).streamInfo},
	{"STREAM.CREATE", 1, "stream_create", (*API).createStream},
	{"STREAM.UPDATE", 1, "stream_update", (*API).updateStream},
	{"STREAM.DELETE", 1, "stream_delete", (*API).deleteStream},
	{"STREAM.PURGE", 1, "stream_purge", (*API).purgeStream},
	{"STREAM.MSG.GET", 1, "stream_msg_get", (*API).getMessage},
	{"STREAM.MSG.DELETE", 1, "stream_msg_delete", (*API).deleteMessage},
	{"CONSUMER.NAMES", 1, "consumer_names", (*API).consumerNames},
	{"CONSUMER.LIST", 1, "consumer_list", (*API).consumerList},
	{"CONSUMER.INFO", 2, "consumer_info", (*API).consumerInfo},
	{"CONSUMER.CREATE", 2, "consumer_create", (*API).setConsumer},
	{"CONSUMER.DURABLE.CREATE", 2, "consumer_create", (*API).setConsumer},
	{"CONSUMER.DELETE", 2, "consumer_delete", (*API).deleteConsumer},
}

// Call serves a call for the principal of ctx, and returns the response. subject lacks the API's prefix.
func (a *API) Call(ctx context.Context, subject string, body []byte) natsserver.Delivery {
	if names, isDirect := strings.CutPrefix(subject, directGetPrefix); isDirect {
		return a.directGet(ctx, names, body)
	}

	for _, c := range calls {
		rest, isCall := strings.CutPrefix(subject+".", c.subject+".")
		if !isCall {
			continue
		}

		r := &request{body: body}
		for _, name := range []*string{&r.stream, &r.consumer}[:c.names] {
			*name, rest, _ = strings.Cut(rest, ".")
		}
		r.rest = strings.TrimSuffix(rest, ".")

		response, err := c.serve(a, ctx, r)
		for errs.Has(err, errs.RevisionMismatch) && ctx.Err() == nil {
			response, err = c.serve(a, ctx, r)
		}
		return encodeResponse(c.response+"_response", response, err)
	}
	return Failure(subject, errs.New(errs.InvalidArgument,
		"%.200s is not supported in the domain %s; use the REST API or the command line, or a stream outside the domain", subject, Domain))
}

// Failure returns an error response to a call. For a direct get, whose payload would be taken for the
// message, it is a status.
func Failure(subject string, err error) natsserver.Delivery {
	if !strings.HasPrefix(subject, directGetPrefix) {
		return encodeResponse("error", nil, err)
	}
	e := ErrorOf(err)
	return natsserver.Delivery{Headers: fmt.Appendf(nil, "NATS/1.0 %d %s\r\n\r\n", e.Code, strings.Join(strings.Fields(e.Description), " "))}
}

// encodeResponse returns response, or err if it is not nil, as a JSON object whose first field is "type".
func encodeResponse(kind string, response any, err error) natsserver.Delivery {
	var fields []byte
	if err == nil {
		fields, err = json.Marshal(response)
	}
	if err != nil {
		fields, _ = json.Marshal(map[string]any{"error": ErrorOf(err)}) // strings and numbers always encode
	}
	return natsserver.Delivery{Data: append([]byte(`{"type":"io.nats.jetstream.api.v1.`+kind+`",`), fields[1:]...)}
}

type success struct {
	Success bool `json:"success"`
}

// NoLimits are the limits of an account that may use everything.
var NoLimits = server.JetStreamAccountLimits{
	MaxStore: -1, MaxMemory: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
}

func (a *API) accountInfo(context.Context, *request) (any, error) {
	view, _, err := a.store.View(context.Background(), replica.Stale)
	if err != nil {
		return nil, err
	}
	defer view.Release()

	info := server.JetStreamAccountStats{Domain: Domain}
	info.Limits = NoLimits
	topo := topology.Read(view)
	topo.AscendTopics("", func(name string, topic topology.Topic) bool {
		if !topology.IsPlainName(name) {
			return true
		}
		var kept queuetable.Log
		kept, err = queuetable.ReadLog(view, topic.Number)
		info.Streams++
		info.Consumers += len(topo.ConsumersOf(name))
		info.Store += kept.Bytes
		return err == nil
	})
	return info, err
}

// stream is a topic in a view.
type stream struct {
	topology.Topic
	name     string
	view     *state.View
	topology *topology.Topology
}

func streamIn(view *state.View, name string) (s *stream, exists bool) {
	s = &stream{name: name, view: view, topology: topology.Read(view)}
	s.Topic, exists = s.topology.GetTopic(name)
	return s, exists && topology.IsPlainName(name)
}

// readStream checks needs, and calls fn with the named stream in a linearizable view. It fails if the
// stream does not exist.
func (a *API) readStream(ctx context.Context, name string, needs []auth.Demand, fn func(*stream) error) error {
	if err := auth.Ask(ctx, a.Auth, needs); err != nil {
		return err
	}
	return a.visitStream(ctx, replica.Linearizable, name, fn)
}

// visitStream is like readStream, but checks no permissions. With replica.Stale, it reads back the caller's own write.
func (a *API) visitStream(ctx context.Context, consistency replica.Consistency, name string, fn func(*stream) error) error {
	return replica.WithView(ctx, a.store, consistency, func(view *state.View) error {
		s, exists := streamIn(view, name)
		if !exists {
			return server.NewJSStreamNotFoundError()
		}
		return fn(s)
	})
}

// write authorizes and applies a change.
func (a *API) write(ctx context.Context, c *change) error {
	_, err := a.gated(ctx, c)
	return err
}

func demandsOn(kind, name string, actions ...auth.Action) (needs []auth.Demand) {
	for _, action := range actions {
		needs = append(needs, auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: kind, Name: name}})
	}
	return needs
}

// mayRead reports whether a list shows a topic or queue to the caller.
func (a *API) mayRead(ctx context.Context, kind, name string) bool {
	return auth.May(auth.Unconfirmed(ctx), a.Auth, demandsOn(kind, name, auth.Read))
}

// maxListBytes keeps a page of a list below the maximum size of a message.
const maxListBytes = 512 << 10

// pageOf describes up to limit items starting at offset, and returns the paging fields of the response. The
// page ends early at maxListBytes; clients then request the next one.
func pageOf[T, D any](all []T, offset, limit int, describe func(T) (D, error)) ([]D, server.ApiPaged, error) {
	from := min(max(offset, 0), len(all))
	page, paged, size := []D{}, server.ApiPaged{Total: len(all), Offset: from, Limit: limit}, 0
	for _, item := range all[from:min(from+limit, len(all))] {
		described, err := describe(item)
		if err != nil {
			return nil, paged, err
		}

		size += len(encode(described))
		if size > maxListBytes && len(page) > 0 {
			paged.Limit = len(page)
			break
		}
		page = append(page, described)
	}
	return page, paged, nil
}

func timeFromMillis(ms uint64) time.Time { return time.UnixMilli(int64(ms)).UTC() }
