package consul

import (
	"context"
	"slices"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

// maxIdentityServers keeps an identity within the size that the migration record allows.
const maxIdentityServers = 7

// agentInfo is the part of agent/self that a migration needs.
type agentInfo struct {
	Config      struct{ Datacenter, VersionMetadata string }
	DebugConfig struct {
		ACLsEnabled            bool
		ACLEnableKeyListPolicy bool
		ACLDefaultPolicy       string // later versions have it in ACLResolverSettings
		ACLResolverSettings    struct{ ACLDefaultPolicy string }
	}
}

// Identify returns the data centre and the IDs of its servers, since Consul has no cluster ID. Servers get
// replaced, so the recorded identity holds while one of its servers remains.
func (s *source) Identify(ctx context.Context, run *migrate.Run) (string, error) {
	if err := s.connect(ctx, run); err != nil {
		return "", err
	}

	var raft struct{ Servers []struct{ ID string } }
	if _, err := s.client.get(ctx, "operator/raft/configuration", &raft); err != nil {
		return "", err
	}

	var ids []string
	for _, server := range raft.Servers {
		if run.Record != nil && slices.Contains(strings.Fields(run.Record.Source), server.ID) {
			return run.Record.Source, nil
		}
		ids = append(ids, server.ID)
	}
	slices.Sort(ids)
	return s.agent.Config.Datacenter + " " + strings.Join(ids[:min(len(ids), maxIdentityServers)], " "), nil
}

// connect checks that the URL is a Consul agent, and that the token can read all of it.
func (s *source) connect(ctx context.Context, run *migrate.Run) error {
	var agent agentInfo
	switch _, err := s.client.get(ctx, "agent/self", &agent); {
	case errs.Has(err, errs.Unavailable) && run.Record == nil:
		return errs.New(errs.Unavailable, "%s; check the URL's scheme and port (usually http and 8500)", errs.From(err).Message).Wrap(err)
	case err != nil && !errs.Has(err, errs.NotFound):
		return err
	case agent.Config.Datacenter == "":
		return errs.New(errs.FailedPrecond, "%s is not the HTTP API of a Consul agent, which is usually on port 8500", s.client.base)
	case agent.Config.VersionMetadata == "nekoq":
		return errs.New(errs.FailedPrecond, "%s is NekoQ's own Consul listener; name an agent of the Consul to migrate from", s.client.base)
	}

	s.agent = agent
	if !agent.DebugConfig.ACLsEnabled {
		return nil
	}
	return s.acls.checkToken(ctx)
}

func (s *source) checkIdentity(ctx context.Context, run *migrate.Run) error {
	identity, err := s.Identify(ctx, run)
	if err == nil && identity != run.Record.Source {
		return errs.New(errs.FailedPrecond, "%s is now the source %q, and no longer %q", s.client.base, identity, run.Record.Source)
	}
	return err
}
