package etcd

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/netip"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/api"
)

// authInView returns the users and roles in v.
func authInView(v *state.View) *accesstable.Directory {
	return v.Frozen(accesstable.IndexName).(*accesstable.Directory)
}

// localAuth returns the users and roles that this node has applied. They may be stale.
func (s *Door) localAuth() *accesstable.Directory {
	return s.deps.Replica.Current(accesstable.IndexName).(*accesstable.Directory)
}

// linearizableAuth returns the users and roles, including every change that completed before the call.
func (s *Door) linearizableAuth(ctx context.Context) (*accesstable.Directory, error) {
	users, err := replica.Read(ctx, s.deps.Replica, replica.Linearizable, authInView)
	return users, grpcError(ctx, err)
}

// access holds a caller's identity and permissions. It allows everything if authEnabled is false.
// Otherwise user is empty for an anonymous caller, and permissions is nil unless the user is valid.
type access struct {
	authEnabled  bool
	user         string
	credential   auth.Shown
	addr         netip.Addr
	permissions  *accesstable.Rights
	authRevision uint64 // the revision of the users and roles that were checked
	final        bool   // a denial is not retried with newer users and roles

	// listener and ctx are set for the final check only, so that the audit log records no denial that is
	// then retried.
	listener *Door
	ctx      context.Context
}

// resolveAccess identifies the caller, or fails if the node admits no requests. With authentication
// disabled it costs one local read. Otherwise final selects a linearizable read of users and roles, which
// sees every revocation that preceded the request.
func (s *Door) resolveAccess(ctx context.Context, final bool) (access, error) {
	if err := s.admitWork(ctx); err != nil {
		return access{}, err
	}
	users := s.localAuth()
	if !users.Enabled {
		return access{authRevision: users.Revision}, nil
	}

	if final {
		var err error
		if users, err = s.linearizableAuth(ctx); err != nil {
			return access{}, err
		}
	}
	acc, err := s.identify(ctx, users)
	if final {
		acc.markFinal(ctx, s)
	}
	return acc, err
}

// markFinal declares that a denial will not be retried, so that the audit log records it.
func (acc *access) markFinal(ctx context.Context, s *Door) {
	acc.final, acc.listener, acc.ctx = true, s, ctx
}

// retryIfAuthChanged reports whether a request that ended with *err should be retried. If so, it
// identifies the caller again with a linearizable read, and replaces *acc and *err with the result.
//
// There are two reasons to retry: the guard of a write found that users or roles changed before it was
// applied, or the request was denied by this node's copy of them, which may be stale.
func (s *Door) retryIfAuthChanged(ctx context.Context, acc *access, err *error) bool {
	switch {
	case *err == nil:
		return false
	case accesstable.Changed(*err):
	case !acc.authEnabled || acc.final || !isDenied(*err):
		return false
	}

	users, e := s.linearizableAuth(ctx)
	if e != nil {
		*err = e
		return false
	}
	*acc, *err = s.identify(ctx, users)
	acc.markFinal(ctx, s)
	return true
}

func isDenied(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCPermissionDenied) ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken)
}

// identify authenticates a request by its token or, if it has none, by its client certificate. A caller
// with neither is anonymous, and can use only the methods that require no permission.
func (s *Door) identify(ctx context.Context, users *accesstable.Directory) (access, error) {
	if !users.Enabled {
		return access{authRevision: users.Revision}, nil
	}

	addr := clientAddress(ctx)
	out := access{authEnabled: true, authRevision: users.Revision, addr: policy.AddressOf(addr)}
	token, found := tokenOf(ctx)
	if !found {
		if p := principalOf(ctx); p.Name != auth.Anonymous {
			out.user, out.credential = p.Name, p.Shown
			if permissions, ok := users.Again(p.Name, p.Shown, s.clock.Now()); ok && permissions.MayComeFrom(addr) {
				out.permissions = permissions
			}
		}
		return out, nil
	}

	u, credential, ok := s.identifyToken(ctx, users, token)
	if !ok || !u.MayComeFrom(addr) {
		return out, rpctypes.ErrGRPCInvalidAuthToken
	}
	out.user, out.credential, out.permissions = u.Name, credential, u
	return out, nil
}

