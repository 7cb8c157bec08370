package peer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
	"nekoq/services/peer/trust"
	"nekoq/services/pki"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// leadTrust takes what concerns certificates and keys a step further: the first start of a secure
// cluster, and changes that go on.
func (d *reconciler) leadTrust(ctx context.Context, snap *table.Snapshot) error {
	if !d.trustInitialized {
		if err := d.beginTrust(ctx, snap); err != nil {
			return err
		}
		d.trustInitialized = true
		snap = d.refresh()
	}

	next, changed, _ := trust.Next(snap.Trust, d.standings(snap), d.clock.Now())
	if t := snap.Trust; !changed && len(t.Authorities) > 0 && t.NextKey == "" && trust.SealingKey(d.trust.Keys()) == t.Key {
		var err error
		if next, changed, err = d.trust.Reseal(snap.ClusterID, t); err != nil {
			return err
		}
	}
	if first := snap.Trust.First; !changed && first > 0 && d.voters() >= int(first) {
		next, changed = snap.Trust, true
		next.First = 0
	}
	if !changed {
		return nil
	}

	d.log.Info("the change of certificates or keys advanced to its next step", "phase", next.Phase.String(), "authorities", len(next.Authorities), "signer", next.Signer.String()[:16])
	if err := d.propose(ctx, table.SetTrust(next)); err != nil {
		return err
	}
	d.refresh()
	return nil
}

// beginTrust brings what the founder of the cluster has written into the state. Each part may be there
// from an attempt before.
func (d *reconciler) beginTrust(ctx context.Context, snap *table.Snapshot) error {
	first, err := d.trust.FirstStart()
	if first == nil || err != nil {
		return err
	}

	for _, b := range first.Invitations {
		i, err := record.Decode[table.Invitation](b)
		if err != nil {
			return err
		}
		if _, known := snap.Invitations[i.ID]; known || i.Expires <= d.clock.Now().UnixNano() {
			continue
		}
		if err := d.propose(ctx, table.Invite(i)); err != nil {
			return err
		}
	}

	// This opens the cluster to joining nodes, so their invitations must be there by now.
	if len(snap.Trust.Authorities) == 0 {
		if err := d.propose(ctx, table.SetTrust(d.trust.Trust())); err != nil {
			return err
		}
	}

	if d.deps.FirstStart != nil {
		if err := d.deps.FirstStart(ctx, first); err != nil {
			return fmt.Errorf("creating user root for the new cluster: %w", err)
		}
	}

	return d.trust.EndFirstStart()
}

// standings are what the members say of themselves; nil for who has said nothing lately.
func (s *Service) standings(snap *table.Snapshot) map[string]*api.Standing {
	out := map[string]*api.Standing{}
	for _, id := range snap.Order {
		n := s.health.get(id)
		switch {
		case id == s.nodeID:
			out[id] = s.trust.Standing(s.plainConnections())
		case n.report != nil && s.clock.Now().Sub(n.reportedAt) < s.cfg.DeadAfter:
			out[id] = n.report.Trust
		default:
			out[id] = nil
		}
	}
	return out
}

func (s *Service) voters() (n int) {
	for _, srv := range s.at.Raft.Servers() {
		if srv.Voter {
			n++
		}
	}
	return n
}

// hasTurn tells whether a node that has caught up gets its vote now.
func (d *reconciler) hasTurn(ctx context.Context) bool {
	first := int(d.look().Trust.First)
	if first == 0 {
		return true
	}
	ready := 0
	for _, srv := range d.at.Raft.Servers() {
		if !srv.Voter && d.staysCaughtUp(ctx, srv.ID) {
			ready++
		}
	}
	return mayVote(first, d.voters(), ready)
}

// mayVote: two voters are worse than one, and four than three. So until a new cluster has as many as it
// is to begin with, nodes that are ready get their votes in pairs. It is pure.
func mayVote(first, voters, ready int) bool {
	if voters+ready >= first {
		return true
	}
	most := voters + ready
	if most%2 == 0 {
		most--
	}
	return voters < most
}

// admitByToken takes in a node that shows a join token, through the leader.
func (s *Service) admitByToken(ctx context.Context, a *trust.Ask) (*trust.Grant, error) {
	if s.at.Replica == nil || !s.formed.Load() {
		return nil, errs.New(errs.Unavailable, "node %s is not part of a cluster yet", s.nodeID)
	}
	out, _, err := onLeader(ctx, s, methodAdmit, *a, s.admitInvited)
	if err != nil {
		return nil, err
	}
	return &out, nil
}

