package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/client"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/process"
)

// measureSecurity measures the cost of authentication and of the audit log, and the time to set up a secure cluster.
func (s *settings) measureSecurity(ctx context.Context) error {
	for _, nodes := range s.nodes {
		if err := s.compareAuthentication(ctx, nodes); err != nil {
			return err
		}
		if err := s.compareAudit(ctx, nodes); err != nil {
			return err
		}
	}

	if err := s.measureWatchReauthorization(ctx); err != nil {
		return err
	}
	return s.timeReadmeSetup(ctx)
}

// benchRules are the permissions of the user who generates the load. Only the last rule allows the benchmark's keys.
var benchRules = []string{
	"allow read,write key/shop/*", "deny read,write key/shop/secret/*", "allow read key/billing/*", "allow read,write key/teams/a/*",
	"allow read key/teams/b/*", "deny write key/bench/frozen/*", "deny read,write key/bench/secret/*", "allow write topic/orders",
	"allow read service", "allow read config/eu/shop/*", "allow read secret/shop/*", "allow read,write key/bench/*",
}

// securedSide is a cluster with authentication enabled. Its client c acts as a user with benchRules.
type securedSide struct {
	*nekoqSide
	root *client.Client
}

func (s *settings) startSecuredCluster(ctx context.Context, name string, nodes int, set ...string) (*securedSide, error) {
	extended := *s
	extended.set = slices.Concat(s.set, set)
	neko, err := extended.startCluster(ctx, name, nodes)
	if err != nil {
		return nil, err
	}

	secured := &securedSide{nekoqSide: neko}
	if err := secured.enableAuthentication(ctx); err != nil {
		secured.close()
		return nil, err
	}
	return secured, nil
}

func (s *securedSide) enableAuthentication(ctx context.Context) (err error) {
	if s.root, err = s.createUser(ctx, "root"); err != nil {
		return err
	}
	if _, err := client.Call(ctx, s.c, &api.SetRole, &api.SetRoleRequest{Role: "bench", Rules: benchRules}); err != nil {
		return err
	}
	user, err := s.createUser(ctx, "bench")
	if err != nil {
		return err
	}

	anonymous := s.c
	defer anonymous.Close()
	s.c = user
	if _, err := client.Call(ctx, anonymous, &api.Enable, &api.EnableRequest{}); err != nil {
		return err
	}

	if err := s.put(ctx, "bench/secret/key", nil); !errs.Has(err, errs.Forbidden) {
		return errors.Join(errors.New("a put that the rules deny was not forbidden"), err)
	}
	return nil
}

// createUser creates a user with the role of the same name, and returns a client that sends the user's token.
func (s *securedSide) createUser(ctx context.Context, name string) (*client.Client, error) {
	token, err := s.createUserWithToken(ctx, name, rand.Text())
	if err != nil {
		return nil, err
	}
	return s.dial(token)
}

func (s *nekoqSide) createUserWithToken(ctx context.Context, name, password string) (string, error) {
	if _, err := client.Call(ctx, s.c, &api.SetUser, &api.SetUserRequest{User: name, Password: &password, Roles: &[]string{name}}); err != nil {
		return "", err
	}
	token, err := client.Call(ctx, s.c, &api.CreateToken, &api.CreateTokenRequest{User: name})
	if err != nil {
		return "", err
	}
	return token.Text, nil
}

func (s *securedSide) setRules(ctx context.Context, rules []string) error {
	_, err := client.Call(ctx, s.root, &api.SetRole, &api.SetRoleRequest{Role: "bench", Rules: rules})
	return err
}

func (s *securedSide) close() {
	if s.root != nil {
		_ = s.root.Close()
	}
	s.nekoqSide.close()
}

func (s *settings) compareAuthentication(ctx context.Context, nodes int) error {
	const gets, puts = "identities, get", "identities, put"
	if !s.opSelected(gets) && !s.opSelected(puts) {
		return nil
	}

	on, err := s.startSecuredCluster(ctx, "identities-on", nodes)
	if err != nil {
		return err
	}
	defer on.close()
	off, err := s.startCluster(ctx, "identities-off", nodes)
	if err != nil {
		return err
	}
	defer off.close()

	err = parallelFor(ctx, 0, keySpace, func(ctx context.Context, i int) error {
		return errors.Join(on.putKey(ctx, 0, i), off.putKey(ctx, 0, i))
	})
	if err != nil {
		return err
	}

	printHeader(fmt.Sprintf("Authentication on (a user with %d rules) and off, %d node(s), 256 B values, no TLS; both sync a put on a majority before the response",
		len(benchRules), nodes))
	for _, clients := range s.clients {
		if err := s.compare(ctx, gets, clients, side{"on", on.getKey, on.cpu}, side{"off", off.getKey, off.cpu}); err != nil {
			return err
		}
		if err := s.compare(ctx, puts, clients, side{"on", on.putKey, on.cpu}, side{"off", off.putKey, off.cpu}); err != nil {
			return err
		}
	}
	return nil
}

