package consul

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/internal/longpoll"
	"nekoq/naming/api"
	"nekoq/services/memory"
)

func itoa(n int) string { return strconv.Itoa(n) }

// answer writes an answer with the headers that clients read. They take one without
// X-Consul-LastContact for an error.
func (r *request) answer(index uint64, v any) error {
	if r.Method == http.MethodGet { // a write has taken effect, and has reserved before
		if err := memory.FromContext(r.Context()).Cover(memory.SizeOf(v)); err != nil {
			return err
		}
	}

	b, err := encode(v, r.has("pretty"))
	if err != nil {
		return err
	}
	r.writeHead(index)
	r.w.Header().Set("Content-Type", "application/json")
	_, _ = r.w.Write(b)
	return nil
}

// writeHead says where a blocking query goes on. 0 would have clients ask without a pause.
func (r *request) writeHead(index uint64) {
	h := r.w.Header()
	h.Set("X-Consul-Index", strconv.FormatUint(max(index, 1), 10))
	h.Set("X-Consul-KnownLeader", "true")
	h.Set("X-Consul-LastContact", "0")
	h.Set("X-Consul-Default-ACL-Policy", "allow")
}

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

// listNothing responds with an empty list that never changes.
func (s *Door) listNothing(r *request) error {
	return s.compose(r, func(context.Context) (any, error) { return []string{}, nil })
}

// done responds to a change of an agent's services, which has no body.
func (r *request) done() error {
	r.door.nodes.writes.Add(1)
	r.w.WriteHeader(http.StatusOK)
	return nil
}

// waiting returns after which index the request waits for a change, and for how long. An index of 0
// does not wait.
func (s *Door) waiting(r *request) (index uint64, limit time.Duration) {
	limit = min(cmp.Or(r.duration("wait"), s.cfg.DefaultWait), s.cfg.MaxWait)
	// Clients that began together don't come back together.
	return r.number("index"), limit + rand.N(limit/16+1)
}

// limited gives the context of a wait. It ends with the time, the request and the door.
func (s *Door) limited(r *request, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := longpoll.WithWait(r.Context(), limit)
	stop := context.AfterFunc(s.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// findInstances gives the instances of a service, and waits for other ones if the request says so.
func (s *Door) findInstances(r *request, q *api.QueryRequest) (*api.Instances, error) {
	if index, limit := s.waiting(r); index > 0 {
		src, err := s.calls.watch(r.Context(), &api.WatchRequest{QueryRequest: *q, Index: index})
		if err != nil {
			return nil, err
		}
		defer src.Close()
		ctx, cancel := s.limited(r, limit)
		defer cancel()
		if found, err := src.Next(ctx); err == nil || ctx.Err() == nil {
			return found, err
		}
	}
	return s.calls.query(r.Context(), q)
}

// compose answers with what build makes of more than one service, and waits until that is another
// one if the request says so. There is no sign of a change for all of it, so it is made again each
// second.
func (s *Door) compose(r *request, build func(ctx context.Context) (any, error)) error {
	index, limit := s.waiting(r)
	return s.repeat(r, limit, func(final bool) (bool, error) {
		v, err := build(r.Context())
		if err != nil {
			return false, err
		}
		account := memory.FromContext(r.Context())
		if err := account.Cover(memory.SizeOf(v)); err != nil {
			return false, err
		}

		b, err := encode(v, false)
		if err != nil {
			return false, err
		}
		if now := s.indexes.of(questionOf(r.URL), b, s.clock.Now()); now != index || index == 0 || final {
			return true, r.answer(now, v)
		}
		account.Release()
		return false, nil
	})
}

// repeat calls respond at intervals until it has responded. When the wait ends, it makes a final
// call, which must respond.
func (s *Door) repeat(r *request, limit time.Duration, respond func(final bool) (responded bool, err error)) error {
	ctx, cancel := s.limited(r, limit)
	defer cancel()

	done, err := longpoll.Until(ctx, func(context.Context) (bool, longpoll.Wait, error) {
		if responded, err := respond(false); responded || err != nil {
			return true, nil, err
		}
		return false, longpoll.After(s.clock, composePause), nil
	})
	if !done {
		_, err = respond(true)
	}
	return err
}

// composePause is how often composed answers are made while somebody waits.
const composePause = time.Second

// questionOf names what a request asks, whatever it waits for.
func questionOf(u *url.URL) string {
	q := u.Query()
	for _, name := range []string{"index", "wait", "stale", "max_stale", "consistent", "cached", "pretty"} {
		q.Del(name)
	}
	return u.Path + "?" + q.Encode()
}

// indexes give composed answers a number that changes with them and never goes back on a node:
// the milliseconds of the change, and 20 bits of what it says. So two nodes with other answers
// have other numbers.
type indexes struct {
	mu    sync.Mutex
	known map[uint64]uint64 // by the hash of the question, which may be long
	floor uint64
}

// mostIndexes is how many questions are remembered.
const mostIndexes = 10_000

const hashBits = 20

func (x *indexes) of(question string, content []byte, now time.Time) uint64 {
	asked, hash := xxh3.HashString(question), xxh3.Hash(content)&(1<<hashBits-1)
	x.mu.Lock()
	defer x.mu.Unlock()
	old := x.known[asked]
	if old != 0 && old&(1<<hashBits-1) == hash {
		return old
	}

	index := uint64(now.UnixMilli())<<hashBits | hash
	if before := max(old, x.floor); index <= before {
		index = (before>>hashBits+1)<<hashBits | hash
	}
	if x.known == nil || len(x.known) >= mostIndexes {
		for _, i := range x.known {
			x.floor = max(x.floor, i)
		}
		x.known = map[uint64]uint64{}
	}
	x.known[asked] = index
	return index
}
