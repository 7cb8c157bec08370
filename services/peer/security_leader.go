package peer

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
)

// securityAdmin serves, on the leader, the requests for join tokens and for changes of the CA or the cluster key.
// It proposes the first step of a change, and the reconciler the later ones.
type securityAdmin struct {
	env
	trust            *trust.Keeper
	roster           *roster
	cluster          *clusterClient
	health           *health
	plainConnections func() int
	wakeReconciler   func()

	mu clock.Mutex // serializes invitations and changes
}

// trustStatuses returns the certificate and key status of each member. An entry is nil if the member has
// not reported within dead_after. An absent read replica has no entry, unless the cluster is being secured.
func (sa *securityAdmin) trustStatuses(snap *table.Snapshot) map[string]*api.Standing {
	out := map[string]*api.Standing{}
	for _, id := range snap.Order {
		n := sa.health.get(id)
		switch {
		case id == sa.nodeID:
			out[id] = sa.trust.Standing(sa.plainConnections())
		case n.report != nil && sa.clock.Now().Sub(n.reportedAt) < sa.cfg.DeadAfter:
			out[id] = n.report.Trust
		case snap.Trust.Phase != table.Secure || !sa.health.isAbsentReplica(id):
			out[id] = nil
		}
	}
	return out
}

// inviteRequest and securityRequest add the caller to a request that is forwarded to the leader, which
// records it in the log entry.
type inviteRequest struct {
	api.InviteRequest
	By caller `json:"by"`
}

type securityRequest struct {
	api.SecurityRequest
	By caller `json:"by"`
}

// Values of api.SecurityRequest.Change.
const (
	changeSecure = "secure"
	changeCA     = "authority"
	changeKey    = "key"
)

// defaultOldCARetention is how long a replaced CA stays trusted by default, so that clients can learn of the new one.
const defaultOldCARetention = 30 * 24 * time.Hour

// Invite creates a single-use join token for a new node, and revokes any earlier token for that node.
func (s *Service) Invite(ctx context.Context, req api.InviteRequest) (api.Invitation, error) {
	out, _, err := onLeader(ctx, s.cluster, methodInvite, inviteRequest{req, callerOf(ctx)}, s.security.inviteAsLeader)
	return out, err
}

func (sa *securityAdmin) inviteAsLeader(ctx context.Context, req inviteRequest) (out api.Invitation, err error) {
	sa.mu.Lock()
	defer sa.mu.Unlock()
	snap, err := sa.cluster.linearizableMembers(ctx)
	if err != nil {
		return out, err
	}
	if snap.Trust.Phase != table.Secure {
		return out, errs.New(errs.FailedPrecond,
			"this cluster has no certificates and therefore no join tokens; secure it with `nekoq cluster secure`")
	}
	if trust.AwaitsSigning(snap.Trust) {
		return out, errs.New(errs.Conflict,
			"not all nodes have a certificate from the new CA, so a new node would not trust them; install those certificates first (`nekoq cluster ca show`)")
	}

	ttl := cmp.Or(time.Duration(req.TTL), trust.InvitationLife)
	if ttl < time.Minute || ttl > 30*24*time.Hour {
		return out, errs.Invalid("ttl", ttl, "1m to 720h")
	}
	req.ID = cmp.Or(req.ID, nextFreeID(snap))

	token, i, err := trust.NewInvitation(trust.TokenPin(snap.ClusterID, snap.Trust), req.ID, sa.time.Now().Add(ttl), sa.tokenAddresses(snap)...)
	if err != nil {
		return out, errs.New(errs.FailedPrecond, "%s", err)
	}
	i.Replica = req.Replica
	if err := sa.cluster.proposeAs(ctx, req.By, table.Invite(i)); err != nil {
		return out, err
	}
	return api.Invitation{ID: req.ID, Token: token, Replica: i.Replica, Expires: time.Unix(0, i.Expires).UTC()}, nil
}

// nextFreeID returns the first of n1, n2, … that no current, removed or invited node uses.
func nextFreeID(snap *table.Snapshot) string {
	invited := map[string]bool{}
	for _, i := range snap.Invitations {
		invited[i.Node] = true
	}
	for n := 1; ; n++ {
		id := "n" + strconv.Itoa(n)
		if _, member := snap.Members[id]; !member && !snap.RemovedID(id) && !invited[id] {
			return id
		}
	}
}

// tokenAddresses returns the addresses for a join token: those of up to three members, live ones first and no read replicas.
func (sa *securityAdmin) tokenAddresses(snap *table.Snapshot) (out []string) {
	for _, alive := range []bool{true, false} {
		for _, id := range snap.Order {
			if a := snap.Members[id].Address; sa.health.alive(id) == alive && a != "" && !sa.roster.isReplica(id) && len(out) < pki.MaxTokenAddresses {
				out = append(out, a)
			}
		}
	}
	return out
}

// ChangeSecurity starts securing an insecure cluster, or rotating the CA or the cluster key. The change
// proceeds in steps without downtime, and Security reports its progress.
func (s *Service) ChangeSecurity(ctx context.Context, req api.SecurityRequest) (api.Security, error) {
	out, _, err := onLeader(ctx, s.cluster, methodTrust, securityRequest{req, callerOf(ctx)}, s.security.changeAsLeader)
	return out, err
}

func (sa *securityAdmin) changeAsLeader(ctx context.Context, req securityRequest) (out api.Security, err error) {
	sa.mu.Lock()
	defer sa.mu.Unlock()
	for {
		out, err = sa.tryChange(ctx, req)
		if !errs.Has(err, errs.RevisionMismatch) {
			return out, err
		}

		// The reconciler may have advanced an earlier change concurrently.
		if !sleep.On(ctx, sa.clock, sa.cfg.RedialMin) {
			return out, err
		}
	}
}

