// Package lock implements "nekoq lock" and "nekoq elect".
package lock

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/child"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/cmd/nekoq/internal/cli/syntax"
	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/warehouse/form"
)

// lockKind holds the differences between "nekoq lock" and "nekoq elect". The rest of the package treats
// leadership as a lock.
type lockKind struct {
	noun          string // "lock" or "election"
	envVar        string // passes the lock's name to the command
	acquire       func(ctx context.Context, session *client.Session, name, holder string) (*client.Lock, error)
	tryAcquire    func(ctx context.Context, session *client.Session, name, holder string) (*client.Lock, client.Claim, error)
	currentHolder func(ctx context.Context, name string) (client.Claim, error)
}

func locks(c *client.Client) *lockKind {
	l := c.Locks()
	return &lockKind{noun: "lock", envVar: "NEKOQ_LOCK", acquire: l.Acquire, tryAcquire: l.Try, currentHolder: l.Holder}
}

func elections(c *client.Client) *lockKind {
	e := c.Elections()
	return &lockKind{noun: "election", envVar: "NEKOQ_ELECTION", acquire: e.Campaign, tryAcquire: e.Try, currentHolder: e.Leader}
}

// holdFlags holds the options of both commands.
type holdFlags struct {
	ttl, wait, grace time.Duration
	try              bool
	holder           string
}

func (f *holdFlags) add(cmd *cobra.Command) {
	syntax.DurationVar(cmd.Flags(), &f.ttl, "ttl", 10*time.Second,
		"lease TTL: time without contact after which the next waiter takes over, at least 1s")
	syntax.DurationFlag(cmd.Flags(), &f.wait, "wait", "maximum time to wait for the current holder (0 is unlimited)")
	cmd.Flags().BoolVar(&f.try, "try", false, "exit with code 4 instead of waiting for the current holder")
	syntax.DurationVar(cmd.Flags(), &f.grace, "grace", 5*time.Second,
		"time between SIGTERM and SIGKILL when the command is stopped; at most a fifth of --ttl if renewal fails")
}

func (f *holdFlags) validate() error {
	switch {
	case f.ttl < time.Second:
		return errs.Invalid("--ttl", f.ttl, "at least 1s")
	case f.wait < 0:
		return errs.Invalid("--wait", f.wait, "0 (unlimited) or a duration such as 30s")
	case f.grace <= 0:
		return errs.Invalid("--grace", f.grace, "a duration above 0, such as 5s")
	case f.try && f.wait != 0:
		return errs.New(errs.InvalidArgument, "--try cannot be combined with --wait")
	}
	return nil
}

const environmentHelp = `The command's environment has NEKOQ_%s, NEKOQ_FENCING_TOKEN and NEKOQ_LEASE. A store that remembers
the highest token can reject a former holder; "nekoq kv txn --holding" does this for keys.`

// app builds the commands of this package for one invocation.
type app struct{ *invocation.State }