// refreshed returns the same caller's access under newer users and roles. It ignores the credential's
// expiry and revision, because a stream may outlive the etcd login that opened it. checkToken ends the
// streams of other credentials.
func (acc access) refreshed(users *accesstable.Directory, now time.Time) access {
	out := access{authEnabled: users.Enabled, authRevision: users.Revision, user: acc.user, credential: acc.credential, addr: acc.addr}
	if acc.user == "" {
		return out
	}
	credential := acc.credential
	credential.Revision, credential.Until = math.MaxUint64, 0
	if permissions, ok := users.Again(acc.user, credential, now); ok &&
		(len(permissions.Networks) == 0 || permissions.MayComeFrom(acc.addr.String())) {
		out.permissions = permissions
	}
	return out
}

// requireUser rejects anonymous callers and users that are no longer valid, if authentication is enabled.
func (acc access) requireUser() error {
	switch {
	case !acc.authEnabled:
		return nil
	case acc.user == "":
		return rpctypes.ErrGRPCUserEmpty
	case acc.permissions == nil:
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// isRoot reports whether the caller is authenticated and has the root role.
func (acc access) isRoot() bool { return acc.permissions != nil && acc.permissions.Root }

func (acc access) requireRead(key, end []byte) error { return acc.requireOnKeys(auth.Read, key, end) }

func (acc access) requireOnKeys(action auth.Action, key, end []byte) error {
	err := acc.requireUser()
	if err == nil && acc.authEnabled && !acc.permissions.MayOnKeys(action, key, end, acc.addr) {
		err = rpctypes.ErrGRPCPermissionDenied
	}
	if err != nil {
		acc.auditDenial(api.OnKeys(action, api.Span{Key: key, End: end}))
	}
	return err
}

// question translates a permission into the terms of rules.
func (acc access) question(d auth.Demand) *accesstable.Question {
	kind, names := policy.Of(d.Resource)
	return &accesstable.Question{Action: d.Action, Kind: kind, Names: names, Door: "etcd", From: acc.addr}
}

// requireRoot rejects all callers but root, if authentication is enabled. It protects membership changes,
// user management and most maintenance methods.
func (acc access) requireRoot() error {
	err := acc.requireUser()
	if err == nil && acc.authEnabled && !acc.isRoot() {
		err = rpctypes.ErrGRPCPermissionDenied
	}
	if err != nil {
		acc.auditDenial(etcdPermission(auth.Admin, ""))
	}
	return err
}

// auditDenial records in the audit log that the permission d was denied, if this was the final check.
func (acc access) auditDenial(d auth.Demand) {
	if acc.listener == nil || acc.listener.deps.Witness == nil {
		return
	}
	p := *principalOf(acc.ctx)
	denial := errs.New(errs.Unauthenticated, "not authenticated")
	if acc.user != "" {
		p.Name, denial = acc.user, errs.New(errs.Forbidden, "permission denied")
	}
	acc.listener.deps.Witness.Note(p, d, denial)
}

func tokenOf(ctx context.Context) (token string, found bool) {
	for _, name := range [...]string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if v, ok := grpcserver.Header(ctx, name); ok {
			return strings.TrimPrefix(v, "Bearer "), true
		}
	}
	return "", false
}

// authorizerAllowsAll reports whether Deps.Auth allows everything at present, so that calls to it can be skipped.
func (s *Door) authorizerAllowsAll() bool {
	switch a := s.deps.Auth.(type) {
	case auth.AllowAll:
		return true
	case interface{ IsOff() bool }:
		return a.IsOff()
	}
	return false
}

// authorize checks the required permissions with Deps.Auth, the server-wide authorizer. That check is in
// addition to the etcd-style checks of the access type.
func (s *Door) authorize(ctx context.Context, user string, required ...auth.Demand) error {
	if s.authorizerAllowsAll() {
		return nil
	}
	p := *principalOf(ctx)
	p.Name = cmp.Or(user, p.Name)
	return grpcError(ctx, auth.Ask(auth.NewContext(ctx, p), s.deps.Auth, required))
}

// authorizeKeys is authorize for a key range. It avoids building the permission if the authorizer allows everything.
func (s *Door) authorizeKeys(ctx context.Context, user string, action auth.Action, key, end []byte) error {
	if s.authorizerAllowsAll() {
		return nil
	}
	return s.authorize(ctx, user, api.OnKeys(action, api.Span{Key: key, End: end}))
}

// etcdPermission returns a permission on a resource of the etcd API itself, such as its members or users.
func etcdPermission(action auth.Action, name string) auth.Demand {
	return auth.Demand{Action: action, Resource: auth.Resource{Service: "warehouse", Kind: "etcd", Name: name}}
}
