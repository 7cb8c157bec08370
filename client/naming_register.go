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
	// defaultHeartbeatInterval applies until a server has specified an interval.
	defaultHeartbeatInterval = 5 * time.Second
	// deregisterTimeout limits how long Client.Close waits to deregister the instances. If that fails, they expire.
	deregisterTimeout = 2 * time.Second
)

// registrar keeps all instances of a client registered, with a single heartbeat.
type registrar struct {
	c  *Client
	id string // identifies this client to the servers

	// sendLock is a cancelable mutex that is held while registering or deregistering. It prevents a
	// heartbeat from registering an instance again that was just deregistered.
	sendLock chan struct{}

	mu           sync.Mutex
	active       []*Registered            // in registration order
	deregistered map[instanceKey]struct{} // removed while heartbeats continue; see deregisterStale
	services     map[serviceKey]struct{}  // every service ever registered; see deregisterOrphans
	interval     time.Duration
	heartbeating bool
	closed       bool
	err          error // result of the last heartbeat
}

type instanceKey struct{ area, service, id string }

type serviceKey struct{ area, service string }

// Registered is an instance that this program keeps registered. It is safe for concurrent use.
type Registered struct {
	reg     *registrar
	desired Registration // guarded by reg.mu
	key     instanceKey
	client  string // the client ID under which the servers have the instance; "" if they have recorded none
	token   string // guarded by reg.mu
	closed  bool   // guarded by reg.mu
}

func newRegistrar(c *Client) *registrar {
	id := c.cfg.instanceName()
	id = fmt.Sprintf("%s-%d-%s", id[:min(len(id), api.MaxName-40)], os.Getpid(), rand.Text()[:16])
	return &registrar{
		c:            c,
		id:           id,
		sendLock:     make(chan struct{}, 1),
		deregistered: map[instanceKey]struct{}{},
		services:     map[serviceKey]struct{}{},
		interval:     defaultHeartbeatInterval,
	}
}

func (reg *registrar) firstService() string {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if len(reg.active) == 0 {
		return ""
	}
	return reg.active[0].key.service
}

func (reg *registrar) lockSend(ctx context.Context) error {
	select {
	case reg.sendLock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errs.From(ctx.Err())
	case <-reg.c.ctx.Done():
		return errClosed
	}
}

func (reg *registrar) unlockSend() { <-reg.sendLock }

// send registers instances, and returns their IDs and tokens. With the tokens of their earlier registrations, it leaves
// the instances that a successor has. The caller holds sendLock.
func (reg *registrar) send(ctx context.Context, instances []Registration, tokens ...string) ([]api.RegisteredInstance, error) {
	times := reg.c.cfg.Naming
	req := &api.RegisterRequest{
		Client: reg.id, Instances: instances, Tokens: tokens,
		Times: api.Times{UnhealthyAfter: operation.Duration(times.UnhealthyAfter), RemoveAfter: operation.Duration(times.RemoveAfter)},
	}
	resp, err := Call(ctx, reg.c, &api.Register, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Instances) != len(instances) {
		return nil, errs.New(errs.Internal, "the server registered %d of %d instances", len(resp.Instances), len(instances))
	}

	reg.mu.Lock()
	defer reg.mu.Unlock()
	if resp.Interval > 0 {
		reg.interval = time.Duration(resp.Interval)
	}
	return resp.Instances, nil
}

func (reg *registrar) register(ctx context.Context, desired Registration) (*Registered, error) {
	if err := reg.lockSend(ctx); err != nil {
		return nil, err
	}
	defer reg.unlockSend()

	resp, err := reg.send(ctx, []Registration{desired})
	if err != nil {
		reg.markDeregistered(keyOf(&desired)) // the instance may exist if only the response was lost
		return nil, err
	}

	// Keep the ID that the server chose, even if the instance's address changes later.
	desired.ID, desired.Area = resp[0].ID, resp[0].Area
	r := &Registered{reg: reg, desired: desired, key: keyOf(&desired), client: resp[0].Client, token: resp[0].Token}
	if desired.Persistent {
		return r, nil
	}
	return r, reg.track(r)
}

func keyOf(r *Registration) instanceKey {
	return instanceKey{cmp.Or(r.Area, "default"), r.Service, r.ID}
}

// markDeregistered records an instance that should not exist. That is needed only while heartbeats are
// sent; otherwise the instance expires.
func (reg *registrar) markDeregistered(key instanceKey) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	active := slices.ContainsFunc(reg.active, func(r *Registered) bool { return r.key == key })
	if reg.heartbeating && key.id != "" && !active {
		reg.deregistered[key] = struct{}{}
	}
}

// track adds r to the heartbeat, and starts the heartbeat loop if necessary.
func (reg *registrar) track(r *Registered) error {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if reg.closed {
		return errClosed // Close is already deregistering the instances
	}

	reg.active = slices.DeleteFunc(reg.active, func(other *Registered) bool { return other.key == r.key })
	reg.active = append(reg.active, r)
	delete(reg.deregistered, r.key)
	reg.services[serviceKey{r.key.area, r.key.service}] = struct{}{}
	if !reg.heartbeating {
		reg.heartbeating = reg.c.spawn(reg.heartbeatLoop)
	}
	return nil
}