// Command returns "nekoq lock".
func Command(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var f holdFlags
	cmd := &cobra.Command{
		Use: "lock NAME [-- COMMAND [ARG...]]", Short: "Hold a distributed lock while a command runs",
		Long: `Acquire a lock, run the command, release the lock, and exit with the command's exit code. Without a
command, hold the lock until interrupted. The lease is renewed across server failures. If renewal
keeps failing, the command is stopped before --ttl has passed, and the exit code is 4.

` + fmt.Sprintf(environmentHelp, "LOCK") + `

"nekoq kv lock NAME" shows the current holder.`,
		Example: `  nekoq lock deploy -- ./deploy.sh
  nekoq lock deploy --try -- ./deploy.sh || echo not deployed
  nekoq lock deploy --wait 30s -- sh -c 'nekoq kv txn --holding lock:deploy=$NEKOQ_FENCING_TOKEN --then "put app/version 7"'`,
		Args: syntax.ArgsThenCommand(1, "NAME"),
	}
	f.add(cmd)
	cmd.Flags().StringVar(&f.holder, "holder", "", "holder name shown to other clients (default host:pid)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return a.hold(cmd, locks, &f, args[0], args[1:]) }
	return cmd
}

// ElectCommand returns "nekoq elect".
func ElectCommand(state *invocation.State) *cobra.Command {
	a := &app{State: state}
	var f holdFlags
	cmd := &cobra.Command{
		Use: "elect NAME VALUE [-- COMMAND [ARG...]]", Short: "Campaign in a leader election, and lead while a command runs",
		Long: `Campaign with VALUE, run the command as leader, resign, and exit with the command's exit code.
Without a command, lead until interrupted. The lease is renewed across server failures. If renewal
keeps failing, the command is stopped before --ttl has passed, and the exit code is 4.

` + fmt.Sprintf(environmentHelp, "ELECTION") + `

"nekoq kv election NAME" shows the current leader.`,
		Example: `  nekoq elect scheduler host1:8080 -- ./scheduler
  nekoq elect scheduler host1:8080 --try
  nekoq kv election scheduler --watch`,
		Args: syntax.ArgsThenCommand(2, "NAME and VALUE"),
	}
	f.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.holder = args[1]
		return a.hold(cmd, elections, &f, args[0], args[2:])
	}
	return cmd
}

// hold acquires the lock, runs the command or waits for an interrupt, and releases the lock.
func (a *app) hold(cmd *cobra.Command, kindOf func(*client.Client) *lockKind, f *holdFlags, name string, command []string) error {
	if err := f.validate(); err != nil {
		return err
	}
	if f.holder == "" {
		host, _ := os.Hostname()
		f.holder = host + ":" + strconv.Itoa(os.Getpid())
	}

	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return a.WithRetryingClient(func(c *client.Client) error {
		sessionCtx, cancel := context.WithTimeout(ctx, a.Timeout)
		session, err := c.Leases().Session(sessionCtx, f.ttl)
		cancel()
		if err != nil {
			return err
		}

		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), child.CleanupTimeout)
			defer cancel()
			_ = session.Close(ctx) // if this fails, the lease expires
		}()

		kind := kindOf(c)
		l, err := a.acquire(ctx, kind, f, session, name)
		if err != nil {
			return err
		}
		if err := a.printAcquired(kind, name, f.holder, l, session, len(command) > 0); err != nil {
			return err
		}
		return a.runAndRelease(ctx, kind, f, l, session, name, command)
	})
}

// acquire acquires the lock. If another client holds it, acquire fails with --try; otherwise it reports
// the holder and waits, for at most --wait.
func (a *app) acquire(ctx context.Context, kind *lockKind, f *holdFlags, session *client.Session, name string) (*client.Lock, error) {
	tryCtx, cancel := context.WithTimeout(ctx, a.Timeout)
	l, claim, err := kind.tryAcquire(tryCtx, session, name, f.holder)
	cancel()
	if err != nil || l != nil {
		return l, err
	}

	conflictErr := func(suffix string) error {
		return errs.New(errs.Conflict, "%s %q is held by %q with token %d%s", kind.noun, name, claim.Holder, claim.Token, suffix).
			With(errs.Detail{Field: "NAME", Value: name})
	}
	if f.try {
		return nil, conflictErr("")
	}

	a.Notef("waiting for %s %s, held by %q with token %d", kind.noun, name, claim.Holder, claim.Token)
	waitCtx := ctx
	if f.wait > 0 {
		waitCtx, cancel = context.WithTimeout(ctx, f.wait)
		defer cancel()
	}
	if l, err = kind.acquire(waitCtx, session, name, f.holder); err == nil || ctx.Err() != nil || waitCtx.Err() == nil {
		return l, err
	}

	lookupCtx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	if latest, lookupErr := kind.currentHolder(lookupCtx, name); lookupErr == nil {
		claim = latest
	}
	return nil, conflictErr(fmt.Sprintf(" and was not released within %s", f.wait))
}