func (s *Service) admitInvited(ctx context.Context, a trust.Ask) (out trust.Grant, err error) {
	snap, err := s.newestMembers(ctx)
	if err != nil {
		return out, err
	}
	if snap.Trust.Phase != table.Secure {
		return out, errs.New(errs.Unavailable, "the cluster is still being secured and admits no nodes until that is complete")
	}

	// What strangers say must not get into the log, so the leader judges it before.
	var id [8]byte
	copy(id[:], a.Invitation)
	invitation := snap.Invitations[id]
	m, err := a.Member(invitation.Node)
	if err != nil {
		return out, err
	}
	secret := pki.Pin(sha256.Sum256(a.Secret))
	if err := invitation.Check(secret, m.Key, s.clock.Now().UnixNano()); err != nil {
		return out, err
	}
	if err := checkAddress("cluster.advertise", a.Address, false); err != nil {
		return out, err
	}

	cmd := table.Admit(id, secret, m)
	cmd.Actor = "peer:" + m.ID
	res, err := s.at.Replica.Propose(ctx, cmd)
	if err != nil {
		return out, s.explainJoinError(err, m)
	}
	if out.Joined, err = table.DecodeJoined(res.Data); err != nil {
		return out, err
	}

	s.wakeReconciler()
	snap = s.refresh()
	out.ClusterID, out.Node, out.Trust, out.Keys = snap.ClusterID, m.ID, record.Encode(&snap.Trust), s.trust.KeyLines()
	for _, id := range snap.Order {
		o := snap.Members[id]
		out.Members = append(out.Members, trust.Known{ID: o.ID, Incarnation: o.Incarnation.String(), Address: o.Address})
	}
	s.log.Info("a node was admitted to the cluster", "node", m.ID, "address", m.Address)
	return out, nil
}

// newestMembers is the member table after every change that ended before the call; on the leader only.
func (s *Service) newestMembers(ctx context.Context) (*table.Snapshot, error) {
	if err := s.leads(); err != nil {
		return nil, err
	}
	view, _, err := s.at.Replica.View(ctx, replica.Linearizable)
	if err != nil {
		return nil, err
	}
	view.Release()
	return s.refresh(), nil
}

// inviteOrder and securityOrder carry to the leader who asked, for the log entry.
type inviteOrder struct {
	api.InviteRequest
	By caller `json:"by"`
}

type securityOrder struct {
	api.SecurityRequest
	By caller `json:"by"`
}

// The changes of a SecurityRequest.
const (
	secureCluster = "secure"
	newAuthority  = "authority"
	newKey        = "key"
)

// keepOldAuthority is for how long clients have time to learn of another authority.
const keepOldAuthority = 30 * 24 * time.Hour

// Invite makes a join token for a new node, which works once. An earlier one for the same node ends.
func (s *Service) Invite(ctx context.Context, r api.InviteRequest) (api.Invitation, error) {
	out, _, err := onLeader(ctx, s, methodInvite, inviteOrder{r, callerOf(ctx)}, s.inviteHere)
	return out, err
}

func (s *Service) inviteHere(ctx context.Context, r inviteOrder) (out api.Invitation, err error) {
	s.inviting.Lock()
	defer s.inviting.Unlock()
	snap, err := s.newestMembers(ctx)
	if err != nil {
		return out, err
	}
	if snap.Trust.Phase != table.Secure {
		return out, errs.New(errs.FailedPrecond, "this cluster has no certificates and therefore no join tokens; secure it with `nekoq cluster secure`")
	}
	if trust.AwaitsSigning(snap.Trust) {
		return out, errs.New(errs.Conflict, "not all nodes have a certificate from the new CA, so a new node would not trust them; install those certificates first (`nekoq cluster ca show`)")
	}

	life := time.Duration(r.TTL)
	if life == 0 {
		life = trust.InvitationLife
	}
	if life < time.Minute || life > 30*24*time.Hour {
		return out, errs.Invalid("ttl", life, "1m to 720h")
	}
	if r.ID == "" {
		r.ID = freeID(snap)
	}

	token, i, err := trust.NewInvitation(trust.TokenPin(snap.ClusterID, snap.Trust), r.ID, s.clock.Now().Add(life), s.reachable(snap)...)
	if err != nil {
		return out, errs.New(errs.FailedPrecond, "%s", err)
	}
	cmd := table.Invite(i)
	r.By.attribute(&cmd)
	if _, err := s.at.Replica.Propose(replica.Essential(ctx), cmd); err != nil {
		return out, err
	}
	return api.Invitation{ID: r.ID, Token: token, Expires: time.Unix(0, i.Expires).UTC()}, nil
}

