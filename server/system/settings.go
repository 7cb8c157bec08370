package system

import (
	"cmp"
	"context"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/peer/api"
)

// ListSettings gives the settings of this node.
func (s *Service) ListSettings(context.Context, *api.NodeRequest) (*api.Settings, error) {
	out := &api.Settings{}
	for _, one := range s.Settings() {
		out.Settings = append(out.Settings, api.Setting(one))
	}
	return out, nil
}

// Invite gives the command by which a new node joins this cluster.
func (s *Service) Invite(ctx context.Context, q *api.InviteRequest) (*api.Invitation, error) {
	if !s.Insecure() {
		out, err := s.Cluster.Invite(ctx, *q)
		if err != nil {
			return nil, err
		}
		out.Command = []string{"nekoq", "cluster", "join", out.Token}
		if q.Host != "" {
			out.Command = append(out.Command, "--advertise", q.Host)
		}
		out.Line = shellLine(out.Command)
		return &out, nil
	}
	return s.inviteInsecure(ctx, q)
}

// inviteInsecure is for a cluster without certificates: whoever reaches it may join.
func (s *Service) inviteInsecure(ctx context.Context, q *api.InviteRequest) (*api.Invitation, error) {
	cluster, err := s.Cluster.Status(ctx)
	if err != nil {
		return nil, err
	}
	id := q.ID
	for n := 1; id == ""; n++ {
		if free := "n" + strconv.Itoa(n); !slices.ContainsFunc(cluster.Nodes, func(n api.Node) bool { return n.ID == free }) {
			id = free
		}
	}
	if err := peer.CheckID("id", id); err != nil {
		return nil, err
	}

	var members []string
	for _, n := range cluster.Nodes {
		if n.ID == id {
			return nil, errs.New(errs.AlreadyExists, "id: node %s is already in the cluster; a new node needs a unique ID", id)
		}
		if n.Alive && n.Address != "" {
			members = append(members, n.Address)
		}
	}

	out := &api.Invitation{ID: id, Command: []string{
		"nekoq", "serve", "--mode", "cluster", "--insecure", "--node-id", id, "--data-dir", "nekoq-data/" + id,
		"--set", "cluster.join=" + strings.Join(members, ","),
	}}
	for _, address := range s.addressesOn(cmp.Or(q.Host, "HOST")) {
		out.Command = append(out.Command, "--set", address)
	}
	out.Line = shellLine(out.Command)
	return out, nil
}

// addressesOn gives the settings by which the ports that are open by default listen on a host.
func (s *Service) addressesOn(host string) (out []string) {
	for _, one := range s.Settings() {
		_, port, err := net.SplitHostPort(strings.Trim(one.Default, `"`))
		if err == nil && strings.HasSuffix(one.Key, ".listen") {
			out = append(out, one.Key+"="+net.JoinHostPort(host, port))
		}
	}
	return out
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:=,@%+-]+$`)

// shellLine quotes what a shell would change.
func shellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		if quoted[i] = w; !plainWord.MatchString(w) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
