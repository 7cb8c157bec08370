// Package uplink attaches a cluster to a parent cluster, so that clusters form a tree.
//
// The parent creates a token with `nekoq host invite`, and `nekoq cluster attach TOKEN` in the child
// enrols it as one host of the parent. The child's leader holds the link; it dials out, subject to
// the [outgoing] rules. `nekoq cluster uplink` shows its state. `nekoq cluster detach` deletes the
// child's key, and `nekoq host remove` in the parent revokes it. Only commands and processor calls
// cross the link; apps, areas and users do not.
//
// # Commands
//
// A command with --deep goes to all of the child's hosts that have its labels, in parallel, and on to
// the child's own children. Host names, areas and batches apply in the first cluster only. Each level
// takes one second off the timeout. The command's key is the same for every leader of the child, so a
// new leader or connection follows the earlier command instead of executing it again.
//
// The child acts as its own user "parent", who needs write on command/NAME and on every selected host.
// That user does not exist at first, so commands are refused. While the child has authentication
// disabled, everything is allowed. The allow-list of each agent applies in both cases.
//
// Results come back nested, and the child is ok only if all of its hosts are. A child in which no host
// matches is ok with the code no_hosts. Nested results have the last 1 KiB of output; the whole output
// stays in the child. Beyond 512 KiB, output is dropped first, then successful hosts, then failed ones.
//
// # Loops and restores
//
// Each cluster learns the IDs of its ancestors, so attaching to itself, to a descendant or below the
// eighth level is rejected. That knowledge can lag, and an attached cluster brings its own subtree, so
// each command also carries the IDs that it has passed, and is refused with the code loop.
//
// A restore from a backup, or `nekoq cluster recover`, detaches the cluster and gives it a new ID:
// remove it from the parent and attach it again. Its own children must do the same if it has a new CA.
package uplink

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/enrol"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Commands runs commands on this cluster's hosts, with the permissions of the principal of ctx.
type Commands interface {
	Dispatch(ctx context.Context, r *api.DispatchRequest) (*api.Command, error)
	Cancel(ctx context.Context, r *api.CommandRequest) (*api.Command, error)
	Follow(ctx context.Context, r *api.CommandRequest) (operation.Source[api.Progress], error)
}

// Deps are what a Service is wired to. Every field is required.
type Deps struct {
	platform.Deps
	Commands Commands
	Keys     *seal.Keyring
	Dial     enrol.Dialer
	Version  string // of this node
}

// Service is one node's part in the link to the parent. It is safe for concurrent use.
type Service struct {
	Deps

	mu     sync.Mutex
	status linkStatus
}

// linkStatus is the leader's knowledge of the link of one enrolment.
type linkStatus struct {
	revision  uint64
	connected bool
	err       error
}

const (
	secretPurpose = "hosts/uplink"
	joinTimeout   = 20 * time.Second
	storeTimeout  = 30 * time.Second
)

// New returns the service. Call it before the replica starts.
func New(d Deps) *Service {
	s := &Service{Deps: d}
	d.Replica.OnLeader("hosts.uplink", s.lead)
	return s
}

// Operations returns the operations on the link.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Attach.Do(s.attach), api.Detach.Do(s.detach), api.GetUplink.Do(s.get)}
}

func (s *Service) attach(ctx context.Context, r *api.AttachRequest) (*api.Uplink, error) {
	result, err := replica.Submit(platform.AsNode(ctx), s.Replica, table.KindSetTreeID, record.Encode(&table.Seed{Text: rand.Text()}))
	if err != nil {
		return nil, err
	}
	row, err := record.Decode[table.Uplink](result.Data)
	if err != nil {
		return nil, err
	}
	if err := row.CheckDetached(); err != nil {
		return nil, err
	}

	// Encrypt first: once the parent has accepted the token, it is spent.
	secret := enrol.NewSecret()
	parent := table.Parent{Name: cmp.Or(r.Name, "cluster-"+row.ID[:8])}
	if parent.Secret, err = s.Keys.SealText(secretPurpose, secret, ""); err != nil {
		return nil, err
	}
	creds, err := s.join(ctx, r.Token, secret, api.EnrolRequest{
		HostRequest: api.HostRequest{Host: parent.Name},
		Hardware:    row.ID,
		Cluster:     true,
		Facts:       s.facts(),
	})
	if err != nil {
		return nil, err
	}

	parent.Connection = encodeConnection(creds)
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer stop()
	err = s.retry(ctx, func() error {
		return s.Submit(ctx, table.KindAttach, &parent)
	})
	if err != nil {
		return nil, errs.New(errs.FailedPrecond,
			"the parent has enrolled this cluster, but storing the key failed: %s; run `nekoq host remove %s` in the parent before you attach again",
			errs.From(err).Message, parent.Name).Wrap(err)
	}
	return s.describe(ctx, replica.Stale)
}

