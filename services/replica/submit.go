package replica

import (
	"context"
	"fmt"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Submit proposes a command for the caller of ctx: under its name, with its request id,
// and under the guard that its door demands. Within Together it is a part of one command.
//
// An operation with the effect Write changes the state once, so that a rejected request leaves
// nothing behind. Submit rejects its second command: join the two with Atomically, or see Continued.
func Submit(ctx context.Context, p Proposer, kind command.Kind, payload []byte) (Result, error) {
	if s, _ := ctx.Value(partKey{}).(*part); s != nil {
		return s.submit(kind, payload)
	}

	once := command.OnceFrom(ctx)
	if first := once.UsedBy(); first != 0 {
		return Result{}, errs.New(errs.Internal, "internal error: the request submitted command %#x after command %#x had taken effect; "+
			"its operation must use replica.Atomically or replica.Continued", uint16(kind), uint16(first))
	}

	caller := auth.FromContext(ctx)
	cmd := command.Command{Kind: kind, RequestID: command.RequestIDFrom(ctx), Payload: payload}
	caller.Sign(&cmd)
	cmd = caller.Guard.Over(cmd)
	if cmd.Key != nil {
		cmd = state.Idempotent(cmd)
	}

	res, err := p.Propose(ctx, cmd)
	if err == nil && res.Changed {
		once.Use(kind)
	}
	return res, err
}

// SubmitFor is Submit of a command whose payload and result are structs of a table
// package.
func SubmitFor[A any, P record.Pointer[A]](ctx context.Context, p Proposer, kind command.Kind, payload record.Fields) (A, Result, error) {
	res, err := Submit(ctx, p, kind, record.Encode(payload))
	if err != nil {
		return *new(A), res, err
	}
	answer, err := record.Decode[A, P](res.Data)
	return answer, res, err
}

// Continued is for the further commands of a request that takes several. They carry no request ID:
// with it, each would be taken for a retry of the first.
//
// Such a request is not atomic. It must check everything before its first command, report a later
// failure with Partial, and have its reason in the list of test/archtest.
func Continued(ctx context.Context) context.Context {
	return command.NewContext(ctx, command.RequestID{})
}

// Partial adds to the error of a request what its earlier commands have done, such as
// "10 keys were deleted". The code and the details stay. It returns nil if err is nil.
func Partial(err error, done string, args ...any) error {
	if err == nil {
		return nil
	}
	failure := *errs.From(err)
	failure.Message = fmt.Sprintf(done, args...) + ", but the rest failed: " + failure.Message
	return &failure
}

// AsNode is for what a node does by itself, whoever's request made it do so: its commands
// carry "internal:name" and none of the caller's request id, which belongs to the command
// that carries the caller's outcome, or guard.
func AsNode(ctx context.Context, name string) context.Context {
	if IsStep(ctx) {
		ctx = context.WithValue(ctx, partKey{}, (*part)(nil))
	}
	return command.NewContext(auth.NewContext(ctx, auth.Principal{Name: name, Door: "internal"}), command.RequestID{})
}

// ConsistencyOf is Stale for a read that may be, and Linearizable otherwise.
func ConsistencyOf(stale bool) Consistency {
	if stale {
		return Stale
	}
	return Linearizable
}