// heartbeatLoop sends heartbeats while there are active instances. It retries sooner after a temporary failure,
// and while a successor has an instance, to take that back soon if the successor ends.
func (reg *registrar) heartbeatLoop() {
	for {
		reg.mu.Lock()
		pause := reg.interval
		if reg.err != nil && (errs.From(reg.err).Retryable() || errs.Has(reg.err, errs.Conflict)) {
			pause = min(pause, time.Second)
		}
		reg.mu.Unlock()

		if !sleep.For(reg.c.ctx, backoff.Jitter(pause)) || !reg.heartbeat() {
			return
		}
	}
}

// heartbeat sends one heartbeat. It registers the instances again if the server asks for that, and starts
// a cleanup if the server has more instances than the client. It returns false if there are no active
// instances.
func (reg *registrar) heartbeat() bool {
	reg.mu.Lock()
	var tokens []string
	for _, r := range reg.active {
		tokens = append(tokens, r.token)
	}
	reg.heartbeating = len(tokens) > 0
	timeout := max(reg.interval, time.Second)
	reg.mu.Unlock()
	if len(tokens) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(reg.c.ctx, timeout)
	defer cancel()
	resp, err := Call(ctx, reg.c, &api.Heartbeat, &api.HeartbeatRequest{Client: reg.id, Tokens: tokens})
	if errs.Has(err, errs.RegisterAgain) {
		err = reg.registerAgain(ctx)
	}
	reg.c.reportDenial(err)

	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.recordHeartbeat(err)
	if resp != nil && resp.Interval > 0 {
		reg.interval = time.Duration(resp.Interval)
	}
	if resp != nil && resp.Instances <= len(tokens) {
		clear(reg.deregistered)
	} else if resp != nil {
		reg.c.spawn(reg.deregisterStale)
	}
	return true
}

// recordHeartbeat stores the result of a heartbeat, and logs it if it has changed. A conflict means that
// another process has taken over an instance by registering the same ID. The caller holds mu.
func (reg *registrar) recordHeartbeat(err error) {
	log := reg.c.cfg.Logger
	switch {
	case errs.CodeOf(err) == errs.CodeOf(reg.err) || reg.c.ctx.Err() != nil:
	case err == nil:
		log.Info("heartbeats for the registered instances have resumed")
	default:
		log.Warn("heartbeats for the registered instances are failing", "error", err)
	}
	reg.err = err
}

// registerAgain sends all registrations to a server that does not have them.
func (reg *registrar) registerAgain(ctx context.Context) error {
	if err := reg.lockSend(ctx); err != nil {
		return err
	}
	defer reg.unlockSend()

	reg.mu.Lock()
	active := slices.Clone(reg.active)
	wanted := make([]Registration, len(active))
	tokens := make([]string, len(active))
	for i, r := range active {
		wanted[i] = r.desired
		tokens[i] = r.token
	}
	reg.mu.Unlock()

	for batch := range slices.Chunk(active, maxRegisterBatch) {
		resp, err := reg.send(ctx, wanted[:len(batch)], tokens[:len(batch)]...)
		if err != nil {
			return err
		}
		wanted = wanted[len(batch):]
		tokens = tokens[len(batch):]
		reg.mu.Lock()
		for i, r := range batch {
			r.token = resp[i].Token
		}
		reg.mu.Unlock()
	}
	return nil
}

// maxRegisterBatch is the maximum number of instances in one request.
const maxRegisterBatch = 1000

// deregisterStale removes instances that still exist although they were deregistered. This happens when a
// registration that got no response reaches a server late.
func (reg *registrar) deregisterStale() {
	ctx, cancel := context.WithTimeout(reg.c.ctx, reg.c.cfg.Timeout)
	defer cancel()
	if reg.lockSend(ctx) != nil {
		return
	}
	defer reg.unlockSend()

	reg.mu.Lock()
	keys := slices.Collect(maps.Keys(reg.deregistered))
	reg.mu.Unlock()
	for _, key := range keys {
		if reg.deregister(ctx, reg.id, key) != nil {
			return // the next heartbeat triggers a retry
		}
	}
	reg.deregisterOrphans(ctx)
}

// deregisterOrphans deregisters the instances that are listed as this client's but are not active. They
// remain if a node confirms a deregistration and dies before it has told its peers, and the client's
// heartbeats would keep them alive. The caller holds sendLock. After an error, the next heartbeat tries
// again.
func (reg *registrar) deregisterOrphans(ctx context.Context) {
	reg.mu.Lock()
	services := slices.Collect(maps.Keys(reg.services))
	active := map[instanceKey]bool{}
	for _, r := range reg.active {
		active[instanceKey{r.key.area, strings.ToLower(r.key.service), r.key.id}] = true
	}
	reg.mu.Unlock()

	for _, s := range services {
		list, err := Call(ctx, reg.c, &api.Query, &api.QueryRequest{
			Service: s.service,
			Filter:  api.Filter{Area: s.area, Exact: true, Disabled: true},
		})
		if err != nil {
			continue
		}
		for _, instance := range list.Instances {
			if key := (instanceKey{s.area, strings.ToLower(s.service), instance.ID}); instance.Client == reg.id && !active[key] {
				_ = reg.deregister(ctx, reg.id, key)
			}
		}
	}
}

