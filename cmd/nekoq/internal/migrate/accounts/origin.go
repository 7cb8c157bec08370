package accounts

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/access/api"
	migration "nekoq/services/migration/api"
)

// allHosts takes the place of the virtual host in the identity of a whole broker.
const allHosts = "*"

// target is NekoQ's accounts as one migration sees them.
type target struct {
	*api.AccountDigests
	origin string              // the label of the migration's accounts
	held   map[string][]string // the roles of each user
	shared map[string]bool     // the users that also serve another migration from the same broker
}

// readTarget finds the migration's accounts. An abort can keep those from RabbitMQ, so all attempts have the same
// origin there, except for one that an earlier release began.
func readTarget(ctx context.Context, run *migrate.Run) (t *target, err error) {
	t = &target{held: map[string][]string{}, shared: map[string]bool{}}
	if run.Record != nil {
		t.origin = fmt.Sprintf("%s/%d", run.System, run.Record.Started.UnixNano())
	}
	if t.AccountDigests, err = readDigests(ctx, run, t.origin); err != nil || run.System != migration.RabbitMQ {
		return t, err
	}

	if len(importedNames(t.Users))+len(importedNames(t.Roles)) == 0 {
		t.origin = rabbitOrigin(splitSource(run))
		if t.AccountDigests, err = readDigests(ctx, run, t.origin); err != nil {
			return nil, err
		}
	}
	return t, t.readHolders(ctx, run)
}

func readDigests(ctx context.Context, run *migrate.Run, origin string) (*api.AccountDigests, error) {
	return migrate.Call(ctx, run, &api.ListDigests, &api.AccountDigestsRequest{Origin: origin})
}

// splitSource returns RabbitMQ's cluster ID, and the escaped name of the virtual host that moves.
func splitSource(run *migrate.Run) (broker, host string) {
	broker, path, _ := strings.Cut(run.Source, "/")
	host, _, _ = strings.Cut(path, "/")
	return broker, host
}

func rabbitOrigin(broker, host string) string {
	return fmt.Sprintf("%s/%.16x", migration.RabbitMQ, sha256.Sum256([]byte(broker+"/"+host)))
}
