package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const (
	// firstBeat is how often heartbeats are sent before a server has said so.
	firstBeat = 5 * time.Second
	// withdrawWithin bounds how long Close of a client waits until its instances are withdrawn.
	// Without an answer they end by themselves.
	withdrawWithin = 2 * time.Second
)

// registrar keeps what a client has registered, with one heartbeat for all of it.
type registrar struct {
	c  *Client
	id string // of this client, as servers know it

	// turn is held while registrations are sent or taken back, so that none that was taken back is
	// sent again by a heartbeat that had found it missing.
	turn chan struct{}

	mu       sync.Mutex
	kept     []*Registered            // in the order of their registration
	ended    map[instanceKey]struct{} // taken back while heartbeats go on; see endAgain
	services map[serviceKey]struct{}  // in which it has had instances; see deregisterOrphans
	interval time.Duration
	beating  bool
	closed   bool
	err      error // of the last heartbeat
}

type instanceKey struct{ area, service, id string }

type serviceKey struct{ area, service string }

// Registered is an instance that this program keeps registered. It is safe for concurrent use.
type Registered struct {
	g     *registrar
	want  Registration // g.mu
	key   instanceKey
	token string // g.mu
	ended bool   // g.mu
}

func newRegistrar(c *Client) *registrar {
	id := c.cfg.instance()
	id = fmt.Sprintf("%s-%d-%s", id[:min(len(id), api.MaxName-40)], os.Getpid(), rand.Text()[:16])
	return &registrar{c: c, id: id, turn: make(chan struct{}, 1), ended: map[instanceKey]struct{}{}, services: map[serviceKey]struct{}{}, interval: firstBeat}
}

func (g *registrar) firstService() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.kept) == 0 {
		return ""
	}
	return g.kept[0].key.service
}

func (g *registrar) takeTurn(ctx context.Context) error {
	select {
	case g.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-g.c.ctx.Done():
		return errClosed
	}
}

func (g *registrar) endTurn() { <-g.turn }

// send registers instances, and gives what the server calls them.
func (g *registrar) send(ctx context.Context, all []Registration) ([]api.RegisteredInstance, error) {
	times, id := g.c.cfg.Naming, g.id
	if all[0].Persistent {
		id = "" // it does not end with this client
	}
	answer, err := Call(ctx, g.c, &api.Register, &api.RegisterRequest{
		Client: id, Instances: all,
		Times: api.Times{UnhealthyAfter: operation.Duration(times.UnhealthyAfter), RemoveAfter: operation.Duration(times.RemoveAfter)},
	})
	if err != nil {
		return nil, err
	}
	if len(answer.Instances) != len(all) {
		return nil, errs.New(errs.Internal, "the server registered %d of %d instances", len(answer.Instances), len(all))
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if answer.Interval > 0 {
		g.interval = time.Duration(answer.Interval)
	}
	return answer.Instances, nil
}

func (g *registrar) register(ctx context.Context, want Registration) (*Registered, error) {
	if err := g.takeTurn(ctx); err != nil {
		return nil, err
	}
	defer g.endTurn()

	answer, err := g.send(ctx, []Registration{want})
	if err != nil {
		g.noteEnded(keyOf(&want)) // its answer may have been lost, and the instance be there
		return nil, err
	}

	// From now on the instance has the id that the server chose, whatever its address becomes.
	want.ID, want.Area = answer[0].ID, answer[0].Area
	r := &Registered{g: g, want: want, key: keyOf(&want), token: answer[0].Token}
	if want.Persistent {
		return r, nil
	}
	return r, g.keep(r)
}

func keyOf(r *Registration) instanceKey {
	return instanceKey{cmp.Or(r.Area, "default"), r.Service, r.ID}
}

// noteEnded remembers an instance that is not to be there. Without heartbeats it ends by itself.
func (g *registrar) noteEnded(key instanceKey) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.beating && key.id != "" {
		g.ended[key] = struct{}{}
	}
}