// deregister removes an instance, unless another client than the given one has registered it since.
func (reg *registrar) deregister(ctx context.Context, client string, key instanceKey) error {
	req := &api.DeregisterRequest{Area: key.area, Service: key.service, ID: key.id, Client: client}
	_, err := Call(ctx, reg.c, &api.Deregister, req)
	return err
}

// deregisterAll deregisters all active instances when the client closes.
func (reg *registrar) deregisterAll() {
	reg.mu.Lock()
	needed := len(reg.active) > 0 && !reg.closed
	reg.closed, reg.active = true, nil
	reg.mu.Unlock()
	if !needed {
		return
	}

	ctx, cancel := context.WithTimeout(reg.c.ctx, deregisterTimeout)
	defer cancel()
	if reg.lockSend(ctx) != nil {
		return
	}
	defer reg.unlockSend()
	if _, err := Call(ctx, reg.c, &api.DeregisterClient, &api.DeregisterClientRequest{Client: reg.id}); err != nil {
		reg.c.cfg.Logger.Warn("cannot deregister the instances; they will expire automatically", "error", err)
	}
}

// ID returns the instance's ID. The server chooses one if the registration has none.
func (r *Registered) ID() string { return r.key.id }

// Err returns the error of the last heartbeat, or nil. While heartbeats fail, the instance may not be listed.
func (r *Registered) Err() error {
	r.reg.mu.Lock()
	defer r.reg.mu.Unlock()
	return r.reg.err
}

// hasLocalSuccessor reports whether the same client has registered the instance again, with another handle.
func (r *Registered) hasLocalSuccessor() bool {
	r.reg.mu.Lock()
	defer r.reg.mu.Unlock()
	return slices.ContainsFunc(r.reg.active, func(other *Registered) bool { return other != r && other.key == r.key })
}

// confirm sends a heartbeat for an ephemeral instance. It returns a conflict if the instance was registered again since
// it got the token, and register_again if the node does not know the token.
func (r *Registered) confirm(ctx context.Context, token string) error {
	if r.hasLocalSuccessor() {
		return errs.New(errs.Conflict, "instance %s was registered again; use the handle of the later registration", r.key.id)
	}
	_, err := Call(ctx, r.reg.c, &api.Heartbeat, &api.HeartbeatRequest{Client: r.reg.id, Tokens: []string{token}})
	return err
}

// Update changes the instance's registration, such as its weight or tags. It fails with the code conflict if another
// process has since registered the instance.
func (r *Registered) Update(ctx context.Context, change func(*InstanceSpec)) error {
	if err := r.reg.lockSend(ctx); err != nil {
		return err
	}
	defer r.reg.unlockSend()

	r.reg.mu.Lock()
	next, token, closed := r.desired, r.token, r.closed
	r.reg.mu.Unlock()
	if closed {
		return errs.New(errs.Canceled, "instance %s is deregistered", r.key.id)
	}

	lost := false
	if !next.Persistent {
		err := r.confirm(ctx, token)
		lost = errs.Has(err, errs.RegisterAgain)
		if err != nil && !lost {
			return err
		}
	}
	var tokens []string
	if lost || (next.Persistent && r.client != "") {
		tokens = []string{token}
	}

	change(&next.InstanceSpec)
	next.ID = r.key.id
	resp, err := r.reg.send(ctx, []Registration{next}, tokens...)
	if err != nil {
		return err
	}
	if lost { // only a heartbeat shows whether the node has left the instance to a successor
		if err := r.confirm(ctx, resp[0].Token); errs.Has(err, errs.Conflict) {
			return err
		}
	}

	r.reg.mu.Lock()
	defer r.reg.mu.Unlock()
	r.desired, r.token = next, resp[0].Token
	return nil
}

// Report sends the status of a TTL health check: "passing", "warning" or "critical". check is the check's
// name, and may be empty if there is only one. It fails with the code conflict if another process has since
// registered the instance.
func (r *Registered) Report(ctx context.Context, check, status, output string) error {
	req := &api.ReportRequest{
		Service: r.key.service, Area: r.key.area, ID: r.key.id, Check: check, Status: status, Output: output, Client: r.client,
	}
	_, err := Call(ctx, r.reg.c, &api.Report, req)
	return err
}

// Close deregisters the instance, unless a successor has registered it since. Its heartbeats stop even if no
// server responds.
func (r *Registered) Close(ctx context.Context) error {
	reg := r.reg
	reg.mu.Lock()
	r.closed = true
	reg.active = slices.DeleteFunc(reg.active, func(other *Registered) bool { return other == r })
	reg.mu.Unlock()
	reg.markDeregistered(r.key)

	if err := reg.lockSend(ctx); err != nil {
		return err
	}
	defer reg.unlockSend()
	if r.hasLocalSuccessor() {
		return nil
	}
	return reg.deregister(ctx, r.client, r.key)
}