// join enrols this cluster with the parent.
func (s *Service) join(ctx context.Context, token, secret string, r api.EnrolRequest) (enrol.Credentials, error) {
	ctx, stop := context.WithTimeout(ctx, joinTimeout)
	defer stop()

	// The client would keep dialling an address that the outgoing rules forbid.
	ctx, forbid := context.WithCancelCause(ctx)
	defer forbid(nil)
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := s.Dial(ctx, address)
		if errs.Has(err, errs.Forbidden) {
			forbid(err)
		}
		return conn, err
	}

	creds, err := enrol.JoinThrough(ctx, dial, token, secret, r)
	if err == nil {
		return creds, nil
	}
	if cause := context.Cause(ctx); errs.Has(cause, errs.Forbidden) {
		err = cause
	}

	// The parent's other codes would make the caller's client log in again or try another node.
	code := errs.FailedPrecond
	if errs.Has(err, errs.InvalidArgument) || errs.Has(err, errs.AlreadyExists) {
		code = errs.CodeOf(err)
	}
	return creds, errs.New(code, "cannot attach: %s", errs.From(err).Message)
}

func (s *Service) facts() api.Facts { return api.Facts{AgentVersion: s.Version} }

func (s *Service) detach(ctx context.Context, _ *operation.Empty) (*operation.Empty, error) {
	_, err := replica.Submit(ctx, s.Replica, table.KindDetach, nil)
	return &operation.Empty{}, err
}

func (s *Service) get(ctx context.Context, r *api.UplinkRequest) (*api.Uplink, error) {
	if leader, _ := s.Replica.Leader(); r.Node == "" && leader != "" && !s.Replica.IsLeader() {
		return operation.CallNode(ctx, s.Nodes, leader, &api.GetUplink, &api.UplinkRequest{OnNode: operation.OnNode{Node: leader}})
	}
	return s.describe(ctx, replica.Linearizable)
}

func (s *Service) describe(ctx context.Context, c replica.Consistency) (*api.Uplink, error) {
	row, err := s.read(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case row.Restored:
		return &api.Uplink{
			State: api.UplinkRestored,
			ID:    row.ID,
			Error: "the cluster was restored from a backup; remove it from its parent and attach it again",
		}, nil
	case row.Parent == nil:
		return &api.Uplink{State: api.UplinkDetached, ID: row.ID}, nil
	}

	creds, err := decodeConnection(row.Parent)
	if err != nil {
		return nil, err
	}
	link := &api.Uplink{
		State: api.UplinkConnecting, ID: row.ID, Name: row.Parent.Name, Addresses: creds.Addresses,
		Ancestors: row.Parent.Ancestors, Attached: time.Unix(0, row.Parent.Attached).UTC(),
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !s.Replica.IsLeader():
		link.Error = "node " + s.Nodes.Self() + " is not the leader, which holds the link"
	case s.status.revision != row.Parent.Revision:
	case s.status.connected:
		link.State = api.UplinkConnected
	case s.status.err != nil:
		link.Error = errs.From(s.status.err).Message
	}
	return link, nil
}

func (s *Service) setStatus(status linkStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

func (s *Service) read(ctx context.Context, c replica.Consistency) (*table.Uplink, error) {
	return platform.Fetch(ctx, &s.Deps.Deps, c, func(view *state.View) (*table.Uplink, error) { return table.GetUplink(view) })
}

// encodeConnection encodes credentials without their secret.
func encodeConnection(creds enrol.Credentials) []byte {
	creds.Secret = ""
	encoded, _ := json.Marshal(creds) // strings only
	return encoded
}

func decodeConnection(p *table.Parent) (creds enrol.Credentials, err error) {
	if err := json.Unmarshal(p.Connection, &creds); err != nil {
		return creds, errs.Damaged("the link to the parent cluster", "%s", err)
	}
	return creds, nil
}

// Reseal yields the row with its secret encrypted again, if an older cluster key encrypted it.
func (s *Service) Reseal(v *state.View, yield func(t state.TableID, key, renewed []byte) bool) error {
	row, err := table.GetUplink(v)
	if err != nil || row.Parent == nil {
		return err
	}
	renewed, err := s.Keys.RenewText(secretPurpose, row.Parent.Secret)
	if err != nil || renewed == row.Parent.Secret {
		return err
	}

	row.Parent.Secret = renewed
	yield(table.Uplinks, table.UplinkKey, record.Encode(row))
	return nil
}

const retryPause = 200 * time.Millisecond

// retry repeats an idempotent call until it has a definite result or ctx ends.
func (s *Service) retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		transient := err != nil && (errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown) || errs.Has(err, errs.DeadlineExceeded))
		if !transient || !s.Sleep(ctx, retryPause) {
			return err
		}
	}
}