// AcquiredJSON is the JSON output for an acquired lock or leadership.
type AcquiredJSON struct {
	Name   string `json:"name"`
	Holder string `json:"holder"`
	Token  uint64 `json:"token"`
	Lease  string `json:"lease"`
}

// printAcquired prints the fencing token. If there is a command, it prints to standard error, because
// standard output belongs to the command.
func (a *app) printAcquired(kind *lockKind, name, holder string, l *client.Lock, session *client.Session, hasCommand bool) error {
	w := a.Stdout
	if hasCommand {
		w = a.Stderr
	}
	if a.Output == "json" {
		return a.WriteJSONLine(w, AcquiredJSON{Name: name, Holder: holder, Token: l.Token, Lease: form.LeaseText(session.ID())})
	}
	if hasCommand {
		_, err := fmt.Fprintf(w, "nekoq: acquired %s %s with token %d\n", kind.noun, name, l.Token)
		return err
	}
	_, err := fmt.Fprintf(w, "token %d\n", l.Token)
	return err
}

// runAndRelease runs the command, or waits for an interrupt if there is none, and then releases the lock.
// Losing the lock takes precedence over the command's result.
func (a *app) runAndRelease(
	ctx context.Context, kind *lockKind, f *holdFlags, l *client.Lock, session *client.Session, name string, command []string,
) error {
	lostErr := func() error {
		return errs.New(errs.NotLeader, "%s %s was lost: %v", kind.noun, name, errs.From(session.Err()).Message)
	}

	var runErr error
	if len(command) == 0 {
		if wake.Wait(ctx, l.Done()) {
			return lostErr()
		}
	} else {
		runErr = a.runCommand(ctx, kind, f, l, session, name, command)
		if wake.IsClosed(l.Done()) {
			return lostErr()
		}
		if errors.Is(runErr, errLeaseEnding) {
			return errs.New(errs.NotLeader, "%s %s was lost: %v", kind.noun, name, runErr)
		}
	}

	releaseCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), child.CleanupTimeout)
	defer cancel()
	if err := l.Release(releaseCtx); errs.Has(err, errs.NotLeader) {
		return errs.New(errs.NotLeader, "%s %s was lost before it was released", kind.noun, name).Wrap(err)
	} else if err != nil && runErr == nil {
		return err
	}
	return runErr
}

var errLeaseEnding = errors.New("its lease could not be kept alive")

// runCommand runs the command, and terminates it when ctx ends or the lock is lost. If it does so because the
// lease is about to end, it returns errLeaseEnding.
func (a *app) runCommand(
	ctx context.Context, kind *lockKind, f *holdFlags, l *client.Lock, session *client.Session, name string, command []string,
) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	limit, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	ctx, terminate := context.WithCancelCause(ctx)
	defer terminate(nil)

	terminateLead, killLead := stopLeads(f.ttl, f.grace)
	watchers.Go(func() {
		wake.Wait(ctx, l.Done())
		terminate(nil)
	})
	watchers.Go(func() {
		if awaitDeadline(ctx, session, terminateLead) {
			terminate(errLeaseEnding)
		}
		awaitDeadline(limit, session, killLead)
		kill()
	})

	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = a.Stdin, a.Stdout, a.Stderr
	c.Env = append(append([]string{}, a.Environ...),
		kind.envVar+"="+name, "NEKOQ_FENCING_TOKEN="+strconv.FormatUint(l.Token, 10), "NEKOQ_LEASE="+strconv.FormatUint(session.ID(), 10))
	c.WaitDelay = f.grace

	err := child.RunUntil(limit, c)
	switch {
	case context.Cause(ctx) == errLeaseEnding || limit.Err() != nil:
		return errLeaseEnding
	case invocation.HasErrorCode(err) && ctx.Err() != nil:
		return nil // cancelled before the command started
	}
	return err
}
