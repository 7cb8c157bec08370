// Package migrate moves a running system into NekoQ, as a client of both. It holds what all sources
// share: the order of the steps, fencing, retries and the report. Its subpackages know the sources.
//
// Only one side takes writes at any time. All state is in NekoQ's migration record, and each phase is
// recorded before its first effect, so that another process can continue or undo the work of a killed one:
//
//	copying ⇄ frozen → opening → open
//	   ↓
//	aborting → no record
package migrate

import (
	"context"
	"crypto/tls"
	"errors"
	"regexp"
	"strings"
	"syscall"
	"time"

	"nekoq/services/errs"
)

// Options say how to reach a source.
type Options struct {
	URL                   string // as given; it may contain credentials
	User, Password, Token string
	CredentialsFile       string      // only for NATS
	TLS                   *tls.Config // nil without --source-ca and --source-cert
	Management            string      // the URL of RabbitMQ's management API
	Into                  string      // NekoQ's name for RabbitMQ's virtual host
	Merge                 bool        // NekoQ's virtual hosts may already be in use
}

// Source is a system to migrate from. Every method is idempotent, also after a process was killed in it.
// An unreachable source is reported as errs.Unavailable.
type Source interface {
	Copier
	Switcher
	Close()
}

// Copier copies a source, whether it is frozen or not.
type Copier interface {
	// Identify connects, and returns an identity that does not depend on the address. It is called first,
	// except before Open and Discard, and again after an outage.
	Identify(ctx context.Context, run *Run) (string, error)
	// Inspect fills the report, and fails if the source is partly unreadable, too large, or conflicts with
	// NekoQ's data. It writes nothing. A running command may still advance run.Record until Sync is called.
	Inspect(ctx context.Context, run *Run) error
	// Sync copies the source, or catches up with its present state. In the mode Follow it may wait a second for changes.
	Sync(ctx context.Context, run *Run) error
	// Verify reads both sides in full, and reports what differs and what is left. In the mode Verify it
	// directly follows Identify.
	Verify(ctx context.Context, run *Run) error
}

// Switcher decides which side takes writes.
type Switcher interface {
	// Freeze stops the writes to the source. It first tracks what Thaw must restore.
	Freeze(ctx context.Context, run *Run) error
	// Thaw undoes a whole or partial Freeze. NekoQ may be down, so it writes there only after the source is restored.
	Thaw(ctx context.Context, run *Run) error
	// Open makes the verified copy usable, and Discard deletes it. Neither needs the source.
	Open(ctx context.Context, run *Run) error
	Discard(ctx context.Context, run *Run) error
}

// Lingerer is a Source whose clients can keep leases alive after the freeze.
type Lingerer interface {
	// Linger renews those leases in NekoQ until the source stops, and reports late writes as differences.
	Linger(ctx context.Context, run *Run) error
}

const (
	refusedPeriod = 5 * time.Second // outlasts a quick restart
	outagePeriod  = time.Minute     // outlasts an election
)

// HasStopped reports whether a Lingerer that has responded before counts as stopped, given its last error and
// the time since that response. The error wraps syscall.ECONNREFUSED if all its addresses refuse connections.
func HasStopped(err error, silence time.Duration) bool {
	return errs.Has(err, errs.Unavailable) && (silence >= outagePeriod || (silence >= refusedPeriod && errors.Is(err, syscall.ECONNREFUSED)))
}

// Redact returns a URL, or several with commas between them, without credentials and queries. It does not
// parse them, because a password with an unescaped character must vanish too.
func Redact(urls string) string {
	var redacted []string
	for url := range strings.SplitSeq(nextURL.ReplaceAllString(urls, "\x00$1"), "\x00") {
		scheme := urlScheme.FindString(url)
		rest, _, _ := strings.Cut(url[max(len(scheme), strings.LastIndex(url, "@")+1):], "?")
		redacted = append(redacted, scheme+rest)
	}
	return strings.Join(redacted, ",")
}

var (
	urlScheme = regexp.MustCompile(`^\w+://`)
	nextURL   = regexp.MustCompile(`,\s*(\w+://)`)
)