// tryChange validates a change and proposes its first step.
func (sa *securityAdmin) tryChange(ctx context.Context, req securityRequest) (out api.Security, err error) {
	snap, err := sa.cluster.linearizableMembers(ctx)
	if err != nil {
		return out, err
	}
	next := snap.Trust
	secured := len(snap.Trust.Authorities) > 0
	_, _, waitingFor := trust.Next(snap.Trust, sa.trustStatuses(snap), sa.time.Now())

	switch {
	case req.Change != changeSecure && req.Change != changeCA && req.Change != changeKey:
		return out, errs.Invalid("change", req.Change, "secure, authority or key")
	case req.HasAuthority() && (req.Change != changeCA || req.SelfSigned):
		return out, errs.New(errs.InvalidArgument, "certificate and key are valid only for change authority, without self_signed")
	case req.KeepOld < 0:
		return out, errs.Invalid("keep_old", time.Duration(req.KeepOld), "0s or more")
	case req.Change == changeSecure && secured:
		return sa.status(snap), nil // already started; a retry succeeds like the first attempt
	case req.Change != changeSecure && !secured:
		return out, errs.New(errs.FailedPrecond, "this cluster has no certificates yet; secure it with `nekoq cluster secure`")
	case isChanging(snap.Trust, waitingFor):
		return out, errs.New(errs.Conflict, "another change of certificates or keys is in progress; it is waiting for %s", waitingFor)
	case req.ByHand && len(sa.status(snap).Nodes) < len(sa.trustStatuses(snap)):
		return out, errs.New(errs.FailedPrecond,
			"a node is down, or runs a version that does not support manual signing; start, upgrade or remove it (`nekoq cluster status`)")
	case req.Change == changeKey:
		if next.NextKey, err = sa.trust.NewKey(); err != nil {
			return out, err
		}
	default:
		if secured { // encrypt the new CA's key with the current cluster key, not an earlier one
			err = sa.trust.Follow(snap.ClusterID, snap.Trust)
		} else if next.Key = trust.SealingKey(sa.trust.Keys()); next.Key == "" {
			next.Key, err = sa.trust.NewKey()
		}
		if err != nil {
			return out, err
		}
		authority, pin, err := sa.trust.NextAuthority(snap.ClusterID, snap.Trust, &req.SecurityRequest)
		if err != nil {
			return out, err
		}
		if next.Authorities, err = trust.MakeRoom(snap.Trust, &req.SecurityRequest); err != nil {
			return out, err
		}

		next.Authorities = append(next.Authorities, authority)
		next.KeepOld = cmp.Or(time.Duration(req.KeepOld), defaultOldCARetention)
		if !secured {
			next.Signer = pin
			next.Phase = table.Both
		}
	}

	if err := sa.cluster.proposeAs(ctx, req.By, table.SetTrust(next)); err != nil {
		return out, err
	}
	sa.wakeReconciler()
	return sa.status(sa.roster.refresh()), nil
}

// isChanging reports whether a change of certificates or keys is in progress that must end before the next
// begins. waitingFor is the result of trust.Next.
func isChanging(t table.Trust, waitingFor string) bool {
	waitsForNodes := waitingFor != "" && !trust.AwaitsSigning(t)
	beingSecured := len(t.Authorities) > 0 && t.Phase != table.Secure
	rotatesKey := t.NextKey != ""
	return waitsForNodes || beingSecured || rotatesKey
}

// Security returns the cluster's CAs, certificates and invitations, and what a change in progress is waiting for.
func (s *Service) Security(ctx context.Context) (api.Security, error) {
	out, _, err := onLeader(ctx, s.cluster, methodTrustStatus, api.Done{}, s.security.statusAsLeader)
	return out, err
}

func (sa *securityAdmin) statusAsLeader(ctx context.Context, _ api.Done) (out api.Security, err error) {
	snap, err := sa.cluster.linearizableMembers(ctx)
	if err != nil {
		return out, err
	}
	return sa.status(snap), nil
}

// status builds the response of Security. It runs only on the leader, which knows the progress of
// the other nodes.
func (sa *securityAdmin) status(snap *table.Snapshot) api.Security {
	t := snap.Trust
	out := api.Security{
		ClusterID:   snap.ClusterID,
		Phase:       t.Phase.String(),
		Key:         t.Key,
		Authorities: []api.Authority{},
		Invitations: []api.Invitation{},
	}
	for _, a := range t.Authorities {
		out.Authorities = append(out.Authorities, trust.Shown(a, t.Signer))
	}

	trustStatuses := sa.trustStatuses(snap)
	_, _, out.WaitsFor = trust.Next(t, trustStatuses, sa.time.Now())
	for _, id := range snap.Order {
		if status := trustStatuses[id]; status != nil && !status.Until.IsZero() {
			out.Nodes = append(out.Nodes, api.NodeCertificate{
				ID:        id,
				Authority: status.Signer,
				Until:     status.Until,
				Behind:    status.Revision < t.Revision,
			})
		}
	}

	for _, i := range snap.Invitations {
		if i.Expires > sa.time.Now().UnixNano() {
			out.Invitations = append(out.Invitations, api.Invitation{
				ID: i.Node, Expires: time.Unix(0, i.Expires).UTC(), Used: !i.Used.IsZero(), Replica: i.Replica,
			})
		}
	}
	slices.SortFunc(out.Invitations, func(a, b api.Invitation) int { return strings.Compare(a.ID, b.ID) })
	return out
}