// keep has the heartbeats keep r alive.
func (g *registrar) keep(r *Registered) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return errClosed // and its end is under way
	}

	g.kept = slices.DeleteFunc(g.kept, func(other *Registered) bool { return other.key == r.key })
	g.kept = append(g.kept, r)
	delete(g.ended, r.key)
	g.services[serviceKey{r.key.area, r.key.service}] = struct{}{}
	if !g.beating {
		g.beating = g.c.spawn(g.beat)
	}
	return nil
}

// beat sends heartbeats while there is something to keep alive. After one that failed the next
// comes sooner.
func (g *registrar) beat() {
	for {
		g.mu.Lock()
		pause := g.interval
		if g.err != nil && errs.From(g.err).Retryable() {
			pause = min(pause, time.Second)
		}
		g.mu.Unlock()

		if !sleep.For(g.c.ctx, backoff.Jitter(pause)) || !g.beatOnce() {
			return
		}
	}
}

// beatOnce sends a heartbeat, and registers anew if the server says so. It gives false when there
// is nothing left to keep.
func (g *registrar) beatOnce() bool {
	g.mu.Lock()
	var tokens []string
	for _, r := range g.kept {
		tokens = append(tokens, r.token)
	}
	g.beating = len(tokens) > 0
	wait := max(g.interval, time.Second)
	g.mu.Unlock()
	if len(tokens) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(g.c.ctx, wait)
	defer cancel()
	answer, err := Call(ctx, g.c, &api.Heartbeat, &api.HeartbeatRequest{Client: g.id, Tokens: tokens})
	if errs.Has(err, errs.RegisterAgain) {
		err = g.registerAgain(ctx)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	g.note(err)
	if answer != nil && answer.Interval > 0 {
		g.interval = time.Duration(answer.Interval)
	}
	if answer != nil && answer.Instances <= len(tokens) {
		clear(g.ended)
	} else if answer != nil {
		g.c.spawn(g.endAgain)
	}
	return true
}

// note keeps what came of a heartbeat, and tells when it is news. A conflict is another process that
// has registered an instance under the same id: it has it now.
func (g *registrar) note(err error) {
	log := g.c.cfg.Logger
	switch {
	case errs.CodeOf(err) == errs.CodeOf(g.err) || g.c.ctx.Err() != nil:
	case err == nil:
		log.Info("heartbeats for the registered instances have resumed")
	default:
		log.Warn("heartbeats for the registered instances are failing", "error", err)
	}
	g.err = err
}

// registerAgain sends all registrations to a server that does not have them.
func (g *registrar) registerAgain(ctx context.Context) error {
	if err := g.takeTurn(ctx); err != nil {
		return err
	}
	defer g.endTurn()

	g.mu.Lock()
	kept := slices.Clone(g.kept)
	wanted := make([]Registration, len(kept))
	for i, r := range kept {
		wanted[i] = r.want
	}
	g.mu.Unlock()

	for part := range slices.Chunk(kept, mostRegistered) {
		answer, err := g.send(ctx, wanted[:len(part)])
		if err != nil {
			return err
		}
		wanted = wanted[len(part):]
		g.mu.Lock()
		for i, r := range part {
			r.token = answer[i].Token
		}
		g.mu.Unlock()
	}
	return nil
}

// mostRegistered is how many instances go with one request.
const mostRegistered = 1000

// endAgain takes back what was deregistered and is there all the same: a registration whose answer
// was lost can arrive late.
func (g *registrar) endAgain() {
	ctx, cancel := context.WithTimeout(g.c.ctx, g.c.cfg.Timeout)
	defer cancel()
	if g.takeTurn(ctx) != nil {
		return
	}
	defer g.endTurn()

	g.mu.Lock()
	ended := slices.Collect(maps.Keys(g.ended))
	g.mu.Unlock()
	for _, key := range ended {
		if g.deregister(ctx, key) != nil {
			return // the next heartbeat finds it again
		}
	}
	g.deregisterOrphans(ctx)
}

// deregisterOrphans deregisters the instances that are listed as this client's, but that it does not keep.
// They remain if a node confirms a deregistration and dies before it has told its peers, and the client's
// heartbeats would keep them alive. The caller has the turn. After an error, the next heartbeat tries again.
func (g *registrar) deregisterOrphans(ctx context.Context) {
	g.mu.Lock()
	services := slices.Collect(maps.Keys(g.services))
	kept := map[instanceKey]bool{}
	for _, r := range g.kept {
		kept[instanceKey{r.key.area, strings.ToLower(r.key.service), r.key.id}] = true
	}
	g.mu.Unlock()

	for _, s := range services {
		list, err := Call(ctx, g.c, &api.Query, &api.QueryRequest{Service: s.service, Filter: api.Filter{Area: s.area, Exact: true, Disabled: true}})
		if err != nil {
			continue
		}
		for _, instance := range list.Instances {
			if key := (instanceKey{s.area, strings.ToLower(s.service), instance.ID}); instance.Client == g.id && !kept[key] {
				_ = g.deregister(ctx, key)
			}
		}
	}
}

func (g *registrar) deregister(ctx context.Context, key instanceKey) error {
	_, err := Call(ctx, g.c, &api.Deregister, &api.DeregisterRequest{Area: key.area, Service: key.service, ID: key.id})
	return err
}

// withdraw takes all back when the client closes.
func (g *registrar) withdraw() {
	g.mu.Lock()
	wanted := len(g.kept) > 0 && !g.closed
	g.closed, g.kept = true, nil
	g.mu.Unlock()
	if !wanted {
		return
	}

	ctx, cancel := context.WithTimeout(g.c.ctx, withdrawWithin)
	defer cancel()
	if g.takeTurn(ctx) != nil {
		return
	}
	defer g.endTurn()
	if _, err := Call(ctx, g.c, &api.DeregisterClient, &api.DeregisterClientRequest{Client: g.id}); err != nil {
		g.c.cfg.Logger.Warn("cannot deregister the instances; they will expire automatically", "error", err)
	}
}

// ID gives the instance's id, which the server has chosen if the registration named none.
func (r *Registered) ID() string { return r.key.id }

// Err tells why the instance may not be listed: the heartbeats fail at present. It is nil when all
// is well.
func (r *Registered) Err() error {
	r.g.mu.Lock()
	defer r.g.mu.Unlock()
	return r.g.err
}

// Update registers the instance with something changed, such as its weight or tags.
func (r *Registered) Update(ctx context.Context, change func(*InstanceSpec)) error {
	if err := r.g.takeTurn(ctx); err != nil {
		return err
	}
	defer r.g.endTurn()

	r.g.mu.Lock()
	next, ended := r.want, r.ended
	r.g.mu.Unlock()
	if ended {
		return errs.New(errs.Canceled, "instance %s is deregistered", r.key.id)
	}
	change(&next.InstanceSpec)
	next.ID = r.key.id
	answer, err := r.g.send(ctx, []Registration{next})
	if err != nil {
		return err
	}

	r.g.mu.Lock()
	defer r.g.mu.Unlock()
	r.want, r.token = next, answer[0].Token
	return nil
}

// Report gives the result of a check of the type ttl: passing, warning or critical. check is its
// name, "" where there is one.
func (r *Registered) Report(ctx context.Context, check, status, output string) error {
	_, err := Call(ctx, r.g.c, &api.Report, &api.ReportRequest{
		Service: r.key.service, Area: r.key.area, ID: r.key.id, Check: check, Status: status, Output: output,
	})
	return err
}

// Close deregisters the instance. Even if no server answers it is not kept alive any more.
func (r *Registered) Close(ctx context.Context) error {
	g := r.g
	g.mu.Lock()
	r.ended = true
	g.kept = slices.DeleteFunc(g.kept, func(other *Registered) bool { return other == r })
	g.mu.Unlock()
	g.noteEnded(r.key)

	if err := g.takeTurn(ctx); err != nil {
		return err
	}
	defer g.endTurn()
	return g.deregister(ctx, r.key)
}
