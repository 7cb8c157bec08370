package replica_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// proposed keeps the last command.
type proposed struct{ command.Command }

func (p *proposed) Propose(_ context.Context, c command.Command) (replica.Result, error) {
	p.Command = c
	return replica.Result{}, nil
}

func TestSubmitCarriesTheCaller(t *testing.T) {
	id := command.RequestID{Session: 1, Seq: 2, Acked: 1}
	guard := &command.Guard{Kind: 9, Condition: []byte("if")}
	ctx := auth.NewContext(command.NewContext(t.Context(), id), auth.Principal{Door: "etcd", Name: strings.Repeat("n", 300), Guard: guard})

	var p proposed
	if _, err := replica.Submit(ctx, &p, 7, []byte("payload")); err != nil {
		t.Fatal(err)
	}
	if p.Kind != 9 || p.RequestID != id || len(p.Actor) != command.MaxActorBytes || !strings.HasPrefix(p.Actor, "etcd:n") {
		t.Errorf("%+v", p.Command)
	}

	// A node's own command must not consume the request ID of the request that triggered it.
	if _, err := replica.Submit(replica.AsNode(ctx, "numgen"), &p, 7, nil); err != nil {
		t.Fatal(err)
	}
	if p.Kind != 7 || p.RequestID != (command.RequestID{}) || p.Actor != "internal:numgen" {
		t.Errorf("%+v", p.Command)
	}
}

// scripted returns the same outcome for every command, and records their kinds.
type scripted struct {
	changed bool
	data    []byte
	err     error
	kinds   []command.Kind
}

func (s *scripted) Propose(_ context.Context, c command.Command) (replica.Result, error) {
	s.kinds = append(s.kinds, c.Kind)
	return replica.Result{Changed: s.changed, Data: s.data}, s.err
}

func TestARequestChangesTheStateOnce(t *testing.T) {
	ctx := command.WithOnce(t.Context())
	submit := func(ctx context.Context, p *scripted) error {
		_, err := replica.Submit(ctx, p, 7, nil)
		return err
	}

	// Commands without an effect do not count.
	require.ErrorContains(t, submit(ctx, &scripted{err: errs.New(errs.Conflict, "taken")}), "taken")
	require.NoError(t, submit(ctx, &scripted{}))

	p := &scripted{changed: true}
	require.NoError(t, submit(ctx, p))
	require.ErrorContains(t, submit(ctx, p), "replica.Atomically")
	require.Len(t, p.kinds, 1)

	require.NoError(t, submit(replica.Continued(ctx), p))
	require.NoError(t, submit(replica.AsNode(ctx, "test"), p))
}

func TestAtomicallyProposesOneCommandAndNamesNoStep(t *testing.T) {
	rejection := errs.Invalid("name", "x", "another name")
	p := &scripted{err: state.StepRefused(1, rejection)}
	step := replica.Step(p, 0x1000, &state.Step{})

	require.Equal(t, rejection, replica.Atomically(t.Context(), p, step, step))
	require.Equal(t, []command.Kind{state.KindSteps}, p.kinds)

	nested := func(ctx context.Context) error { return replica.Atomically(ctx, p, step, step) }
	require.ErrorContains(t, replica.Atomically(t.Context(), p, step, nested), "began another transaction")
	require.Len(t, p.kinds, 1)
}

func TestRetryWithMoreStepsThanItsFirstAttempt(t *testing.T) {
	p := &scripted{data: record.Append([]byte{1}, &state.StepResult{})}
	step := replica.Step(p, 0x1000, &state.Step{})
	require.Equal(t, errs.Conflict, errs.CodeOf(replica.Atomically(t.Context(), p, step, step)))
}