// freeID is the next of n1, n2, … that no node has, had, or is invited by.
func freeID(snap *table.Snapshot) string {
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

// reachable are the addresses of up to three members, those that live first.
func (s *Service) reachable(snap *table.Snapshot) (out []string) {
	for _, alive := range []bool{true, false} {
		for _, id := range snap.Order {
			if a := snap.Members[id].Address; s.alive(id) == alive && a != "" && len(out) < pki.MaxTokenAddresses {
				out = append(out, a)
			}
		}
	}
	return out
}

// ChangeSecurity begins to give an insecure cluster certificates, or the cluster another authority or
// key. It goes on step by step and without a stop; Security tells how far it is.
func (s *Service) ChangeSecurity(ctx context.Context, r api.SecurityRequest) (api.Security, error) {
	out, _, err := onLeader(ctx, s, methodTrust, securityOrder{r, callerOf(ctx)}, s.changeTrustHere)
	return out, err
}

func (s *Service) changeTrustHere(ctx context.Context, o securityOrder) (out api.Security, err error) {
	s.inviting.Lock()
	defer s.inviting.Unlock()
	for {
		// The leader's own loop may have taken a step of an earlier change in the same moment.
		if out, err = s.tryChange(ctx, o); !errs.Has(err, errs.RevisionMismatch) || !sleep.On(ctx, s.clock, s.cfg.RedialMin) {
			return out, err
		}
	}
}

func (s *Service) tryChange(ctx context.Context, o securityOrder) (out api.Security, err error) {
	snap, err := s.newestMembers(ctx)
	if err != nil {
		return out, err
	}
	next, secured := snap.Trust, len(snap.Trust.Authorities) > 0
	_, _, waits := trust.Next(snap.Trust, s.standings(snap), s.clock.Now())

	switch {
	case o.Change != secureCluster && o.Change != newAuthority && o.Change != newKey:
		return out, errs.Invalid("change", o.Change, "secure, authority or key")
	case o.HasAuthority() && (o.Change != newAuthority || o.SelfSigned):
		return out, errs.New(errs.InvalidArgument, "certificate and key are valid only for change authority, without self_signed")
	case o.KeepOld < 0:
		return out, errs.Invalid("keep_old", time.Duration(o.KeepOld), "0s or more")
	case o.Change == secureCluster && secured:
		return s.security(snap), nil // as asked; a retry is answered like the first try
	case o.Change != secureCluster && !secured:
		return out, errs.New(errs.FailedPrecond, "this cluster has no certificates yet; secure it with `nekoq cluster secure`")
	case waits != "" && !trust.AwaitsSigning(next) || next.Phase != table.Secure && secured || next.NextKey != "":
		return out, errs.New(errs.Conflict, "another change of certificates or keys is in progress; it is waiting for %s", waits)
	case o.ByHand && len(s.security(snap).Nodes) < len(snap.Order):
		return out, errs.New(errs.FailedPrecond, "a node is down, or runs a version that does not support manual signing; start, upgrade or remove it (`nekoq cluster status`)")
	case o.Change == newKey:
		if next.NextKey, err = s.trust.NewKey(); err != nil {
			return out, err
		}
	default:
		if secured { // the cluster key that seals today must seal the new one, not one from before
			err = s.trust.Follow(snap.ClusterID, snap.Trust)
		} else if next.Key = trust.SealingKey(s.trust.Keys()); next.Key == "" {
			next.Key, err = s.trust.NewKey()
		}
		if err != nil {
			return out, err
		}
		authority, pin, err := s.trust.NextAuthority(snap.ClusterID, snap.Trust, &o.SecurityRequest)
		if err != nil {
			return out, err
		}
		if next.Authorities, err = trust.MakeRoom(snap.Trust, &o.SecurityRequest); err != nil {
			return out, err
		}

		next.Authorities = append(next.Authorities, authority)
		next.KeepOld = cmp.Or(time.Duration(o.KeepOld), keepOldAuthority)
		if !secured {
			next.Signer, next.Phase = pin, table.Both
		}
	}

	cmd := table.SetTrust(next)
	o.By.attribute(&cmd)
	if _, err := s.at.Replica.Propose(replica.Essential(ctx), cmd); err != nil {
		return out, err
	}
	s.wakeReconciler()
	return s.security(s.refresh()), nil
}

// Security tells how the nodes know each other, and what a change under way waits for.
func (s *Service) Security(ctx context.Context) (api.Security, error) {
	out, _, err := onLeader(ctx, s, methodTrustStatus, api.Done{}, s.securityHere)
	return out, err
}

func (s *Service) securityHere(ctx context.Context, _ api.Done) (out api.Security, err error) {
	snap, err := s.newestMembers(ctx)
	if err != nil {
		return out, err
	}
	return s.security(snap), nil
}

// security is what people are told; on the leader only, who knows how far the others are.
func (s *Service) security(snap *table.Snapshot) api.Security {
	t := snap.Trust
	out := api.Security{ClusterID: snap.ClusterID, Phase: t.Phase.String(), Key: t.Key, Authorities: []api.Authority{}, Invitations: []api.Invitation{}}
	for _, a := range t.Authorities {
		out.Authorities = append(out.Authorities, trust.Shown(a, t.Signer))
	}

	standings := s.standings(snap)
	_, _, out.WaitsFor = trust.Next(t, standings, s.clock.Now())
	for _, id := range snap.Order {
		if said := standings[id]; said != nil && !said.Until.IsZero() {
			out.Nodes = append(out.Nodes, api.NodeCertificate{ID: id, Authority: said.Signer, Until: said.Until, Behind: said.Revision < t.Revision})
		}
	}

	for _, i := range snap.Invitations {
		if i.Expires > s.clock.Now().UnixNano() {
			out.Invitations = append(out.Invitations, api.Invitation{ID: i.Node, Expires: time.Unix(0, i.Expires).UTC(), Used: !i.Used.IsZero()})
		}
	}
	slices.SortFunc(out.Invitations, func(a, b api.Invitation) int { return strings.Compare(a.ID, b.ID) })
	return out
}
