package consul

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/services/auth"
	"nekoq/services/memory"
)

// respond writes v as JSON, with the headers of a blocking query.
func (r *request) respond(index uint64, v any) error {
	if r.Method == http.MethodGet { // a write has already taken effect, and reserved its memory earlier
		if err := memory.FromContext(r.Context()).Cover(memory.SizeOf(v)); err != nil {
			return err
		}
	}

	return r.respondWithStatus(http.StatusOK, index, v)
}

// respondWithStatus is respond with any status. It reserves no memory.
func (r *request) respondWithStatus(status int, index uint64, v any) error {
	b, err := encode(v, r.has("pretty"))
	if err != nil {
		return err
	}

	r.writeJSON(status, index, b)
	return nil
}

// writeJSON sends the body in one write, because only a large write has a deadline for a client that stops reading.
func (r *request) writeJSON(status int, index uint64, body []byte) {
	r.setQueryHeaders(index)
	r.w.Header().Set("Content-Type", "application/json")
	r.w.WriteHeader(status)
	_, _ = r.w.Write(body)
}

// setQueryHeaders sets the headers that Consul clients read; they treat a response without
// X-Consul-LastContact as an error. index is where the client's next blocking query resumes. It is raised
// to 1, because 0 would make clients poll in a busy loop.
func (r *request) setQueryHeaders(index uint64) {
	if index != noIndex {
		r.w.Header().Set("X-Consul-Index", strconv.FormatUint(max(index, 1), 10))
	}
	r.setLeaderHeaders()
}

// noIndex is for the routes that have no blocking queries, and so no X-Consul-Index, as in Consul.
const noIndex = ^uint64(0)

func encode(v any, pretty bool) ([]byte, error) {
	b := &bytes.Buffer{}
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if pretty {
		e.SetIndent("", "    ")
	}
	err := e.Encode(v)
	return b.Bytes(), err
}

// respondEmptyList responds with an empty list that never changes.
func (s *Door) respondEmptyList(r *request) error {
	return s.respondComputed(r, func(context.Context) (any, error) { return []string{}, nil })
}

// respondChanged returns err if a change of an agent's services has failed. Otherwise it acknowledges the
// change with an empty body, and marks the catalog cache as outdated.
func (r *request) respondChanged(err error) error {
	if err != nil {
		return err
	}
	r.listener.catalog.writes.Add(1)
	r.w.WriteHeader(http.StatusOK)
	return nil
}

// blockingParams returns the index after which a blocking query waits for a change, and its timeout. An
// index of 0 means that the query does not block.
func (s *Door) blockingParams(r *request) (index uint64, timeout time.Duration) {
	timeout = min(cmp.Or(r.duration("wait"), s.cfg.DefaultWait), s.cfg.MaxWait)
	// Add jitter, so that clients that started together do not return together.
	return r.number("index"), timeout + rand.N(timeout/16+1)
}

// waitContext returns the context for a blocking query's wait. It ends at the timeout, with the request,
// when the listener drains, when the node falls behind, or when the caller is refused.
func (s *Door) waitContext(r *request, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := longpoll.WithWait(r.Context(), timeout)
	stop := context.AfterFunc(s.ctx, cancel)

	stopOnLag := func() bool { return false }
	if s.deps.Lag != nil {
		stopOnLag = context.AfterFunc(s.deps.Lag.UntilBehind(), cancel)
	}

	endWait := func() {}
	if r.number("index") > 0 {
		endWait = s.deps.Door.BeginWait(new(auth.FromContext(ctx)), func(error) { cancel() })
	}
	return ctx, func() {
		endWait()
		stopOnLag()
		stop()
		cancel()
	}
}

// blockingCatalogRead serves a query on the catalog. While the client's index is current, it calls wait and
// reads again. Requests with the same query share their index.
func (s *Door) blockingCatalogRead(r *request, query string, read func() (catalogResult, error), wait longpoll.Wait) error {
	held, timeout := s.blockingParams(r)
	ctx, cancel := s.waitContext(r, timeout)
	defer cancel()

	for {
		before := s.indexes.last(query)
		res, err := read()
		if err != nil {
			return err
		}
		index, current := s.indexes.assign(query, before, &res, held, s.clock.Now())
		if !current || ctx.Err() != nil {
			return r.respond(index, res.body)
		}

		memory.FromContext(ctx).Release()
		if err := wait(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		if err := s.confirmCatalogRead(r); err != nil {
			return err
		}
	}
}

// respondComputed responds with the result of build, for routes that span several services. Such a result
// cannot be watched, so a blocking query rebuilds it every pollInterval. build returns a body or a catalogResult.
func (s *Door) respondComputed(r *request, build func(ctx context.Context) (any, error)) error {
	read := func() (catalogResult, error) {
		v, err := build(r.Context())
		if err != nil {
			return catalogResult{}, err
		}
		res, ok := v.(catalogResult)
		if !ok {
			res = catalogResult{body: v, content: v}
		}
		return res, memory.FromContext(r.Context()).Cover(memory.SizeOf(res.content))
	}
	return s.blockingCatalogRead(r, r.queryKey(), read, longpoll.After(s.clock, pollInterval))
}

// poll calls respond every pollInterval until it has responded. When the wait ends, it makes a final
// call, which must respond.
func (s *Door) poll(r *request, timeout time.Duration, respond func(final bool) (responded bool, err error)) error {
	ctx, cancel := s.waitContext(r, timeout)
	defer cancel()

	done, err := longpoll.Until(ctx, func(context.Context) (bool, longpoll.Wait, error) {
		r.chooseConsistency()
		if responded, err := respond(false /* final */); responded || err != nil {
			return true, nil, err
		}
		return false, longpoll.After(s.clock, pollInterval), nil
	})
	if !done {
		r.chooseConsistency()
		_, err = respond(true /* final */)
	}
	return err
}

// pollInterval is how often a blocking query without a watch checks for a change.
const pollInterval = time.Second

// queryKey identifies the data that a request selects, which depends on the caller's permissions. It
// omits the parameters for blocking, consistency and formatting.
func (r *request) queryKey() string {
	query := r.URL.Query()
	for _, name := range []string{"index", "wait", "stale", "max_stale", "consistent", "cached", "pretty", "dc", "datacenter", "token"} {
		query.Del(name)
	}
	if query.Has("near") {
		query.Add("near", r.agent.name)
	}

	caller := r.listener.cachePrincipal(r.Context())
	return strings.Join([]string{r.URL.Path, query.Encode(), r.area, caller.Name, caller.Shown.Token}, " ")
}
