// Package jsapi serves the calls of the JetStream API in the domain mq, except pulls: a stream is a
// topic, and a consumer is a group of a queue that is bound to it.
//
// Each field of a request has JetStream's meaning or is rejected by name (fields.go). A call checks its
// request against a linearizable view and then submits one command, which is rejected if the view is
// outdated; the call then begins again.
package jsapi

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/mq/internal/streams"
	"nekoq/mq/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Domain is the JetStream domain of topics and queues.
const Domain = "mq"

// Deps are what an API is wired to.
type Deps struct {
	Service *mq.Service
	Auth    auth.Authorizer
	// Nodes returns the size of the cluster.
	Nodes func() int
	// Waiting returns how many pulls wait for each consumer of a stream.
	Waiting func(ctx context.Context, stream string) map[string]int
	// EncodeHeaders returns the headers of a message as NATS carries them.
	EncodeHeaders func(*api.Message) []byte
	// Changed lets the caller use at once what its call has made of a stream or its consumers.
	Changed func(ctx context.Context, stream string)
}

// API is safe for concurrent use.
type API struct {
	Deps
	store *streams.Store
	gated func(context.Context, *change) (*struct{}, error)
}

// change is a write with the permissions that it needs. It passes the gate as an operation does.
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

// request is one call.
type request struct {
	stream, consumer string
	rest             string // of the subject
	body             []byte
}

// calls lists the calls by the start of their subjects. names is how many names follow it: the
// stream's and the consumer's.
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
func (a *API) Call(ctx context.Context, subject string, body []byte) []byte {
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
	return Failure(errs.New(errs.InvalidArgument, "%.200s is not supported in the domain %s; use the REST API or the command line, or a stream outside the domain", subject, Domain))
}

// Failure returns the response to a call that was not served.
func Failure(err error) []byte { return encodeResponse("error", nil, err) }

// encodeResponse puts the type before the fields of a response, or before its error.
func encodeResponse(kind string, response any, err error) []byte {
	var fields []byte
	if err == nil {
		fields, err = json.Marshal(response)
	}
	if err != nil {
		fields, _ = json.Marshal(map[string]any{"error": ErrorOf(err)}) // strings and numbers always encode
	}
	return append([]byte(`{"type":"io.nats.jetstream.api.v1.`+kind+`",`), fields[1:]...)
}

type success struct {
	Success bool `json:"success"`
}

func (a *API) accountInfo(context.Context, *request) (any, error) {
	view, err := a.staleView()
	if err != nil {
		return nil, err
	}
	defer view.Release()

	info := server.JetStreamAccountStats{Domain: Domain}
	info.Limits = server.JetStreamAccountLimits{MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1, MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1}
	all := table.ReadTopology(view)
	all.AscendTopics("", func(name string, topic table.Topic) bool {
		var kept table.Log
		kept, err = table.ReadLog(view, topic.Number)
		info.Streams++
		info.Consumers += len(all.GroupsBoundTo(name))
		info.Store += kept.Bytes
		return err == nil
	})
	return info, err
}

// view returns a linearizable view, which the caller releases.
func (a *API) view(ctx context.Context) (*state.View, error) {
	view, _, err := a.store.View(ctx, replica.ConsistencyOf(false))
	return view, err
}

// staleView returns this node's state, which has the node's own writes.
func (a *API) staleView() (*state.View, error) {
	view, _, err := a.store.View(context.Background(), replica.ConsistencyOf(true))
	return view, err
}

// stream is a topic in a view.
type stream struct {
	table.Topic
	name string
	view *state.View
	all  *table.Topology
}

func streamIn(view *state.View, name string) (s *stream, exists bool) {
	s = &stream{name: name, view: view, all: table.ReadTopology(view)}
	s.Topic, exists = s.all.GetTopic(name)
	return s, exists
}

// read calls fn with a stream in a linearizable view, if the caller has the permissions and it exists.
func (a *API) read(ctx context.Context, name string, needs []auth.Demand, fn func(*stream) error) error {
	if err := auth.Ask(ctx, a.Auth, needs); err != nil {
		return err
	}
	view, err := a.view(ctx)
	if err != nil {
		return err
	}
	defer view.Release()

	s, exists := streamIn(view, name)
	if !exists {
		return server.NewJSStreamNotFoundError()
	}
	return fn(s)
}

// readOwn is read of what the caller has just written.
func (a *API) readOwn(name string, fn func(*stream) error) error {
	view, err := a.staleView()
	if err != nil {
		return err
	}
	defer view.Release()

	s, exists := streamIn(view, name)
	if !exists {
		return server.NewJSStreamNotFoundError()
	}
	return fn(s)
}

// write carries out a change if the caller has its permissions.
func (a *API) write(ctx context.Context, c *change) error {
	_, err := a.gated(ctx, c)
	return err
}

func on(kind, name string, actions ...auth.Action) (needs []auth.Demand) {
	for _, action := range actions {
		needs = append(needs, auth.Demand{Action: action, Resource: auth.Resource{Service: "mq", Kind: kind, Name: name}})
	}
	return needs
}

// mayRead reports whether a list shows a topic or queue to the caller.
func (a *API) mayRead(ctx context.Context, kind, name string) bool {
	return auth.May(auth.Unconfirmed(ctx), a.Auth, on(kind, name, auth.Read))
}

// pageOf returns the part of a list from an offset on.
func pageOf[T any](all []T, offset, limit int) ([]T, server.ApiPaged) {
	from := min(max(offset, 0), len(all))
	return append([]T{}, all[from:min(from+limit, len(all))]...), server.ApiPaged{Total: len(all), Offset: from, Limit: limit}
}

// maxListBytes keeps a page of a list below the maximum size of a message.
const maxListBytes = 512 << 10

var errPageFull = errors.New("the page is full")

// appendToPage adds an item to a page of that many bytes, unless that is full. Clients ask for the rest.
func appendToPage[T any](page *[]T, size *int, item T) error {
	if *size += len(encode(item)); *size > maxListBytes && len(*page) > 0 {
		return errPageFull
	}
	*page = append(*page, item)
	return nil
}

// millis rounds a time that is not negative up to milliseconds.
func millis(d time.Duration) uint64 { return (uint64(d) + 999_999) / 1e6 }

func duration(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
func moment(ms uint64) time.Time       { return time.UnixMilli(int64(ms)).UTC() }
