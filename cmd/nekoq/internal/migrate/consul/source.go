// Package consul migrates one data centre of Consul: its keys, sessions, locks, instances and tokens.
//
// Consul has no change feed and cannot be frozen. Whenever its indexes move, all keys are read again and
// compared with the copy, and a cut-over relies on the operator to stop the writers.
package consul

import (
	"context"
	"net/url"
	"strings"
	"time"
	"unicode"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/accounts"
	"nekoq/cmd/nekoq/internal/migrate/keycopy"
	"nekoq/internal/consulkv"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
)

// pollInterval is the pause between two reads of Consul's indexes.
const pollInterval = 500 * time.Millisecond

type source struct {
	client  *client
	catalog *catalog
	acls    aclReader

	agent    agentInfo
	target   *keycopy.Target
	snapshot *snapshot // the latest, or nil
	frozenAt uint64    // the index of the keys after Freeze, or 0
}

// New returns the source for the HTTP API of a Consul agent.
func New(o migrate.Options) (migrate.Source, error) {
	u, err := url.Parse(o.URL)
	switch {
	case o.User != "" || strings.Contains(o.URL, "@"):
		return nil, errs.New(errs.InvalidArgument, "Consul has no users; use --source-token instead of --source-user or a user in the URL")
	case err != nil || !isAgentURL(u):
		return nil, errs.Invalid("URL", migrate.Redact(o.URL), "one agent, without a path or query, such as http://127.0.0.1:8500")
	case o.TLS != nil && u.Scheme != "https":
		return nil, errs.New(errs.InvalidArgument, "--source-ca and --source-cert need a URL that starts with https://")
	case strings.ContainsFunc(o.Token, unicode.IsControl):
		return nil, errs.New(errs.InvalidArgument, "--source-token contains a line break or another control character; remove it")
	}

	c := newClient(u.Scheme+"://"+u.Host, o.Token, o.TLS)
	return &source{client: c, catalog: &catalog{client: c}, acls: aclReader{client: c}}, nil
}

func (s *source) Close() {
	s.dropSnapshot()
	s.client.http.CloseIdleConnections()
}

func (s *source) Inspect(ctx context.Context, run *migrate.Run) error {
	credentials, err := s.acls.read(ctx, &s.agent)
	if err != nil {
		return err
	}
	if err := credentials.Inspect(ctx, run); err != nil {
		return err
	}

	if err := s.refresh(ctx, run); err != nil {
		return err
	}
	s.snapshot.reportCounts()
	for key, err := range s.snapshot.keys.all {
		if err != nil {
			return err
		}
		s.target.Add(key)
	}
	if err := s.target.CheckRoom(ctx, run); err != nil {
		return err
	}

	if err := s.catalog.inspect(ctx, run); err != nil {
		return err
	}
	return s.reportLeft(ctx, run)
}

func (s *source) Sync(ctx context.Context, run *migrate.Run) error {
	if run.Mode == migrate.Follow && s.snapshot != nil && s.snapshot.copied && !sleep.For(ctx, pollInterval) {
		return ctx.Err()
	}

	if err := s.refresh(ctx, run); err != nil {
		return err
	}
	credentials, err := s.acls.read(ctx, &s.agent)
	if err != nil {
		return err
	}

	// Another Consul at the same address, or a token that has lost its policy, looks like a deletion of everything.
	if err := s.checkIdentity(ctx, run); err != nil {
		return err
	}

	if err := s.snapshot.copyTo(ctx, run); err != nil {
		return err
	}
	if err := credentials.Sync(ctx, run); err != nil {
		return err
	}
	if err := s.catalog.sync(ctx, run); err != nil {
		return err
	}

	now, err := readIndexes(ctx, s.client)
	if err == nil {
		run.Lag(max(int64(now.highest()-s.snapshot.indexes.highest()), 0), "indexes")
	}
	return err
}

func (s *source) Verify(ctx context.Context, run *migrate.Run) error {
	if err := s.refresh(ctx, run); err != nil {
		return err
	}
	s.snapshot.reportCounts()
	if err := keycopy.Verify(ctx, run, 0, s.snapshot.keys.all, s.snapshot.leases()); err != nil {
		return err
	}

	credentials, err := s.acls.read(ctx, &s.agent)
	if err != nil {
		return err
	}
	if err := credentials.Verify(ctx, run); err != nil {
		return err
	}

	if err := s.catalog.verify(ctx, run); err != nil {
		return err
	}
	if err := s.reportLeft(ctx, run); err != nil || s.frozenAt == 0 {
		return err
	}
	return s.checkUnchanged(ctx, s.frozenAt)
}

func (s *source) Open(ctx context.Context, run *migrate.Run) error {
	if err := s.catalog.open(ctx, run); err != nil {
		return err
	}
	return keycopy.Open(ctx, run)
}

func (s *source) Discard(ctx context.Context, run *migrate.Run) error {
	if err := s.catalog.discard(ctx, run); err != nil {
		return err
	}
	if err := accounts.Discard(ctx, run); err != nil {
		return err
	}
	return keycopy.Discard(ctx, run)
}

// refresh takes a new snapshot, unless the last one is current. Indexes that went back, as after a restore,
// are a change like any other.
func (s *source) refresh(ctx context.Context, run *migrate.Run) (err error) {
	if s.target == nil {
		if s.target, err = keycopy.Inspect(ctx, run); err != nil {
			return err
		}
	}

	now, err := readIndexes(ctx, s.client)
	if err != nil || (s.snapshot != nil && s.snapshot.indexes == now) {
		return err
	}

	s.dropSnapshot()
	s.snapshot = &snapshot{sessions: map[string]*consulkv.Session{}, target: s.target, report: run.Report}
	if err = s.snapshot.read(ctx, run, s.client); err != nil {
		s.dropSnapshot()
	}
	return err
}

func (s *source) dropSnapshot() {
	if s.snapshot != nil {
		s.snapshot.keys.close()
		s.snapshot = nil
	}
}

// isAgentURL reports whether u names an HTTP server, and nothing on it.
func isAgentURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	endsAfterHost := strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.Fragment == ""
	return isHTTP && u.Hostname() != "" && endsAfterHost
}
