package inventory

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/pki"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Endpoints returns what an enrolment token says about the cluster: addresses of client ports, the
// given ones if there are any, and the pin that verifies them, which is zero without TLS.
type Endpoints func(given []string) ([]string, pki.Pin, error)

const (
	defaultInviteTTL = time.Hour
	maxInviteTTL     = 365 * 24 * time.Hour
)

func inviteToAPI(i *table.Invite) *api.Invite {
	return &api.Invite{ID: i.ID, Area: i.Area, Labels: i.Labels, UsesLeft: i.UsesLeft, Expires: time.Unix(0, i.Expires).UTC()}
}

func (s *Service) createInvite(ctx context.Context, r *api.InviteRequest) (*api.Invite, error) {
	uses, ttl := cmp.Or(r.Uses, 1), cmp.Or(time.Duration(r.TTL), defaultInviteTTL)
	if uses < 1 || uses > api.MaxHosts {
		return nil, errs.Invalid("uses", uses, fmt.Sprintf("1 to %d", api.MaxHosts))
	}
	if ttl < time.Second || ttl > maxInviteTTL {
		return nil, errs.Invalid("ttl", ttl, "1s to 8760h")
	}
	if err := api.CheckLabels("labels", r.Labels); err != nil {
		return nil, err
	}

	addresses, pin, err := s.endpoints(r.Addresses)
	if err != nil {
		return nil, err
	}
	token := pki.NewJoinToken(pin, addresses...)
	text, err := token.FormatForHost()
	if err != nil {
		return nil, errs.Invalid("addresses", strings.Join(addresses, ","), "1 to 3 addresses of the form host:port")
	}

	hash := token.SecretHash()
	wanted := table.Invite{
		ID:         hex.EncodeToString(token.ID[:]),
		SecretHash: string(hash[:]),
		Area:       cmp.Or(r.Area, api.DefaultArea),
		Labels:     r.Labels,
		UsesLeft:   uses,
		Expires:    int64(ttl),
	}
	stored, _, err := replica.SubmitFor[table.Invite](ctx, s.Replica, table.KindInviteCreate, &wanted)
	if err != nil {
		return nil, err
	}
	if stored.ID != wanted.ID { // a retry got the first attempt's result
		return nil, errs.New(errs.OutcomeUnknown,
			"enrolment token %s was created, but the response with its secret was lost; create another", stored.ID)
	}

	invite := inviteToAPI(&stored)
	invite.Token = text
	return invite, nil
}

func (s *Service) listInvites(ctx context.Context, _ *operation.Empty) (*api.InviteList, error) {
	list, now := &api.InviteList{Invites: []api.Invite{}}, s.Clock.Now().UnixNano()
	return list, s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		return table.ScanInvites(view, func(i *table.Invite) {
			if i.IsValid(now) && s.May(ctx, api.HostResource(i.Area, ""), auth.Admin) {
				list.Invites = append(list.Invites, *inviteToAPI(i))
			}
		})
	})
}

func (s *Service) deleteInvite(ctx context.Context, r *api.DeleteInviteRequest) (*operation.Empty, error) {
	if r.Invite == "" {
		return nil, errs.Invalid("invite", r.Invite, "the ID of an enrolment token")
	}
	invite, err := platform.Fetch(ctx, &s.Deps, replica.Linearizable, func(view *state.View) (*table.Invite, error) {
		return table.GetInvite(view, r.Invite)
	})
	if err != nil {
		return nil, err
	}
	if err := s.Require(ctx, api.HostResource(invite.Area, ""), auth.Admin); err != nil {
		return nil, err
	}

	return &operation.Empty{}, s.Submit(ctx, table.KindInviteDelete, &table.Invite{ID: invite.ID})
}

func (s *Service) enrol(ctx context.Context, r *api.EnrolRequest) (*api.Host, error) {
	token, err := pki.ParseHostToken(r.Token)
	if err != nil {
		return nil, errs.New(errs.InvalidArgument, "token: %v", err)
	}
	if err := api.CheckName("host", r.Host); err != nil {
		return nil, err
	}
	if len(r.KeyHash) != sha256.Size {
		return nil, errs.Invalid("key_hash", len(r.KeyHash), "32 bytes")
	}
	if r.Hardware == "" || strings.Contains(r.Hardware, ":") {
		return nil, errs.Invalid("hardware", r.Hardware, "1 to 64 bytes without a colon")
	}

	hash := token.SecretHash()
	p := &table.Enrolment{
		Invite: hex.EncodeToString(token.ID[:]), SecretHash: string(hash[:]),
		Name: r.Host, KeyHash: string(r.KeyHash), Hardware: r.Hardware, Facts: table.Facts(r.Facts), Cluster: r.Cluster,
	}
	err = s.Read(ctx, replica.Linearizable, func(view *state.View) error {
		_, _, err := table.CheckEnrolment(view, p, s.Clock.Now().UnixNano())
		return err
	})
	if err != nil {
		return nil, err
	}

	h, _, err := replica.SubmitFor[table.Host](ctx, s.Replica, table.KindEnrol, p)
	return toAPI(&h), err
}
