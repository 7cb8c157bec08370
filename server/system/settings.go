package system

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nekoq/configs"
	"nekoq/services/errs"
	"nekoq/services/peer"
	"nekoq/services/peer/api"
)

// ListSettings returns the settings of this node.
func (s *Service) ListSettings(context.Context, *api.NodeRequest) (*api.Settings, error) {
	out := &api.Settings{}
	for _, setting := range s.Settings() {
		out.Settings = append(out.Settings, api.Setting(setting))
	}
	return out, nil
}

// Invite returns an invitation with the command that joins a new node to this cluster.
func (s *Service) Invite(ctx context.Context, req *api.InviteRequest) (*api.Invitation, error) {
	if !s.Insecure() {
		out, err := s.Cluster.Invite(ctx, *req)
		if err != nil {
			return nil, err
		}
		out.Command = []string{"nekoq", "cluster", "join", out.Token}
		if req.Host != "" {
			out.Command = append(out.Command, "--advertise", req.Host)
		}
		out.Command = append(out.Command, s.backupFlags()...)
		out.Line = shellLine(out.Command)
		return &out, nil
	}
	return s.inviteInsecure(ctx, req)
}

// inviteInsecure builds the join command for a cluster without certificates. It needs no token, because
// any node that can reach the cluster may join.
func (s *Service) inviteInsecure(ctx context.Context, req *api.InviteRequest) (*api.Invitation, error) {
	cluster, err := s.Cluster.Status(ctx)
	if err != nil {
		return nil, err
	}
	id := req.ID
	for n := 1; id == ""; n++ {
		if candidate := "n" + strconv.Itoa(n); !slices.ContainsFunc(cluster.Nodes, func(n api.Node) bool { return n.ID == candidate }) {
			id = candidate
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

	out := &api.Invitation{ID: id, Replica: req.Replica, Command: []string{
		"nekoq", "serve", "--mode", "cluster", "--insecure", "--node-id", id, "--data-dir", "nekoq-data/" + id,
		"--set", "cluster.join=" + strings.Join(members, ","),
	}}
	if req.Replica {
		out.Command = append(out.Command, "--set", "cluster.replica=true")
	}
	for _, address := range configs.ListenSettings(cmp.Or(req.Host, "HOST")) {
		out.Command = append(out.Command, "--set", address)
	}
	out.Command = append(out.Command, s.backupFlags()...)
	out.Line = shellLine(out.Command)
	return out, nil
}

// backupFlags passes this node's backup settings on, because whichever node leads takes and prunes the backups.
func (s *Service) backupFlags() (flags []string) {
	for _, setting := range s.Settings() {
		if strings.HasPrefix(setting.Key, "backup.") && setting.Value != setting.Default {
			unquoted, _ := strconv.Unquote(setting.Value)
			flags = append(flags, "--set", setting.Key+"="+cmp.Or(unquoted, setting.Value))
		}
	}
	if !slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "backup.url=") }) {
		return nil // scripts may take the last word of the command for the token
	}
	return flags
}

var shellSafeWord = regexp.MustCompile(`^[A-Za-z0-9_./:=,@%+-]+$`)

// shellLine joins words into a command line, quoting the words that a shell would interpret.
func shellLine(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = w
		if !shellSafeWord.MatchString(w) {
			quoted[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