var keyValue = bytes.Repeat([]byte("v"), 256)

func (s *nekoqSide) putKey(ctx context.Context, worker, n int) error {
	return s.put(ctx, key(worker, n), keyValue)
}

func (s *nekoqSide) getKey(ctx context.Context, worker, n int) error {
	return s.get(ctx, key(worker, n))
}

func (s *settings) compareAudit(ctx context.Context, nodes int) error {
	const puts = "audit, put"
	if !s.opSelected(puts) {
		return nil
	}

	on, err := s.startSecuredCluster(ctx, "audit-on", nodes, "audit.enabled=true")
	if err != nil {
		return err
	}
	defer on.close()
	off, err := s.startSecuredCluster(ctx, "audit-off", nodes, "audit.enabled=false")
	if err != nil {
		return err
	}
	defer off.close()

	printHeader(fmt.Sprintf("Audit on and off, %d node(s), 256 B values, authentication on; both sync a put on a majority before the response", nodes))
	for _, clients := range s.clients {
		if err := s.compare(ctx, puts, clients, side{"on", on.putKey, on.cpu}, side{"off", off.putKey, off.cpu}); err != nil {
			return err
		}
	}
	return nil
}

const openWatches = 10_000

// measureWatchReauthorization prints the server's CPU time for changing the role of a user who has many open watches.
func (s *settings) measureWatchReauthorization(ctx context.Context) error {
	if !s.opSelected("watches") {
		return nil
	}
	neko, err := s.startSecuredCluster(ctx, "watches", 1, fmt.Sprint("native.max_streams=", openWatches+100))
	if err != nil {
		return err
	}
	defer neko.close()
	withoutWatches, err := neko.costOfRoleChange(ctx)
	if err != nil {
		return err
	}

	watches := make([]*client.KeyWatch, openWatches) // closed with their client
	err = parallelFor(ctx, 0, openWatches, func(ctx context.Context, i int) (err error) {
		watches[i], err = neko.c.KV().Watch(ctx, key(0, i))
		return err
	})
	if err != nil {
		return err
	}
	withWatches, err := neko.costOfRoleChange(ctx)
	if err != nil {
		return err
	}

	// Revoking the permission must end all watches, which proves that they were open and being reauthorized.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	began := time.Now()
	if err := neko.setRules(ctx, benchRules[:len(benchRules)-1]); err != nil {
		return err
	}
	for _, watch := range watches {
		if _, err := watch.Next(ctx); !errs.Has(err, errs.Forbidden) {
			return errors.Join(errors.New("a watch did not end with its permission"), err)
		}
	}

	fmt.Printf("\n## Watches authorised again, 1 node; the change of the role is synced\n\n")
	fmt.Printf("a change of a role takes %v of the server's processor with %d open watches of its user, %v without; all had ended %v after their permission was revoked\n",
		withWatches, openWatches, withoutWatches, time.Since(began).Round(time.Millisecond))
	return nil
}

// costOfRoleChange returns the server's CPU time per role change. It averages many changes, because the
// kernel counts in steps of 10 ms, and subtracts the CPU time of an equally long idle period.
func (s *securedSide) costOfRoleChange(ctx context.Context) (time.Duration, error) {
	const changes = 25
	pause(ctx, time.Second)

	began, before := time.Now(), s.cpu()
	for i := range changes {
		if err := s.setRules(ctx, append(slices.Clone(benchRules), fmt.Sprintf("deny read key/bench/other%d/*", i))); err != nil {
			return 0, err
		}
		pause(ctx, 200*time.Millisecond) // so that one reauthorization does not cover several changes
	}
	after := s.cpu()

	pause(ctx, time.Since(began))
	idle := s.cpu() - after
	return max(after-before-idle, 0) / changes, nil
}

// timeReadmeSetup times the README's commands for setting up a secure cluster.
func (s *settings) timeReadmeSetup(ctx context.Context) error {
	if !s.opSelected("readme") {
		return nil
	}
	root, err := moduleRoot(ctx)
	if err != nil {
		return err
	}

	var times []time.Duration
	var commands []string
	for range s.rounds {
		dir, err := os.MkdirTemp(s.dir, "readme-")
		if err != nil {
			return err
		}

		machines, began := process.NewMachines(s.nekoq, dir), time.Now()
		commands, err = machines.FollowReadme(ctx, filepath.Join(root, "README.md"))
		times = append(times, time.Since(began))
		machines.Stop()
		if err != nil {
			return err
		}
	}

	fmt.Printf("\n## From nothing to the first secured put, synced on a majority of those who vote by then\n\n")
	fmt.Printf("the README's %d commands: %s\n", len(commands), medianAndWorst(times))
	return nil
}
